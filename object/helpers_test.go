package object

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/format"
	"objstore/internal/keys/sse"
	"objstore/internal/keys/sse/ssetest"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/metadata"
	"objstore/shard"
)

func (h *harness) atLevel(level uint32) *harness {
	h.source.Edit(func(v *cluster.View) { v.Format = level })
	return h
}

var (
	twoPlusTwo  = erasure.Profile{K: 2, M: 2}
	withS3      = Encryption{Mode: metadata.SSES3}
	withKMS     = Encryption{Mode: metadata.SSEKMS, KeyName: "tenant", Context: `{"a":"b"}`}
	withOwnKey  = Encryption{Mode: metadata.SSEC, CustomerKey: &sse.Key{1}}
	defaultToS3 = metadata.DefaultEncryption{Mode: metadata.SSES3}
)

func newEncrypting(t testing.TB, p erasure.Profile, tune ...func(*Config)) (*harness, *ssetest.KMS) {
	h, kms := newHarness(t, p, 0, tune...), &ssetest.KMS{}
	h.e.d.KMS = kms
	return h, kms
}

func (h *harness) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *harness) refuses(kind oerr.Kind, err error) {
	h.t.Helper()
	if !oerr.Is(err, kind) {
		h.t.Fatalf("got %v, want %s", err, kind)
	}
}

func (h *harness) putWith(enc Encryption, key string, body []byte) error {
	req := h.request(key, body)
	req.Encryption = enc
	_, err := h.e.Put(h.t.Context(), req)
	return err
}

// fakeDMA is a body that records the size of each transfer by DMA.
type fakeDMA struct {
	bytes.Buffer
	t           *testing.T
	unreachable bool
	largest     int
	total       int
}

func (d *fakeDMA) Reaches(*shard.Buf) bool { return !d.unreachable }

func (d *fakeDMA) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	return d.transfer(buf, pieces, func(p []byte) (int, error) { return io.ReadFull(d, p) })
}

func (d *fakeDMA) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return d.transfer(buf, pieces, d.Write)
}

func (d *fakeDMA) transfer(buf *shard.Buf, pieces [][]byte, move func([]byte) (int, error)) error {
	size := 0
	for _, p := range pieces {
		if _, ok := verbs.OffsetIn(buf.B, p); !ok {
			d.t.Error("a piece lies outside its buffer")
		}
		if _, err := move(p); err != nil {
			return err
		}
		size += len(p)
	}
	d.largest, d.total = max(d.largest, size), d.total+size
	return nil
}

func (h *harness) putByDMA(key string, body []byte, src *fakeDMA) {
	h.t.Helper()
	src.Write(body)
	req := h.request(key, body)
	req.Body.Reader, req.Body.Pulled = src, true
	if res, err := h.e.Put(h.t.Context(), req); err != nil || res.Version.ETag != etagOf(body) {
		h.t.Fatalf("put of %d bytes: %+v, %v", len(body), res, err)
	}
}

func (h *harness) expectByDMA(key string, off int, want []byte, dst *fakeDMA) {
	h.t.Helper()
	if err := h.open(key).WriteRange(h.t.Context(), dst, int64(off), int64(len(want))); err != nil || !bytes.Equal(dst.Bytes(), want) {
		h.t.Fatalf("read of %d bytes at %d: %v, or wrong bytes", len(want), off, err)
	}
}

const (
	large  = 64 << 20
	small  = 200 << 10
	slab22 = 4 << 20 // of a large body at 2+2
)

var errHungUp = errors.New("the client hung up")

// crowd runs 200 requests of the user "greedy" until end is called.
func crowd(t *testing.T, request func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(WithCaller(t.Context(), "greedy"))
	var running sync.WaitGroup
	for range 200 {
		running.Go(func() { request(ctx) })
	}
	synctest.Wait()
	return func() {
		cancel()
		running.Wait()
	}
}

// roundTrip puts and gets a body as a user, and fails if that takes longer than limit.
func (h *harness) roundTrip(user string, body []byte, limit time.Duration) {
	h.t.Helper()
	ctx, began := WithCaller(h.t.Context(), user), time.Now()
	var got bytes.Buffer
	_, err := h.e.Put(ctx, h.request(user, body))
	if err == nil {
		err = h.open(user).WriteRange(ctx, &got, 0, int64(len(body)))
	}
	if took := time.Since(began); err != nil || took > limit || !bytes.Equal(got.Bytes(), body) {
		h.t.Errorf("%s read %d of %d bytes after %v: %v", user, got.Len(), len(body), took, err)
	}
}

// bothLevels runs f in fake time, at the last format level without paused writers and at the newest.
func bothLevels(t *testing.T, f func(t *testing.T, level uint32)) {
	for _, level := range []uint32{format.PausedWrites - 1, format.Newest} {
		inBubble(t, fmt.Sprint("level ", level), func(t *testing.T) { f(t, level) })
	}
}

// occupySlabs takes all memory for uploads' buffers.
func (h *harness) occupySlabs() (release func()) {
	m := h.e.writer.Slabs
	bulk, small := occupy(m.Bulk, m.Bulk.Capacity()), occupy(m.Small, m.Small.Capacity())
	return func() {
		bulk()
		small()
	}
}

// occupy takes size bytes of a share, in the names of as many users as that needs.
func occupy(p *fair.Pool, size int64) (release func()) {
	var leases []fair.Lease
	for n := size; size > 0 && n > 0; {
		if l, ok := p.TryAcquire(fmt.Sprint("occupant ", p.Used()), min(n, size)); ok {
			leases, size = append(leases, l), size-l.Size()
		} else {
			n /= 2
		}
	}
	return func() {
		for i := range leases {
			leases[i].Release()
		}
	}
}
