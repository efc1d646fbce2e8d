package read_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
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

func (e hungDriveEndpoint) Read(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) ([]uint32, error) {
	if req.Drive != e.d.drive || buf == nil {
		return e.Endpoint.Read(ctx, req, buf, dst)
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

// readBesideHungDrive reads an object again and again while a local drive hangs.
func readBesideHungDrive(t *testing.T, h *blobtest.Harness, size int) *hungDrive {
	t.Helper()
	body := blobtest.RandomBody(1, size)
	h.Put("key", body)
	d := &hungDrive{Dialer: h.Drives.Dialer, drive: h.Ref(h.Blob("key"), 0).Drive, answer: make(chan struct{})}
	t.Cleanup(func() { close(d.answer) })
	h.Dial(d)
	h.Drives.Self = h.Source.View().Drives[d.drive].Node
	for range 16 {
		h.Expect("key", body)
		<-time.After(time.Hour) // of fake time: the drive is no longer avoided
	}
	return d
}

func TestAHungDriveKeepsABoundedPartOfTheReadMemory(t *testing.T) {
	for _, size := range []int{blob.SmallBuffer, 2 * blob.SmallBuffer} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
			mem, pinned := h.Reader.Windows, readBesideHungDrive(t, h, size).pinned.Load()
			if pinned == 0 || pinned > mem.Bulk.Capacity()/2 {
				t.Errorf("size %d: the drive pins %d of %d bytes, want some and at most half", size, pinned, mem.Bulk.Capacity())
			}
			if used, small := mem.Bulk.Used(), mem.Small.Used(); used != pinned || small != 0 {
				t.Errorf("size %d: %d bytes are pinned, but %d count as large windows and %d as small ones", size, pinned, used, small)
			}
			h.Engine.Close() // does not wait for the drive
		})
	}
}

func TestASmallWindowIsNotPinnedWhenMemoryIsScarce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
		bulk := h.Reader.Windows.Bulk
		defer blobtest.Occupy(bulk, bulk.Capacity()/8*7)()
		if pinned := readBesideHungDrive(t, h, blob.SmallBuffer).pinned.Load(); pinned != 0 {
			t.Errorf("the drive pins %d bytes, want none", pinned)
		}
	})
}
