package object

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// hungDrive is a Dialer on which one drive's reads hang until answer is closed, and then overwrite
// the buffers that they have pinned.
type hungDrive struct {
	shard.Dialer
	drive  ident.Drive
	answer chan struct{}
	pinned atomic.Int64 // bytes
}

func (d *hungDrive) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, _ := d.Dialer.Endpoint(node, length)
	return hungDriveEndpoint{ep, d}, "local"
}

type hungDriveEndpoint struct {
	shard.Endpoint
	d *hungDrive
}

func (e hungDriveEndpoint) ReadBuf(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) ([]uint32, error) {
	if req.Drive != e.d.drive {
		return e.Read(ctx, req, dst)
	}
	pinned := buf.Pin(ctx, req.Drive)
	<-ctx.Done()
	err := oerr.E("test.read", oerr.KindOf(ctx.Err()), ctx.Err())
	if !pinned {
		return nil, err
	}
	e.d.pinned.Add(int64(cap(buf.B)))
	done := make(chan struct{})
	go func() {
		<-e.d.answer
		clear(dst)
		buf.Unpin(req.Drive)
		close(done)
	}()
	return nil, &shard.PendingRead{Err: err, Done: done}
}

func TestAHungDriveKeepsABoundedPartOfTheReadMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, impatient)
		body := randomBody(1, 2<<20)
		h.put("key", body)
		d := &hungDrive{Dialer: h.e.d.Dialer, drive: h.ref(h.blob("key"), 0).Drive, answer: make(chan struct{})}
		defer close(d.answer)
		h.e.d.Dialer = d
		for range 16 {
			h.expect("key", body)
			<-time.After(time.Hour) // of fake time: the drive is no longer avoided
		}
		bulk, pinned := h.e.admit.read.bulk, d.pinned.Load()
		if pinned == 0 || pinned > bulk.size/2 {
			t.Errorf("the drive pins %d of %d bytes, want some and at most half", pinned, bulk.size)
		}
		if used := bulk.used.Load(); used != pinned {
			t.Errorf("%d bytes are pinned, but %d count as taken", pinned, used)
		}
		h.e.Close() // does not wait for the drive
	})
}
