package read_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard/shardtest"
)

// admitted returns the bytes of window memory that count towards a caller's share.
func admitted(h *blobtest.Harness) int64 {
	return h.Reader.Windows.Bulk.Used() + h.Reader.Windows.Small.Used()
}

// slowClients begins n GETs in the names of so many users. Each client takes rate bytes per second.
// end makes them hang up. None may fail before that.
func slowClients(h *blobtest.Harness, n, users, rate int, key string, body []byte) (end func()) {
	ctx, cancel := context.WithCancel(h.T.Context())
	var wg sync.WaitGroup
	o := h.Open(key)
	for i := range n {
		wg.Go(func() {
			user := object.WithCaller(ctx, fmt.Sprint("slow ", i%users))
			if err := o.WriteRange(user, blobtest.To(blobtest.NewPacedClient(body, rate)), 0, o.Size); ctx.Err() == nil {
				h.T.Errorf("a GET whose client takes almost nothing has ended: %v", err)
			}
		})
	}
	synctest.Wait()
	return func() { cancel(); wg.Wait(); o.Close() }
}

// timedRead returns how long a user needs for a whole object.
func timedRead(h *blobtest.Harness, user, key string, body []byte) time.Duration {
	h.T.Helper()
	began, c := time.Now(), blobtest.NewPacedClient(body, blobtest.Unlimited)
	if err := h.Open(key).WriteRange(object.WithCaller(h.T.Context(), user), blobtest.To(c), 0, int64(len(body))); err != nil || len(c.Want) > 0 {
		h.T.Errorf("%s read %s: %v, with %d bytes missing", user, key, err, len(c.Want))
	}
	return time.Since(began)
}

//test:race-soak
func TestCrowdsOfSlowReadersKeepNobodyOutAndNoneFails(t *testing.T) {
	const leastRate = 4 << 10 // that the S3 edge allows
	body := blobtest.RandomBody(1, 9<<20)
	for _, c := range []struct {
		p                    erasure.Profile
		pool                 int64
		clients, users, rate int
		burst                time.Duration // the longest wait of a read that arrives with the crowd
	}{
		{blobtest.TwoPlusTwo, 192 << 20, 200, 1, 0, 0},
		{blobtest.TwoPlusTwo, 192 << 20, 300, 100, leastRate, 2 * time.Second},
		{blobtest.TwoPlusTwo, blobtest.MinPool, 400, 400, 0, 10 * time.Second},
		{erasure.Profile{K: 8, M: 4}, 64 << 20, 300, 30, leastRate, 2 * time.Second},
	} {
		if testing.Short() && c.p.K > 2 {
			continue
		}
		blobtest.InBubble(t, fmt.Sprint(c), func(t *testing.T) {
			h := blobtest.NewWithPool(t, c.pool, c.p, 0)
			h.Put("large", body)
			h.Put("small", body[:blobtest.Small])
			defer slowClients(h, c.clients, c.users, c.rate, "large", body)()
			if h.Reader.Windows.Small.Waiting() == 0 {
				t.Fatal("the crowd has not used up the memory")
			}
			if took := timedRead(h, "other", "small", body[:blobtest.Small]); took > c.burst {
				t.Errorf("a read behind the crowd took %s, want at most %s", took, c.burst)
			}
			<-time.After(h.Reader.AdmitTimeout + time.Second)
			if synctest.Wait(); h.Pool.InUse() != 0 {
				t.Errorf("the crowd holds %d bytes", h.Pool.InUse())
			}
			for _, user := range []string{"other", "slow 0"} {
				if took := timedRead(h, user, "large", body); took > 0 {
					t.Errorf("%s waited %s", user, took)
				}
			}
		})
	}
}

// An RDMA transfer also waits for this node, and its writer is no PacedWriter.
func TestBlockingWritersAreNotGivenUpWhileOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.NewWithPool(t, 52<<20, blobtest.TwoPlusTwo, 0, func(c *object.Config) { c.AdmitTimeout = time.Hour })
		const size = 4 << 20
		h.Put("key", blobtest.RandomBody(1, size))
		var wg sync.WaitGroup
		for range 40 {
			o, pause := h.Open("key"), sync.OnceFunc(func() { <-time.After(8 * time.Second) })
			client := writerFunc(func(b []byte) (int, error) { pause(); return len(b), nil })
			wg.Go(func() {
				if err := o.WriteRange(t.Context(), blobtest.To(client), 0, size); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

func TestABegunDownloadWaitsLongerForMemoryThanANewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := blobtest.New(t, blobtest.TwoPlusTwo, 0), blobtest.RandomBody(1, 1<<20)
		h.Put("key", body)
		c, done, o := blobtest.NewPacedClient(body, 0), make(chan error), h.Open("key")
		go func() { done <- o.WriteRange(t.Context(), blobtest.To(c), 0, o.Size) }()
		<-time.After(time.Minute)
		defer exhaustReadMemory(h)()
		mem := h.Reader.Windows.Small
		time.AfterFunc(2*h.Reader.AdmitTimeout, blobtest.Occupy(mem, mem.Capacity()))
		c.Resume()
		h.ExpectError(oerr.Busy, o.WriteRange(t.Context(), blobtest.To(io.Discard), 0, o.Size))
		if err := <-done; err != nil || len(c.Want) > 0 {
			t.Errorf("%v, with %d bytes missing", err, len(c.Want))
		}
	})
}

