package rdma

import (
	"context"
	"runtime"
	"testing"

	"objstore/shard"
)

// keeper is a drive that keeps the buffer it was given: what reaches it is memory that a device wrote.
type keeper struct {
	sink
	inside func([]byte) bool
	wrong  int
}

func (k *keeper) Create(_ context.Context, spec shard.Spec) (shard.Writer, error) {
	return &keeperWriter{sinkWriter{spec}, k}, nil
}

// Read fills all of dst. With the race detector, released buffers are poisoned and would fail their checksums.
func (k *keeper) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	clear(dst)
	return k.sink.Read(ctx, req, nil, dst)
}

type keeperWriter struct {
	sinkWriter
	k *keeper
}

func (w *keeperWriter) Append(_ context.Context, _ *shard.Buf, data []byte, _ []uint32) error {
	if !w.k.inside(data) {
		w.k.wrong++
	}
	return nil
}

func (w *keeperWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (*keeperWriter) Pause(context.Context) error { return nil }

func TestNoByteOfALargeShardPassesThroughTheHeap(t *testing.T) {
	d := newDouble()
	const length = 16 << 20
	s, data, crcs := testShard(1, length)
	zero := make([]byte, length)
	k := &keeper{sink: sink{data: zero, crcs: shard.AppendCRCs(nil, s.Blob, s.Index, 0, zero)}}
	c, o := newTestCluster(t), doubleOptions(d)
	a := c.start(t, 1, &sink{}, o)
	b := c.start(t, 2, k, o)
	k.inside = func(p []byte) bool { _, ok := b.fabric.mem.offset(p); return ok }
	c.connect(t)
	ep := a.shards.Moved(2)
	buf, err := a.put.Get(t.Context(), length)
	check(t, err)
	defer buf.Release()
	copy(buf.B, data)
	move := func(dir string) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		check(t, benchOne(ctx, ep, s, buf, crcs, dir))
	}
	move("put") // connections and small tables are made
	move("get")
	for _, dir := range []string{"put", "get"} {
		copy(buf.B, data)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		const rounds = 4
		for range rounds {
			if dir == "put" {
				copy(buf.B, data)
			}
			move(dir)
		}
		runtime.ReadMemStats(&after)
		if n := int64(after.TotalAlloc-before.TotalAlloc) / rounds; n > length/16 { // the race detector has pools forget at random
			t.Errorf("a %s of %d bytes allocated %d bytes on the heap", dir, length, n)
		} else {
			t.Logf("a %s of %d bytes allocated %d bytes on the heap", dir, length, n)
		}
	}
	if k.wrong != 0 {
		t.Errorf("the drive got %d buffers that no device had written", k.wrong)
	}
}
