package write_test

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/blob/blobtest"
	"objstore/object"
)

// pausedBody blocks until it is closed, and then is empty.
type pausedBody chan struct{}

func (p pausedBody) Read([]byte) (int, error) {
	<-p
	return 0, io.EOF
}

func TestUploadsBeyondMaxStreamsHoldNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxStreams, usersShare, shards, sentBytes = 8, 7, 4, 2<<20 + 1
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, func(c *object.Config) { c.MaxStreams = maxStreams })
		body, resume := blobtest.RandomBody(1, 3<<20), make(pausedBody)
		var puts errgroup.Group
		for range 2 * maxStreams {
			req := h.Request("large", body)
			req.Body.Reader = io.MultiReader(bytes.NewReader(body[:sentBytes]), resume, bytes.NewReader(body[sentBytes:]))
			puts.Go(func() error {
				_, err := h.Engine.Put(t.Context(), req)
				return err
			})
		}
		<-time.After(5 * time.Second)
		synctest.Wait()
		if active := h.Nodes.ActiveWriters(); active != usersShare*shards {
			t.Errorf("%d shards are active, want %d", active, usersShare*shards)
		}
		close(resume)
		h.Must(puts.Wait())
	})
}