func TestNothingIsReadAheadWhileMemoryIsScarce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := blobtest.New(t, blobtest.TwoPlusTwo, 0), blobtest.RandomBody(1, 9<<20)
		h.Put("key", body)
		asked, bulk := delayReads(h, 0), h.Reader.Windows.Bulk
		ahead := func() (most int64) {
			asked.Store(0)
			var sent int64
			h.Must(h.Open("key").WriteRange(t.Context(), blobtest.To(writerFunc(func(p []byte) (int, error) {
				synctest.Wait()
				most, sent = max(most, asked.Load()-sent), sent+int64(len(p))
				return len(p), nil
			})), 0, int64(len(body))))
			return most
		}
		// Memory must be scarce without the download's buffers, which depend on the blob's placement.
		release := blobtest.Occupy(bulk, bulk.Capacity()/4*3+1)
		if !h.Reader.Windows.Scarce() {
			t.Fatal("memory is not scarce")
		}
		if got := ahead(); got != 1<<20 {
			t.Errorf("with scarce memory, %d bytes were fetched and not sent; want one narrow window", got)
		}
		release()
		if got := ahead(); got != 4<<20 {
			t.Errorf("with free memory, %d bytes were fetched and not sent; want two windows", got)
		}
	})
}

func TestReadsGoOnWithTheLeastMemory(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 1, M: 2}, blobtest.TwoPlusTwo, {K: 8, M: 4}} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			h := blobtest.New(t, p, 0)
			defer exhaustReadMemory(h)()
			for _, size := range []int{blobtest.OneSlab, 3 << 20, blobtest.ManySlabs} {
				for _, enc := range []object.Encryption{{}, blobtest.WithS3} { // decryption needs nothing beyond its window
					body := blobtest.RandomBody(1, size)
					h.Must(h.PutWith(enc, "key", body))
					h.Expect("key", body)
				}
			}
		})
	}
}

// TestASlowClientKeepsNoMemoryForRebuilding looks at the memory for rebuilding while the client is written to.
func TestASlowClientKeepsNoMemoryForRebuilding(t *testing.T) {
	hedge := func(c *object.Config) {
		c.HedgeMin, c.HedgeCold, c.HedgeMax = time.Millisecond, time.Millisecond, time.Millisecond
	}
	for _, tc := range []struct {
		name  string
		p     erasure.Profile
		apply func(h *blobtest.Harness)
		tune  func(*object.Config)
	}{
		{"a data shard is rebuilt", erasure.Profile{K: 2, M: 2}, func(h *blobtest.Harness) { h.Mem(h.Blob("key"), 0).SetDown(true) }, func(*object.Config) {}},
		{"a late data shard is rebuilt", erasure.Profile{K: 2, M: 2}, func(h *blobtest.Harness) {
			h.Mem(h.Blob("key"), 0).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
		{"a late data shard came first", erasure.Profile{K: 2, M: 2}, func(h *blobtest.Harness) {
			b := h.Blob("key")
			h.Mem(b, 0).SetFault(shardtest.Delay(100*time.Millisecond, shardtest.OpRead))
			h.Mem(b, 2).SetFault(shardtest.Hang(shardtest.OpRead))
			h.Mem(b, 3).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
		{"the first copy is bad", erasure.Profile{K: 1, M: 2}, func(h *blobtest.Harness) { h.Mem(h.Blob("key"), 0).SetDown(true) }, func(*object.Config) {}},
		{"the first copy is late", erasure.Profile{K: 1, M: 2}, func(h *blobtest.Harness) {
			h.Mem(h.Blob("key"), 0).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
	} {
		blobtest.InBubble(t, tc.name, func(t *testing.T) {
			h := blobtest.New(t, tc.p, 0, tc.tune)
			body := blobtest.RandomBody(1, 300<<10)
			h.Put("key", body)
			o := h.Open("key")
			tc.apply(h)
			var got bytes.Buffer
			w := writerFunc(func(p []byte) (int, error) {
				h.Eventually("the memory for rebuilding is free while the client is written to", func() bool {
					return h.Reader.Decoding.Bulk.Used() == 0
				})
				return got.Write(p)
			})
			if err := o.WriteRange(t.Context(), blobtest.To(w), 0, int64(len(body))); err != nil || !bytes.Equal(got.Bytes(), body) {
				t.Fatalf("%d bytes, %v", got.Len(), err)
			}
		})
	}
}
