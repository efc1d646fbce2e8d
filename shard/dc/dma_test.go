package dc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/staged"
)

// openWithBuffers returns a fabric, and a pool in memory that the fabric has registered.
func openWithBuffers(t *testing.T) (*Fabric, *shard.Pool) {
	t.Helper()
	mem := must(verbs.NewMemory(verbs.MemoryConfig{Size: 16 << 20, NUMANode: -1}))(t)
	t.Cleanup(func() {
		if err := mem.Close(); err != nil {
			t.Error(err)
		}
	})
	return openFabric(t, Config{Buffers: mem}), shard.NewPoolIn(mem.Bytes(), int64(mem.Len()))
}

func TestRegisteredBuffersAreTransferredWithoutStaging(t *testing.T) {
	const head, n = 10, 6<<20 + 5
	m := clientMemory(t, "mlx5_1", 8<<20, everything)
	f, pool := openWithBuffers(t)
	buf := must(pool.Get(t.Context(), n))(t)
	defer buf.Release()
	body := pattern(head+n, 1)
	for _, size := range []int{10_001, n} { // several batches by count, then by bytes
		pieces := slices.Collect(slices.Chunk(buf.B, size))
		copy(buf.B, body[head:])
		clear(m.mem.Bytes())
		o := must(f.leased(t.Context(), m.spec(0, len(body))))(t)
		must(o.Write(body[:head]))(t)
		if err := errors.Join(o.WriteFrom(buf, pieces), o.Close()); err != nil || !bytes.Equal(m.mem.Bytes()[:len(body)], body) {
			t.Fatalf("writing pieces of %d bytes: %v, or wrong bytes", size, err)
		}
		clear(buf.B)
		o = must(f.leased(t.Context(), m.spec(0, len(body))))(t)
		must(o.Read(make([]byte, head)))(t)
		err := o.ReadInto(buf, pieces)
		if _, end := o.Read(make([]byte, 1)); err != nil || !errors.Is(end, io.EOF) || !bytes.Equal(buf.B, body[head:]) {
			t.Fatalf("reading pieces of %d bytes: %v, then %v, or wrong bytes", size, err, end)
		}
	}
	if s := f.Stats(); s.UnstagedBytes != 4*n || s.ProbeRight != 2 || s.StagedFree != s.StagingBytes {
		t.Errorf("%+v, expected %d unstaged bytes, two read-backs and all staging memory free", s, 4*n)
	}
}

func TestAnUnstagedTransferStaysInsideItsWindowAndItsBuffer(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f, pool := openWithBuffers(t)
	unregistered := shard.NewPool(1 << 20)
	defer unregistered.Close()
	buf := must(pool.Get(t.Context(), 5000))(t)
	other := must(pool.Get(t.Context(), 100))(t)
	outside := must(unregistered.Get(t.Context(), 100))(t)
	defer outside.Release()
	for name, c := range map[string]struct {
		buf   *shard.Buf
		piece []byte
		want  error
	}{
		"past the window":     {buf, buf.B, ErrWindow},
		"another buffer":      {buf, other.B, staged.ErrOutsideBuffer},
		"unregistered memory": {outside, outside.B, staged.ErrOutsideBuffer},
	} {
		o := must(f.leased(t.Context(), m.spec(0, 4999)))(t)
		if err := o.WriteFrom(c.buf, [][]byte{c.piece}); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, expected %v", name, err, c.want)
		}
		if o.Close() == nil || f.Stats().Requests != 0 {
			t.Errorf("%s: the transfer went on", name)
		}
	}
}

func TestAnErrorInAnUnsignaledRequestFailsTheTransfer(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f, pool := openWithBuffers(t)
	buf := must(pool.Get(t.Context(), 5000))(t)
	faults(t, "error read 12 1")
	o := must(f.leased(t.Context(), m.spec(0, 5000)))(t)
	if err := o.ReadInto(buf, [][]byte{buf.B[:100], buf.B[100:]}); !errors.Is(err, verbs.StatusRetryExceeded) || o.Close() == nil {
		t.Errorf("%v, expected the first request's error", err)
	}
	testwait.Until(t, "mending", f.pooled)
}

func TestAStuckInitiatorKeepsItsBufferUntilItIsDestroyed(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f, pool := openWithBuffers(t)
	buf := must(pool.Get(t.Context(), 5000))(t)
	failDeviceUnderNextRead(t, f, "held any 0 -1")
	o := must(f.leased(t.Context(), m.spec(0, 5000)))(t)
	if err := errors.Join(o.ReadInto(buf, [][]byte{buf.B}), o.Close()); !errors.Is(err, ErrStopped) {
		t.Errorf("%v, expected that the device's failure stopped it", err)
	}
	buf.Release()
	if pool.InUse() == 0 {
		t.Error("the buffer is free while the adapter may write to it")
	}
	faults(t)
	testwait.Until(t, "the buffer's release", func() bool { return pool.InUse() == 0 })
}

func TestSpansOfSeveralBuffersArriveInOrder(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 12<<20, everything)
	f, pool := openWithBuffers(t)
	body := pattern(11<<20, 3)
	var spans []shard.Span
	for part := range slices.Chunk(body, 3<<20+1) {
		buf := must(pool.Get(t.Context(), 7+len(part)))(t)
		defer buf.Release()
		copy(buf.B[7:], part)
		spans = append(spans, shard.Span{Buf: buf, Data: buf.B[7:]})
	}
	o := must(f.leased(t.Context(), m.spec(0, len(body))))(t)
	if err := errors.Join(o.WriteSpans(spans), o.Close()); err != nil || !bytes.Equal(m.mem.Bytes()[:len(body)], body) {
		t.Errorf("%v, or wrong bytes", err)
	}
}

func TestTheLongestBatchCanBeStopped(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f, pool := openWithBuffers(t)
	buf := must(pool.Get(t.Context(), staged.MaxBatch))(t)
	defer buf.Release()
	faults(t, "delay write 600000 -1")
	ctx, hangUp := context.WithCancel(t.Context())
	o, done := must(f.leased(ctx, m.spec(0, len(buf.B))))(t), make(chan error)
	go func() { done <- errors.Join(o.WriteFrom(buf, slices.Collect(slices.Chunk(buf.B, 1))), o.Close()) }()
	testwait.Until(t, "the batch", func() bool { return f.Stats().Requests == staged.MaxBatch+1 })
	hangUp()
	if err := <-done; !errors.Is(err, ErrStopped) || errors.Is(err, staged.ErrStuck) {
		t.Errorf("%v, expected that it was stopped and drained", err)
	}
	testwait.Until(t, "mending", f.pooled)
}

func TestConcurrentBatchesShareThePort(t *testing.T) {
	d := must(openFabric(t, Config{Initiators: 4}).ports.Ports[0].Current())(t)
	for busy, mib := range []int64{12, 12, 8, 6} { // at 100 Gb/s
		if got := d.batchBytes(); got != mib<<20 {
			t.Errorf("beside %d batches: %d bytes, expected %d MiB", busy, got, mib)
		}
		in := <-d.free
		defer func() { d.free <- in }()
	}
}
