package write_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard/shardtest"
)

// headBytes of a body are read before any memory is admitted.
const headBytes = 32 << 10

// trickle is a body of a slow client: so many bytes at once, then one byte for each tick until it hangs up.
type trickle struct {
	ctx     context.Context
	length  int64 // that was promised; 0 is large
	burst   int
	tick    time.Duration // 0 sends nothing more
	started atomic.Bool
	cut     chan struct{} // closed when the upload is given up; nil where it cannot be told
}

func (r *trickle) wait(d time.Duration) error {
	var c <-chan time.Time
	if d > 0 {
		c = time.After(d)
	}
	select {
	case <-r.ctx.Done():
		return blobtest.ErrHungUp
	case <-r.cut:
		return errors.New("the connection was cut")
	case <-c:
		return nil
	}
}

func (r *trickle) Read(p []byte) (int, error) {
	r.started.Store(true)
	if r.burst > 0 {
		n := min(len(p), r.burst)
		clear(p[:n])
		r.burst -= n
		return n, nil
	}
	if err := r.wait(r.tick); err != nil {
		return 0, err
	}
	p[0] = 0
	return 1, nil
}

// tricklers runs n slow uploads; end makes them hang up and returns how many ended with Busy.
func tricklers(h *blobtest.Harness, n int, begin func(context.Context) *trickle) (readers []*trickle, end func() int) {
	ctx, cancel := context.WithCancel(h.T.Context())
	var wg sync.WaitGroup
	var busy atomic.Int32
	for range n {
		r := begin(ctx)
		r.cut = make(chan struct{})
		readers = append(readers, r)
		wg.Go(func() {
			_, err := h.Engine.Put(h.T.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "slow", Body: object.Body{Reader: r, Length: cmp.Or(r.length, blobtest.Large), Interrupt: func() { close(r.cut) }}})
			switch {
			case oerr.Is(err, oerr.Busy):
				busy.Add(1)
			case !errors.Is(err, blobtest.ErrHungUp):
				h.T.Errorf("an upload that never ended: %v", err)
			}
		})
	}
	return readers, func() int { cancel(); wg.Wait(); return int(busy.Load()) }
}

func putBoth(h *blobtest.Harness) {
	h.T.Helper()
	body := blobtest.RandomBody(1, 3*slab22)
	h.Put("large", body)
	h.Put("small", body[:blobtest.Small])
	h.Expect("large", body)
	h.Expect("small", body[:blobtest.Small])
}

func TestUploadsThatSendNothingHoldNoMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		readers, end := tricklers(h, 64, func(ctx context.Context) *trickle { return &trickle{ctx: ctx, burst: 1} })
		h.Eventually("all uploads have begun", func() bool {
			for _, r := range readers {
				if !r.started.Load() {
					return false
				}
			}
			return true
		})
		putBoth(h)
		h.Eventually("no buffer is in use beside 64 open uploads", func() bool { return h.Pool.InUse() == 0 })
		end()
	})
}

func TestUploadsThatTrickleEndUpWithoutBuffers(t *testing.T) {
	for _, burst := range []int{headBytes, 1 << 20} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			_, end := tricklers(h, 40, func(ctx context.Context) *trickle {
				return &trickle{ctx: ctx, burst: burst, tick: 100 * time.Millisecond}
			})
			putBoth(h)
			<-time.After(5 * time.Second)
			if synctest.Wait(); h.Writer.Slabs.Bulk.Used() > 0 || h.Nodes.ActiveWriters() > 0 {
				t.Errorf("they hold %d bytes and %d writers", h.Writer.Slabs.Bulk.Used(), h.Nodes.ActiveWriters())
			}
			if busy := end(); busy > 0 {
				t.Errorf("%d uploads were given up", busy)
			}
		})
	}
}

func TestSmallBodiesDoNotQueueBehindLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		bulk := h.Writer.Slabs.Bulk
		_, end := tricklers(h, int(bulk.Capacity()/slab22)+4, func(ctx context.Context) *trickle {
			return &trickle{ctx: ctx, burst: 1 << 20, tick: 10 * time.Millisecond}
		})
		h.Eventually("large uploads fill the memory and wait for more", func() bool { return bulk.Waiting() > 0 })
		body := blobtest.RandomBody(1, blobtest.Small)
		h.Put("small", body)
		if bulk.Waiting() == 0 {
			t.Error("the small put ended when no large one waited any more")
		}
		end()
	})
}

func TestAStreamedPutGoesOnWithOneSlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		bulk := h.Writer.Slabs.Bulk
		defer blobtest.Occupy(bulk, bulk.Capacity()-slab22*3/2)()
		body := blobtest.RandomBody(1, 5*slab22+12345)
		if h.Put("key", body); h.Blob("key").CellSize != 1<<20 {
			t.Error("the put got small cells")
		}
		h.Expect("key", body)
	})
}

func TestAnUploadHoldsNoBufferBetweenItsSlabs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		_, end := tricklers(h, 1, func(ctx context.Context) *trickle { return &trickle{ctx: ctx, burst: 2<<20 + 100} })
		h.Eventually("the first slab was taken", func() bool { return h.Nodes.Writers() == 4 })
		h.Eventually("no buffer is in use", func() bool { return h.Pool.InUse() == 0 })
		if h.Writer.Slabs.Bulk.Used() > slab22 || h.Writer.Inboxes.Used() > 0 {
			t.Error("an upload between its slabs holds the memory of more than one")
		}
		end()
	})
}

func TestAnUploadKnownToBeSlowHoldsLessThanAnOrdinarySlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		var most atomic.Int64
		h.Nodes.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpAppend {
				<-time.After(20 * time.Millisecond) // long enough to fill another slab
				most.Store(max(most.Load(), h.Pool.InUse()))
			}
			return nil
		})
		const size = 3 * slab22
		h.Must(<-upload(h, "slow", make([]byte, size), &uploader{burst: headBytes, step: size, pause: time.Second}))
		if n := most.Load(); n > slab22 {
			t.Errorf("a slow upload held %d bytes, expected at most one slab of %d", n, slab22)
		}
	})
}

func TestAShortBodyIsRefusedWhereverItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		for _, n := range []int64{0, 1, headBytes - 1, headBytes, headBytes + 1, 2 << 20, 2<<20 + headBytes, blobtest.Large - 1} {
			_, err := h.Engine.Put(t.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "short", Body: object.Body{Reader: io.LimitReader(zeros{}, n), Length: blobtest.Large}})
			if !oerr.Is(err, oerr.InvalidArgument) || !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("a body of %d bytes instead of %d: %v, expected %s", n, blobtest.Large, err, oerr.InvalidArgument)
			}
		}
		h.ExpectNoKey("short")
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }
