package read_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/blob/readlease"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/object"
	"objstore/shard"
)

// slowStart is a body's first bytes, which come so late that the upload gets small cells.
type slowStart struct{ io.Reader }

func (s slowStart) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return s.Reader.Read(p)
}

// putCells stores a large body with cells of 64 KiB or of 1 MiB.
func putCells(h *blobtest.Harness, enc object.Encryption, key string, body []byte, cell uint32) {
	h.T.Helper()
	req := h.Request(key, body)
	req.Encryption = enc
	if cell == shard.BlockSize {
		req.Body.Reader = io.MultiReader(slowStart{bytes.NewReader(body[:40<<10])}, bytes.NewReader(body[40<<10:]))
	}
	_, err := h.Engine.Put(h.T.Context(), req)
	h.Must(err)
	if h.Blob(key).CellSize != cell {
		h.T.Fatalf("cells of %d bytes, want %d", h.Blob(key).CellSize, cell)
	}
}

func TestAStalledDownloadHoldsItsLeaseAndNoMemory(t *testing.T) {
	for name, enc := range map[string]object.Encryption{"plain": {}, "encrypted": blobtest.WithS3} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			body := blobtest.RandomBody(1, blobtest.ManySlabs)
			h.Must(h.PutWith(enc, "key", body))
			blobs := []readlease.Blob{{ID: h.Blob("key").ID, KeyHash: readlease.HashKey("key")}}
			o := h.Open("key")
			c := blobtest.NewPacedClient(body[7:], 0)
			done := make(chan error)
			defer o.Close()
			go func() { done <- o.WriteRange(t.Context(), blobtest.To(c), 7, o.Size-7) }()
			synctest.Wait()
			if h.Pool.InUse() == 0 {
				t.Error("no window is being offered")
			}
			synctest.Sleep(h.Reader.WindowTime)
			if h.Pool.InUse() != 0 || admitted(h) != 0 {
				t.Errorf("the download holds %d bytes, and %d are admitted", h.Pool.InUse(), admitted(h))
			}
			h.Put("key", []byte("new"))
			time.Sleep(time.Hour)
			if !h.Leases.InUse(t.Context(), blobs)[0] {
				t.Error("its blob may be collected")
			}
			c.Resume()
			if err := <-done; err != nil || len(c.Want) > 0 {
				t.Errorf("%v, with %d bytes missing", err, len(c.Want))
			}
		})
	}
}

func TestASteadyClientCausesOneStallAndLittleRereading(t *testing.T) {
	body := blobtest.RandomBody(1, 24<<20)
	for _, cell := range []uint32{shard.BlockSize, 1 << 20} {
		blobtest.InBubble(t, fmt.Sprint(cell), func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 3, M: 1}, 0)
			putCells(h, object.Encryption{}, "key", body, cell)
			asked := delayReads(h, time.Millisecond)
			for _, rate := range []int{4 << 10, 600 << 10, 2500 << 10, 5 << 20, 100 << 20} {
				asked.Store(0)
				c, began := blobtest.NewPacedClient(body, rate), time.Now()
				h.Must(h.Open("key").WriteRange(t.Context(), blobtest.To(c), 0, int64(len(body))))
				const windows = 2*3<<20 + shard.BlockSize // the first, and the one that was read ahead
				if again := asked.Load() - int64(len(body)); c.Stalls > 1 || again > int64(c.Stalls)*windows {
					t.Errorf("at %d bytes/s: %d stalls, and %d bytes were read again", rate, c.Stalls, again)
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
		h, body := blobtest.New(t, blobtest.TwoPlusTwo, 0), blobtest.RandomBody(1, 20<<20)
		h.Put("key", body)
		c := blobtest.NewPacedClient(body, 0)
		var held []int64 // at each offer after the stall
		c.OnOffer = func() {
			synctest.Wait()
			if c.Stalls > 0 {
				held = append(held, h.Pool.InUse())
			}
		}
		time.AfterFunc(time.Minute, c.Resume)
		h.Must(h.Open("key").WriteRange(t.Context(), blobtest.To(c), 0, int64(len(body))))
		if len(held) > 30 || held[0] > 2*shard.BlockSize || held[len(held)-4] != 4<<20 {
			t.Errorf("held %v, want one block at first, and two full windows later", held)
		}
	})
}

// erraticClient is a PacedWriter that takes and waits at random, within the contract.
type erraticClient struct {
	blobtest.Verifier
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
	c.room, c.stalled = blobtest.BacklogBytes, false
	return nil
}

