package write

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/test/testrand"
	"objstore/shard"
)

func newIntake(r io.Reader, length int) *intake {
	pool := &sync.Pool{New: func() any { return new(chunk) }}
	return &intake{r: r, length: int64(length), left: int64(length), pool: pool}
}

// newUpload has ordinary slabs of the given width.
func newUpload(t *testing.T, p erasure.Profile, body []byte, width int64) *upload {
	g, err := erasure.NewGeometry(p, int64(len(body)))
	if err != nil {
		t.Fatal(err)
	}
	pool := shard.NewPool(64 << 20)
	t.Cleanup(pool.Close)
	return &upload{Writer: New(Config{Slabs: blob.NewMemory(pool, pool.Budget(), 0)}), req: &Request{},
		in: newIntake(bytes.NewReader(body), len(body)), layout: layout{g: g, stripes: width * blob.SlabStripes(g)}}
}

func TestSlabsCoverTheBodyAndTheShards(t *testing.T) {
	data := make([]byte, 17<<20)
	for _, p := range []erasure.Profile{{K: 1}, {K: 1, M: 2}, {K: 2, M: 2}, {K: 5, M: 3}, {K: 8, M: 4}} {
		k := int(p.K)
		for _, size := range []int{1, 4097, k<<16 + 1, k<<20 - 1, k << 20, 8 << 20, k<<21 + 12345} {
			for _, narrow := range []bool{false, true} {
				u := newUpload(t, p, data[:size], 1)
				if narrow {
					u.layout = u.narrowed()
				}
				var body, per int64
				for num := range u.slabCount() {
					s, err := u.nextSlab(t.Context(), num, func() {})
					if err != nil {
						t.Fatal(err)
					}
					if s.bodyOff != body || s.first*int64(u.g.CellSize) != per || s.body <= 0 ||
						u.Slabs.Pool.InUse() > u.slabMemory() {
						t.Fatalf("%s, %d bytes, slab %d: %+v", p, size, num, s)
					}
					body, per = body+s.body, per+int64(s.per)
					s.release()
				}
				if body != int64(size) || per != u.g.ShardLen() {
					t.Fatalf("%s, %d bytes: slabs hold %d of the body and %d of each shard", p, size, body, per)
				}
			}
		}
	}
}

func TestASplitSlabStaysAdmittedWhileItsParityIsHeld(t *testing.T) {
	for _, width := range []int64{1, 2} {
		u, freed := newUpload(t, erasure.Profile{K: 8, M: 4}, make([]byte, 17<<20), width), false
		s, err := u.nextSlab(t.Context(), 0, func() { freed = true })
		if err != nil {
			t.Fatal(err)
		}
		pool, parity := u.Slabs.Pool, s.bufOf(8)
		if size := u.slabMemory(); !u.fitsBuffers() || size != width*12<<20 || pool.InUse() != size {
			t.Errorf("width %d: admitted as %d bytes, takes %d", width, size, pool.InUse())
		}
		parity.Retain()
		s.release()
		if freed {
			t.Error("the slab counts as free while a writer holds its parity")
		}
		parity.Release()
		if !freed || pool.InUse() != 0 {
			t.Errorf("freed: %t, with %d bytes in use", freed, pool.InUse())
		}
	}
}

func TestAnIntakeKeepsTheOrderOfBytesWithinItsChunks(t *testing.T) {
	for seed := range uint64(20) {
		r, body := rand.New(rand.NewPCG(seed, 0)), testrand.Bytes(1<<20, seed)
		in, got := newIntake(iotest.HalfReader(bytes.NewReader(body)), len(body)), []byte(nil)
		const inbox = 4 * chunkBytes
		size := func() int { return max(1, r.IntN(5)*chunkBytes-r.IntN(2)*r.IntN(chunkBytes)) }
		for len(got) < len(body) {
			if err := in.gather(int64(size())); err != nil || len(in.chunks) > inbox/chunkBytes+1 {
				t.Fatalf("seed %d: %v, with %d chunks", seed, err, len(in.chunks))
			}
			p := make([]byte, min(size(), len(body)-len(got)))
			if err := in.fill(nil, slices.Chunk(p, size())); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
			got = append(got, p...)
		}
		if !bytes.Equal(got, body) || len(in.chunks) > 0 {
			t.Fatalf("seed %d: wrong bytes, or %d chunks are left", seed, len(in.chunks))
		}
	}
}

// slowReader takes a second for each chunk.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	<-time.After(time.Second)
	return r.Reader.Read(p[:min(len(p), chunkBytes)])
}

func TestASlowFirstSlabReturnsToTheInboxOnlyIfThatCanGrow(t *testing.T) {
	for _, c := range []struct {
		timeout  time.Duration
		capacity int64
		want     error
	}{{time.Second, 1 << 20, errSlow}, {2 * time.Second, 1 << 20, nil}, {time.Second, 3 * chunkBytes, nil}} {
		synctest.Test(t, func(t *testing.T) {
			body, inboxes := testrand.Bytes(10*chunkBytes, 1), fair.New(c.capacity)
			r := io.MultiReader(bytes.NewReader(body[:100_000]), slowReader{bytes.NewReader(body[100_000:])})
			in, got := newIntake(r, len(body)), make([]byte, len(body))
			in.inbox, _ = inboxes.TryAcquire("", 2*chunkBytes)
			in.timeout = c.timeout
			err := in.fill(nil, slices.Chunk(got, 2*chunkBytes))
			if !errors.Is(err, c.want) || int64(in.end) > inboxes.Used() {
				t.Fatalf("%+v: %v, with %d bytes in an inbox of %d", c, err, in.end, inboxes.Used())
			}
			if err != nil {
				clear(got)
				err = in.fill(nil, slices.Chunk(got, 2*chunkBytes))
			}
			if err != nil || !bytes.Equal(got, body) {
				t.Errorf("%+v: %v, or wrong bytes", c, err)
			}
		})
	}
}

func TestAWatchCallsOnlyWithoutProgressAndUntilItIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var progress, calls atomic.Int64
		stop := watch(time.Second, &progress, func(int64) bool {
			calls.Add(1)
			return false
		})
		for range 10 {
			<-time.After(850 * time.Millisecond)
			progress.Add(1)
		}
		if calls.Load() != 0 {
			t.Error("called in spite of progress")
		}
		<-time.After(2 * time.Second)
		stop()
		before := calls.Load()
		defer watch(time.Second, &progress, func(int64) bool {
			calls.Add(1)
			return true
		})()
		<-time.After(time.Hour)
		if before < 2 || calls.Load() != before+1 {
			t.Errorf("%d calls before the stop and %d after it, expected several and one", before, calls.Load()-before)
		}
	})
}
