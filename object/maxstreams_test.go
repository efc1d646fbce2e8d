package object

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
)

// pausedBody blocks until it is closed, and then is empty.
type pausedBody chan struct{}

func (p pausedBody) Read([]byte) (int, error) {
	<-p
	return 0, io.EOF
}

func TestUploadsBeyondMaxStreamsHoldNoConnection(t *testing.T) {
	bothLevels(t, func(t *testing.T, level uint32) {
		const maxStreams, usersShare, shards, sentBytes = 8, 7, 4, 2<<20 + 1
		h := newHarness(t, twoPlusTwo, 0, func(c *Config) { c.MaxStreams = maxStreams }).atLevel(level)
		body, resume := randomBody(1, 3<<20), make(pausedBody)
		var puts errgroup.Group
		for range 2 * maxStreams {
			req := h.request("large", body)
			req.Body.Reader = io.MultiReader(bytes.NewReader(body[:sentBytes]), resume, bytes.NewReader(body[sentBytes:]))
			puts.Go(func() error {
				_, err := h.e.Put(t.Context(), req)
				return err
			})
		}
		<-time.After(5 * time.Second)
		synctest.Wait()
		if active := h.nodes.ActiveWriters(); active != usersShare*shards {
			t.Errorf("%d shards are active, want %d", active, usersShare*shards)
		}
		close(resume)
		h.must(puts.Wait())
	})
}
