package object

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/shard/shardtest"
)

// admitted returns the bytes of window memory that count towards a caller's share.
func (h *harness) admitted() int64 {
	return h.e.reader.Windows.Bulk.Used() + h.e.reader.Windows.Small.Used()
}

// slowClients begins n GETs in the names of so many users. Each client takes rate bytes per second.
// end makes them hang up. None may fail before that.
func (h *harness) slowClients(n, users, rate int, key string, body []byte) (end func()) {
	ctx, cancel := context.WithCancel(h.t.Context())
	var wg sync.WaitGroup
	o := h.open(key)
	for i := range n {
		wg.Go(func() {
			user := WithCaller(ctx, fmt.Sprint("slow ", i%users))
			if err := o.WriteRange(user, newPacedClient(body, rate), 0, o.Size); ctx.Err() == nil {
				h.t.Errorf("a GET whose client takes almost nothing has ended: %v", err)
			}
		})
	}
	synctest.Wait()
	return func() { cancel(); wg.Wait(); o.Close() }
}

// timedRead returns how long a user needs for a whole object.
func (h *harness) timedRead(user, key string, body []byte) time.Duration {
	h.t.Helper()
	began, c := time.Now(), newPacedClient(body, unlimited)
	if err := h.open(key).WriteRange(WithCaller(h.t.Context(), user), c, 0, int64(len(body))); err != nil || len(c.want) > 0 {
		h.t.Errorf("%s read %s: %v, with %d bytes missing", user, key, err, len(c.want))
	}
	return time.Since(began)
}

//test:race-soak
func TestCrowdsOfSlowReadersKeepNobodyOutAndNoneFails(t *testing.T) {
	const leastRate = 4 << 10 // that the S3 edge allows
	body := randomBody(1, 9<<20)
	for _, c := range []struct {
		p                    erasure.Profile
		pool                 int64
		clients, users, rate int
		burst                time.Duration // the longest wait of a read that arrives with the crowd
	}{
		{twoPlusTwo, 192 << 20, 200, 1, 0, 0},
		{twoPlusTwo, 192 << 20, 300, 100, leastRate, 2 * time.Second},
		{twoPlusTwo, minPool, 400, 400, 0, 10 * time.Second},
		{erasure.Profile{K: 8, M: 4}, 64 << 20, 300, 30, leastRate, 2 * time.Second},
	} {
		inBubble(t, fmt.Sprint(c), func(t *testing.T) {
			h := newHarnessWithPool(t, c.pool, c.p, 0)
			h.put("large", body)
			h.put("small", body[:small])
			defer h.slowClients(c.clients, c.users, c.rate, "large", body)()
			if h.e.reader.Windows.Small.Waiting() == 0 {
				t.Fatal("the crowd has not used up the memory")
			}
			if took := h.timedRead("other", "small", body[:small]); took > c.burst {
				t.Errorf("a read behind the crowd took %s, want at most %s", took, c.burst)
			}
			<-time.After(h.e.cfg.AdmitTimeout + time.Second)
			if synctest.Wait(); h.pool.InUse() != 0 {
				t.Errorf("the crowd holds %d bytes", h.pool.InUse())
			}
			for _, user := range []string{"other", "slow 0"} {
				if took := h.timedRead(user, "large", body); took > 0 {
					t.Errorf("%s waited %s", user, took)
				}
			}
		})
	}
}

// An RDMA transfer also waits for this node, and its writer is no PacedWriter.
func TestBlockingWritersAreNotGivenUpWhileOthersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarnessWithPool(t, 52<<20, twoPlusTwo, 0, func(c *Config) { c.AdmitTimeout = time.Hour })
		const size = 4 << 20
		h.put("key", randomBody(1, size))
		var wg sync.WaitGroup
		for range 40 {
			o, pause := h.open("key"), sync.OnceFunc(func() { <-time.After(8 * time.Second) })
			client := writerFunc(func(b []byte) (int, error) { pause(); return len(b), nil })
			wg.Go(func() {
				if err := o.WriteRange(t.Context(), client, 0, size); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

func TestABegunDownloadWaitsLongerForMemoryThanANewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0), randomBody(1, 1<<20)
		h.put("key", body)
		c, done, o := newPacedClient(body, 0), make(chan error), h.open("key")
		go func() { done <- o.WriteRange(t.Context(), c, 0, o.Size) }()
		<-time.After(time.Minute)
		defer h.exhaustReadMemory()()
		mem := h.e.reader.Windows.Small
		time.AfterFunc(2*h.e.cfg.AdmitTimeout, occupy(mem, mem.Capacity()))
		c.resume()
		h.refuses(oerr.Busy, o.WriteRange(t.Context(), io.Discard, 0, o.Size))
		if err := <-done; err != nil || len(c.want) > 0 {
			t.Errorf("%v, with %d bytes missing", err, len(c.want))
		}
	})
}

