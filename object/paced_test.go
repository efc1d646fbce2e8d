package object

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/blob/readlease"
	"objstore/internal/ident"
	"objstore/internal/keys/sse/ssetest"
	"objstore/shard"
)

const (
	backlogBytes = 64 << 10    // what a PacedWriter takes at once after Wait
	unlimited    = math.MaxInt // a rate
)

// pacedClient is a PacedWriter in simulated time. It has a backlog, which drains at the client's rate.
type pacedClient struct {
	verifier
	rate    int           // bytes per second; with 0, the client takes nothing until resume
	emptyAt time.Time     // when the backlog will have drained
	backlog int           // while rate is 0
	resumed chan struct{} // closed by resume

	onOffer func() // may be nil
	stalls  int    // short offers
}

func newPacedClient(want []byte, rate int) *pacedClient {
	return &pacedClient{verifier: verifier{want}, rate: rate, resumed: make(chan struct{})}
}

// resume lifts the limit of a client that is stalled in Wait.
func (c *pacedClient) resume() { close(c.resumed) }

func (c *pacedClient) Offer(p []byte, deadline time.Time) (int, error) {
	if c.onOffer != nil {
		c.onOffer()
	}
	n, ready := len(p), time.Now()
	if c.rate == 0 {
		n = min(n, backlogBytes-c.backlog)
		c.backlog += n
	} else if c.rate != unlimited {
		timeOf := func(n int) time.Duration { return time.Duration(n) * time.Second / time.Duration(c.rate) }
		if c.emptyAt.Before(ready) {
			c.emptyAt = ready
		}
		spare := max(time.Until(deadline), 0) - time.Until(c.emptyAt)
		n = max(0, min(n, backlogBytes+int(math.Ceil(spare.Seconds()*float64(c.rate)))))
		c.emptyAt = c.emptyAt.Add(timeOf(n))
		ready = c.emptyAt.Add(-timeOf(backlogBytes))
	}
	if n < len(p) {
		c.stalls, ready = c.stalls+1, deadline
	}
	time.Sleep(time.Until(ready))
	return c.Write(p[:n])
}

func (c *pacedClient) Wait(ctx context.Context) error {
	var drained <-chan time.Time
	if c.backlog == 0 {
		drained = time.After(time.Until(c.emptyAt))
	}
	select {
	case <-drained:
	case <-c.resumed:
		c.rate, c.backlog = unlimited, 0
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// slowStart is a body's first bytes, which come so late that the upload gets small cells.
type slowStart struct{ io.Reader }

func (s slowStart) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return s.Reader.Read(p)
}

// putCells stores a large body with cells of 64 KiB or of 1 MiB.
func (h *harness) putCells(enc Encryption, key string, body []byte, cell uint32) {
	h.t.Helper()
	req := h.request(key, body)
	req.Encryption = enc
	if cell == shard.BlockSize {
		req.Body.Reader = io.MultiReader(slowStart{bytes.NewReader(body[:40<<10])}, bytes.NewReader(body[40<<10:]))
	}
	_, err := h.e.Put(h.t.Context(), req)
	h.must(err)
	if h.blob(key).CellSize != cell {
		h.t.Fatalf("cells of %d bytes, want %d", h.blob(key).CellSize, cell)
	}
}

func TestAStalledDownloadHoldsItsLeaseAndNoMemory(t *testing.T) {
	for name, enc := range map[string]Encryption{"plain": {}, "encrypted": withS3} {
		inBubble(t, name, func(t *testing.T) {
			h, _ := newEncrypting(t, twoPlusTwo)
			body := randomBody(1, manySlabs)
			h.must(h.putWith(enc, "key", body))
			blobs := []readlease.Blob{{ID: h.blob("key").ID, KeyHash: readlease.HashKey("key")}}
			o := h.open("key")
			c := newPacedClient(body[7:], 0)
			done := make(chan error)
			defer o.Close()
			go func() { done <- o.WriteRange(t.Context(), c, 7, o.Size-7) }()
			synctest.Wait()
			if h.pool.InUse() == 0 {
				t.Error("no window is being offered")
			}
			time.Sleep(h.e.cfg.WindowTime)
			synctest.Wait()
			if h.pool.InUse() != 0 || h.admitted() != 0 {
				t.Errorf("the download holds %d bytes, and %d are admitted", h.pool.InUse(), h.admitted())
			}
			h.put("key", []byte("new"))
			time.Sleep(time.Hour)
			if !h.e.leases.InUse(t.Context(), blobs)[0] {
				t.Error("its blob may be collected")
			}
			c.resume()
			if err := <-done; err != nil || len(c.want) > 0 {
				t.Errorf("%v, with %d bytes missing", err, len(c.want))
			}
		})
	}
}

func TestASteadyClientCausesOneStallAndLittleRereading(t *testing.T) {
	body := randomBody(1, 24<<20)
	for _, cell := range []uint32{shard.BlockSize, 1 << 20} {
		inBubble(t, fmt.Sprint(cell), func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 3, M: 1}, 0)
			h.putCells(Encryption{}, "key", body, cell)
			asked := h.delayReads(time.Millisecond)
			for _, rate := range []int{4 << 10, 600 << 10, 2500 << 10, 5 << 20, 100 << 20} {
				asked.Store(0)
				c, began := newPacedClient(body, rate), time.Now()
				h.must(h.open("key").WriteRange(t.Context(), c, 0, int64(len(body))))
				const windows = 2*3<<20 + shard.BlockSize // the first, and the one that was read ahead
				if again := asked.Load() - int64(len(body)); c.stalls > 1 || again > int64(c.stalls)*windows {
					t.Errorf("at %d bytes/s: %d stalls, and %d bytes were read again", rate, c.stalls, again)
				}
				if took := time.Since(began).Seconds(); took > 1.05*float64(len(body))/float64(rate) {
					t.Errorf("at %d bytes/s: the download took %.2f s", rate, took)
				}
			}
		})
	}
}

func TestWindowsGrowBackAndReadAheadResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0), randomBody(1, 20<<20)
		h.put("key", body)
		c := newPacedClient(body, 0)
		var held []int64 // at each offer after the stall
		c.onOffer = func() {
			synctest.Wait()
			if c.stalls > 0 {
				held = append(held, h.pool.InUse())
			}
		}
		time.AfterFunc(time.Minute, c.resume)
		h.must(h.open("key").WriteRange(t.Context(), c, 0, int64(len(body))))
		if len(held) > 30 || held[0] > 2*shard.BlockSize || held[len(held)-4] != 4<<20 {
			t.Errorf("held %v, want one block at first, and two full windows later", held)
		}
	})
}

// erraticClient is a PacedWriter that takes and waits at random, within the contract.
type erraticClient struct {
	verifier
	rng     *rand.Rand
	odds    int  // one offer in so many is short
	room    int  // that the contract promises
	stalled bool // Wait has to come next
	stalls  int
	onWait  func()
}

func (c *erraticClient) Offer(p []byte, deadline time.Time) (int, error) {
	if c.stalled {
		return 0, errors.New("an offer follows a short one")
	}
	n := len(p)
	if n > c.room && c.rng.IntN(c.odds) == 0 {
		n = c.room + c.rng.IntN(2)*c.rng.IntN(n-c.room)
		c.stalled, c.stalls = true, c.stalls+1
		time.Sleep(time.Until(deadline))
	}
	c.room = max(c.room-n, 0)
	return c.Write(p[:n])
}

func (c *erraticClient) Wait(context.Context) error {
	c.onWait()
	if c.rng.IntN(4) == 0 {
		time.Sleep(time.Duration(c.rng.IntN(2000)) * time.Millisecond)
	}
	c.room, c.stalled = backlogBytes, false
	return nil
}

