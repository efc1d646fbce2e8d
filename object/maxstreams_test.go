package object

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"

	"objstore/erasure"
)

// pausedBody blocks until it is closed, and then is empty.
type pausedBody chan struct{}

func (p pausedBody) Read([]byte) (int, error) {
	<-p
	return 0, io.EOF
}

func TestUploadsBeyondMaxStreamsWaitWithoutOpeningShards(t *testing.T) {
	inBubble(t, "2+2", func(t *testing.T) {
		const maxStreams, shards, sentBytes = 3, 4, 1 << 20
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) { c.MaxStreams = maxStreams })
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
		synctest.Wait()
		if open := h.nodes.Writers(); open != maxStreams*shards {
			t.Errorf("%d shards are open, want %d", open, maxStreams*shards)
		}
		close(resume)
		if err := puts.Wait(); err != nil {
			t.Error(err)
		}
	})
}