// putEveryKind stores objects of each layout, and returns their bodies. The keys are the indexes.
func putEveryKind(h *blobtest.Harness) (bodies [][]byte) {
	all := blobtest.RandomBody(1, 8<<20+70_001)
	add := func(size int) (string, []byte) {
		bodies = append(bodies, all[len(bodies):][:size])
		return fmt.Sprint(len(bodies) - 1), bodies[len(bodies)-1]
	}
	for i, enc := range []object.Encryption{{}, blobtest.WithS3} {
		for _, size := range []int{5000, 130_001} {
			key, body := add(size)
			h.Must(h.PutWith(enc, key, body))
		}
		key, body := add(8<<20 + 70_000 - 20)
		putCells(h, enc, key, body, []uint32{shard.BlockSize, 1 << 20}[(i+int(h.Source.View().Profile.K))%2])
		if i > 0 {
			h.Must(h.Engine.SetDefaultEncryption(h.T.Context(), blobtest.Bucket, blobtest.DefaultToS3))
		}
		key, body = add(2<<20 + 99)
		h.PutParts(key, body, 1<<20+7)
		if h.Open(key).Encryption.Mode != enc.Mode {
			h.T.Fatal("the parts have the wrong encryption")
		}
	}
	return bodies
}

// readErratically reads random ranges as one batch, or one range as a GET.
func readErratically(h *blobtest.Harness, c *erraticClient, bodies [][]byte) error {
	var entries []object.BatchEntry
	for range 1 + c.rng.IntN(2)*c.rng.IntN(30) {
		i := c.rng.IntN(len(bodies))
		off := c.rng.IntN(2) * c.rng.IntN(len(bodies[i]))
		limit := 1 << (10 + c.rng.IntN(12))
		if len(entries) == 0 {
			limit = 6 << 20
		}
		n := 1 + c.rng.IntN(min(len(bodies[i])-off, limit))
		entries = append(entries, object.BatchEntry{Key: fmt.Sprint(i), Offset: int64(off), Length: int64(n)})
		c.Want = append(c.Want, bodies[i][off:][:n]...)
	}
	if len(entries) > 1 {
		return h.WriteBatch(c, entries)
	}
	o := h.Open(entries[0].Key)
	defer o.Close()
	return o.WriteRange(h.T.Context(), blobtest.To(c), entries[0].Offset, entries[0].Length)
}

//test:race-soak
func TestErraticClientsGetExactlyTheirBytes(t *testing.T) {
	rounds := 16
	if testing.Short() {
		rounds = 8
	}
	for p, pool := range map[erasure.Profile]int64{
		{K: 1, M: 1}: 192 << 20, {K: 2, M: 2}: blobtest.MinPool, {K: 3, M: 2}: 192 << 20, {K: 8, M: 4}: 64 << 20,
	} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			rng := rand.New(rand.NewPCG(seed, 0))
			h := blobtest.NewWithPool(t, pool, p, 0, cacheOf(int64(p.K/2)*4<<20))
			bodies := putEveryKind(h)
			delayReads(h, time.Millisecond)
			for round := range rounds {
				if round == rounds/2 {
					for _, i := range rng.Perm(p.N())[:p.M] {
						h.Nodes.Node(ident.Node(i + 1)).SetDown(true)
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
						if admitted(h) != 0 || h.Pool.InUse() != h.Engine.CacheStats().IdleBytes {
							t.Errorf("round %d: a download waits with %d bytes admitted", round, admitted(h))
						}
					}
					readers.Go(func() {
						if err := readErratically(h, c, bodies); err != nil || len(c.Want) > 0 {
							t.Errorf("round %d: %v after %d stalls, with %d bytes missing", round, err, c.stalls, len(c.Want))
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
	body := blobtest.RandomBody(1, 21<<20)
	for _, cell := range []uint32{shard.BlockSize, 1 << 20} {
		blobtest.InBubble(t, fmt.Sprint(cell), func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 14, M: 4}, 0)
			putCells(h, object.Encryption{}, "key", body, cell)
			asked := delayReads(h, 0)
			h.Expect("key", body)
			if asked.Load() > int64(len(body))+14*shard.BlockSize {
				t.Errorf("%d bytes were read for a body of %d", asked.Load(), len(body))
			}
			h.Mem(h.Blob("key"), 0).SetDown(true)
			h.Expect("key", body)
		})
	}
}