// putEveryKind stores objects of each layout, and returns their bodies. The keys are the indexes.
func (h *harness) putEveryKind() (bodies [][]byte) {
	all := randomBody(1, 8<<20+70_001)
	add := func(size int) (string, []byte) {
		bodies = append(bodies, all[len(bodies):][:size])
		return fmt.Sprint(len(bodies) - 1), bodies[len(bodies)-1]
	}
	for i, enc := range []Encryption{{}, withS3} {
		for _, size := range []int{5000, 130_001} {
			key, body := add(size)
			h.must(h.putWith(enc, key, body))
		}
		key, body := add(8<<20 + 70_000 - 20)
		h.putCells(enc, key, body, []uint32{shard.BlockSize, 1 << 20}[(i+int(h.source.View().Profile.K))%2])
		if i > 0 {
			h.must(h.e.SetDefaultEncryption(h.t.Context(), testBucket, defaultToS3))
		}
		key, body = add(2<<20 + 99)
		h.putParts(key, body, 1<<20+7)
		if h.open(key).Encryption.Mode != enc.Mode {
			h.t.Fatal("the parts have the wrong encryption")
		}
	}
	return bodies
}

// readErratically reads random ranges as one batch, or one range as a GET.
func (h *harness) readErratically(c *erraticClient, bodies [][]byte) error {
	var entries []BatchEntry
	for range 1 + c.rng.IntN(2)*c.rng.IntN(30) {
		i := c.rng.IntN(len(bodies))
		off := c.rng.IntN(2) * c.rng.IntN(len(bodies[i]))
		limit := 1 << (10 + c.rng.IntN(12))
		if len(entries) == 0 {
			limit = 6 << 20
		}
		n := 1 + c.rng.IntN(min(len(bodies[i])-off, limit))
		entries = append(entries, BatchEntry{Key: fmt.Sprint(i), Offset: int64(off), Length: int64(n)})
		c.want = append(c.want, bodies[i][off:][:n]...)
	}
	if len(entries) > 1 {
		return h.writeBatch(c, entries)
	}
	o := h.open(entries[0].Key)
	defer o.Close()
	return o.WriteRange(h.t.Context(), c, entries[0].Offset, entries[0].Length)
}

//test:race-soak
func TestErraticClientsGetExactlyTheirBytes(t *testing.T) {
	for p, pool := range map[erasure.Profile]int64{
		{K: 1, M: 1}: 192 << 20, {K: 2, M: 2}: minPool, {K: 3, M: 2}: 192 << 20, {K: 8, M: 4}: 64 << 20,
	} {
		inBubble(t, p.String(), func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			rng := rand.New(rand.NewPCG(seed, 0))
			h := newHarnessWithPool(t, pool, p, 0, cacheOf(int64(p.K/2)*4<<20))
			h.e.d.KMS = &ssetest.KMS{}
			bodies := h.putEveryKind()
			h.delayReads(time.Millisecond)
			for round := range 16 {
				if round == 8 {
					for _, i := range rng.Perm(p.N())[:p.M] {
						h.nodes.Node(ident.Node(i + 1)).SetDown(true)
					}
				}
				var readers sync.WaitGroup
				clients := 1 + round%4/3*5
				for range clients {
					c := &erraticClient{rng: rand.New(rand.NewPCG(rng.Uint64(), 0)), odds: 1 << rng.IntN(5)}
					c.onWait = func() {
						if clients > 1 {
							return
						}
						synctest.Wait()
						if h.admitted() != 0 || h.pool.InUse() != h.e.CacheStats().IdleBytes {
							t.Errorf("round %d: a download waits with %d bytes admitted", round, h.admitted())
						}
					}
					readers.Go(func() {
						if err := h.readErratically(c, bodies); err != nil || len(c.want) > 0 {
							t.Errorf("round %d: %v after %d stalls, with %d bytes missing", round, err, c.stalls, len(c.want))
						}
					})
				}
				readers.Wait()
			}
		})
	}
}

//test:race-soak
func TestTheWidestProfilesAreReadAndDecodedWithBothCellSizes(t *testing.T) {
	body := randomBody(1, 21<<20)
	for _, cell := range []uint32{shard.BlockSize, 1 << 20} {
		inBubble(t, fmt.Sprint(cell), func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 14, M: 4}, 0)
			h.putCells(Encryption{}, "key", body, cell)
			asked := h.delayReads(0)
			h.expect("key", body)
			if asked.Load() > int64(len(body))+14*shard.BlockSize {
				t.Errorf("%d bytes were read for a body of %d", asked.Load(), len(body))
			}
			h.mem(h.blob("key"), 0).SetDown(true)
			h.expect("key", body)
		})
	}
}