func TestNothingIsReadAheadWhileMemoryIsScarce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0), randomBody(1, 9<<20)
		h.put("key", body)
		asked, bulk := h.delayReads(0), h.e.reader.Windows.Bulk
		ahead := func() (most int64) {
			asked.Store(0)
			var sent int64
			h.must(h.open("key").WriteRange(t.Context(), writerFunc(func(p []byte) (int, error) {
				synctest.Wait()
				most, sent = max(most, asked.Load()-sent), sent+int64(len(p))
				return len(p), nil
			}), 0, int64(len(body))))
			return most
		}
		// Memory must be scarce without the download's buffers, which depend on the blob's placement.
		release := occupy(bulk, bulk.Capacity()/4*3+1)
		if !h.e.reader.Windows.Scarce() {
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
	for _, p := range []erasure.Profile{{K: 1, M: 2}, twoPlusTwo, {K: 8, M: 4}} {
		inBubble(t, p.String(), func(t *testing.T) {
			h, _ := newEncrypting(t, p)
			defer h.exhaustReadMemory()()
			for _, size := range []int{oneSlab, 3 << 20, manySlabs} {
				for _, enc := range []Encryption{{}, withS3} { // decryption needs nothing beyond its window
					body := randomBody(1, size)
					h.must(h.putWith(enc, "key", body))
					h.expect("key", body)
				}
			}
		})
	}
}

// TestASlowClientKeepsNoMemoryForRebuilding looks at the memory for rebuilding while the client is written to.
func TestASlowClientKeepsNoMemoryForRebuilding(t *testing.T) {
	hedge := func(c *Config) {
		c.HedgeMin, c.HedgeCold, c.HedgeMax = time.Millisecond, time.Millisecond, time.Millisecond
	}
	for _, tc := range []struct {
		name  string
		p     erasure.Profile
		apply func(h *harness)
		tune  func(*Config)
	}{
		{"a data shard is rebuilt", erasure.Profile{K: 2, M: 2}, func(h *harness) { h.mem(h.blob("key"), 0).SetDown(true) }, func(*Config) {}},
		{"a late data shard is rebuilt", erasure.Profile{K: 2, M: 2}, func(h *harness) {
			h.mem(h.blob("key"), 0).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
		{"a late data shard came first", erasure.Profile{K: 2, M: 2}, func(h *harness) {
			b := h.blob("key")
			h.mem(b, 0).SetFault(shardtest.Delay(100*time.Millisecond, shardtest.OpRead))
			h.mem(b, 2).SetFault(shardtest.Hang(shardtest.OpRead))
			h.mem(b, 3).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
		{"the first copy is bad", erasure.Profile{K: 1, M: 2}, func(h *harness) { h.mem(h.blob("key"), 0).SetDown(true) }, func(*Config) {}},
		{"the first copy is late", erasure.Profile{K: 1, M: 2}, func(h *harness) {
			h.mem(h.blob("key"), 0).SetFault(shardtest.Hang(shardtest.OpRead))
		}, hedge},
	} {
		inBubble(t, tc.name, func(t *testing.T) {
			h := newHarness(t, tc.p, 0, tc.tune)
			body := randomBody(1, 300<<10)
			h.put("key", body)
			o := h.open("key")
			tc.apply(h)
			var got bytes.Buffer
			w := writerFunc(func(p []byte) (int, error) {
				h.eventually("the memory for rebuilding is free while the client is written to", func() bool {
					return h.e.reader.Decoding.Bulk.Used() == 0
				})
				return got.Write(p)
			})
			if err := o.WriteRange(t.Context(), w, 0, int64(len(body))); err != nil || !bytes.Equal(got.Bytes(), body) {
				t.Fatalf("%d bytes, %v", got.Len(), err)
			}
		})
	}
}
