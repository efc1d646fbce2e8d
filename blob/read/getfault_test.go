package read_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// ailments are what can be wrong with one shard at reading time.
var ailments = []struct {
	name     string
	silent   bool // only a clock tells
	reported bool // becomes a repair row
	apply    func(h *blobtest.Harness, b *metadata.Blob, i int)
}{
	{"dead node", false, false, func(h *blobtest.Harness, b *metadata.Blob, i int) { h.Mem(b, i).SetDown(true) }},
	{"hung reads", true, false, func(h *blobtest.Harness, b *metadata.Blob, i int) {
		h.Mem(b, i).SetFault(shardtest.Hang(shardtest.OpRead))
	}},
	{"slow reads", true, false, func(h *blobtest.Harness, b *metadata.Blob, i int) {
		h.Mem(b, i).SetFault(shardtest.Delay(100*time.Millisecond, shardtest.OpRead))
	}},
	{"fenced drive", false, false, func(h *blobtest.Harness, b *metadata.Blob, i int) {
		h.Mem(b, i).SetFault(shardtest.Fail(oerr.DriveFenced, shardtest.OpRead))
	}},
	{"lost shard", false, true, func(h *blobtest.Harness, b *metadata.Blob, i int) { h.Mem(b, i).Drop(h.Ref(b, i)) }},
	{"flipped first byte", false, true, func(h *blobtest.Harness, b *metadata.Blob, i int) { h.Mem(b, i).Corrupt(h.Ref(b, i), 0) }},
	{"torn by its drive's word", false, true, func(h *blobtest.Harness, b *metadata.Blob, i int) {
		h.Mem(b, i).SetFault(shardtest.Fail(oerr.Corrupt, shardtest.OpRead))
	}},
}

//test:race-soak
func TestEachShardMayAilInEachWay(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 2, M: 2}, {K: 4, M: 2}} {
		for _, a := range ailments {
			for i := range p.N() {
				if testing.Short() && p.K > 2 && i > 0 {
					continue
				}
				blobtest.InBubble(t, fmt.Sprintf("%s %s %d", p, a.name, i), func(t *testing.T) {
					h := blobtest.New(t, p, 0, func(c *object.Config) {
						if a.silent {
							blobtest.ShortTimeouts(c)
						}
					})
					small, large := blobtest.RandomBody(1, blobtest.OneSlab), blobtest.RandomBody(2, int(p.K)<<20+4321)
					h.Put("small", small)
					h.Put("large", large)
					a.apply(h, h.Blob("small"), i)
					a.apply(h, h.Blob("large"), i)
					h.Expect("small", small)
					h.Expect("large", large)
					if got, err := h.Read("large", 100<<10, 3<<10); err != nil || !bytes.Equal(got, large[100<<10:103<<10]) {
						t.Fatalf("range: %d bytes, %v", len(got), err)
					}
					if i < int(p.K) { // a read of whole stripes may use local parity instead of this shard
						if _, err := h.Read("large", int64(i)*shard.BlockSize, 1); err != nil {
							t.Fatal(err)
						}
					}
					if !a.reported {
						if n := h.Events.Count(blob.EventShardBad); n != 0 {
							t.Errorf("%d reports: unreachable is not bad", n)
						}
						return
					}
					<-time.After(time.Second) // a missing shard is reported after its version was checked
					if h.Events.Count(blob.EventShardBad) > 0 {
						h.Eventually("the bad shards have repair rows", func() bool { return h.RepairRows() > 0 })
					} else if i < int(p.K) && p.K > 1 {
						t.Error("a bad data shard was not reported")
					}
				})
			}
		}
	}
}

// busyClient has other requests use all memory that is free before it looks at what it is given.
type busyClient struct {
	h   *blobtest.Harness
	got bytes.Buffer
}

func (c *busyClient) Write(p []byte) (int, error) {
	var bufs []*shard.Buf
	for n := 16 << 10; n <= 16<<20; n *= 2 {
		b, err := c.h.Pool.Get(c.h.T.Context(), n)
		if err != nil {
			return 0, err
		}
		clear(b.B[:cap(b.B)])
		bufs = append(bufs, b)
	}
	for _, b := range bufs {
		b.Release()
	}
	return c.got.Write(p)
}

// TestACopyThatStandsInIsReadFromItsOwnMemory: of a body with one data shard any shard is the body. The nearest is asked first; when it
// is late, the others are read into other memory.
func TestACopyThatStandsInIsReadFromItsOwnMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 1, M: 2}, 0, blobtest.ShortTimeouts)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		for i := range 12 { // in groups with this node in each place
			h.Put(fmt.Sprint(i), body)
		}
		h.Nodes.Node(1).SetFault(shardtest.Hang())
		for i := range 12 {
			c := &busyClient{h: h}
			if err := h.Open(fmt.Sprint(i)).WriteRange(t.Context(), blobtest.To(c), 0, int64(len(body))); err != nil || !bytes.Equal(c.got.Bytes(), body) {
				t.Errorf("object %d: %v, %d bytes, right %t", i, err, c.got.Len(), bytes.Equal(c.got.Bytes(), body))
			}
		}
	})
}

//test:race-soak
func TestAnyMShardsMayAilAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		rng := rand.New(rand.NewPCG(seed, 0))
		p := erasure.Profile{K: 4, M: 2}
		for round := range 12 {
			func() {
				h := blobtest.New(t, p, 0, blobtest.ShortTimeouts)
				size := 20<<10 + rng.IntN(12<<20)
				body := blobtest.RandomBody(seed+uint64(round), size)
				h.Put("key", body)
				var what []string
				for _, i := range rng.Perm(p.N())[:p.M] {
					a := ailments[rng.IntN(len(ailments))]
					a.apply(h, h.Blob("key"), i)
					what = append(what, fmt.Sprintf("%s %d", a.name, i))
				}
				for range 5 {
					off := rng.IntN(size)
					n := rng.IntN(size-off) + 1
					got, err := h.Read("key", int64(off), int64(n))
					if err != nil || !bytes.Equal(got, body[off:off+n]) {
						t.Fatalf("seed %d, round %d, %s: %d bytes, range %d+%d: %d bytes, %v", seed, round, strings.Join(what, ", "), size, off, n, len(got), err)
					}
				}
			}()
		}
	})
}

func TestFewerThanKShardsAreUnavailableWithinABoundedTime(t *testing.T) {
	for _, a := range ailments {
		if a.name == "slow reads" {
			continue
		}
		blobtest.InBubble(t, a.name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts, func(c *object.Config) { c.ReadTimeout = time.Second })
			h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
			b := h.Blob("key")
			for _, i := range []int{0, 1, 3} {
				a.apply(h, b, i)
			}
			began := time.Now()
			got, err := h.Read("key", 0, blobtest.OneSlab)
			if !oerr.Is(err, oerr.Unavailable) || len(got) > 0 {
				t.Fatalf("%d bytes and %v, expected %s", len(got), err, oerr.Unavailable)
			}
			if took := time.Since(began); took > 10*h.Reader.ReadTimeout {
				t.Errorf("it took %s", took)
			}
		})
	}
}

func TestAShardKnownToBeMissingIsNotAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		h.Nodes.Node(1).SetFull(1, true) // refused at once, and healthy for reading
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("key", body)
		asked := h.Nodes.Node(1).Calls(shardtest.OpRead)
		for range 5 {
			h.Expect("key", body)
		}
		if n := h.Nodes.Node(1).Calls(shardtest.OpRead) - asked; n != 0 {
			t.Errorf("the drive without the shard was asked %d times", n)
		}
		if h.RepairRows() != 1 {
			t.Errorf("%d repair rows, expected the commit's", h.RepairRows())
		}
	})
}

func TestAHealthyReadAsksTheNeededDataShardsOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, 9<<20) // cells of 1 MiB
		h.Put("key", body)
		count := func() (n int) {
			for i := 1; i <= 4; i++ {
				n += h.Nodes.Node(ident.Node(i)).Calls(shardtest.OpRead)
			}
			return n
		}
		h.Expect("key", body)
		if n := count(); n != 10 { // five stripes of two cells
			t.Errorf("the whole body took %d reads, expected 10", n)
		}
		before := count()
		if _, err := h.Read("key", 5, 10); err != nil {
			t.Fatal(err)
		}
		if n := count() - before; n != 1 {
			t.Errorf("a range within one cell took %d reads", n)
		}
		h.Bytes.Lock()
		defer h.Bytes.Unlock()
		if got := h.Bytes.ByPath["tcp get"]; got > 10<<20+64<<10 {
			t.Errorf("read %d bytes for a body of %d and one block", got, len(body))
		}
	})
}

func TestAFormattedDriveIsMissingItsShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("key", body)
		b := h.Blob("key")
		ref := h.Ref(b, 0)
		h.Mem(b, 0).Format(ref.Drive)
		v := blobtest.NewEpoch(h.Source.View(), 8)
		v.Drives = map[ident.Drive]*cluster.Drive{}
		for id, d := range h.Source.View().Drives {
			c := *d
			if id == ref.Drive {
				c.Incarnation = 2
			}
			v.Drives[id] = &c
		}
		h.Source.SetNext(v) // this node has not heard of it yet
		h.Expect("key", body)
		if _, err := h.Read("key", 0, 1); err != nil { // needs shard 0 even where there is local parity
			t.Fatal(err)
		}
		h.Eventually("the lost shard has a repair row", func() bool { return h.RepairRows() == 1 })
	})
}

func TestAReaderThatFailsEndsTheRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		h.Put("key", blobtest.RandomBody(1, blobtest.ManySlabs))
		gone := errors.New("client went away")
		w := &failingWriter{left: 3 << 20, err: gone}
		if err := h.Open("key").WriteRange(t.Context(), blobtest.To(w), 0, blobtest.ManySlabs); err != gone {
			t.Errorf("%v, expected %v", err, gone)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := h.Open("key").WriteRange(ctx, blobtest.To(w), 0, blobtest.ManySlabs); !oerr.Is(err, oerr.Canceled) {
			t.Errorf("%v, expected %s", err, oerr.Canceled)
		}
		h.Eventually("buffers are back", func() bool { return h.Pool.InUse() == 0 })
	})
}

type failingWriter struct {
	left int
	err  error
}

func (w *failingWriter) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left < 0 {
		return 0, w.err
	}
	return len(p), nil
}

func TestOneCopyPrefersTheLocalDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 1, M: 2}, 0)
		h.Nodes.Local = 1
		body := blobtest.RandomBody(1, 3<<20)
		h.Put("key", body)
		h.Expect("key", body)
		h.Bytes.Lock()
		defer h.Bytes.Unlock()
		if h.Bytes.ByPath["tcp get"] != 0 || h.Bytes.ByPath["local get"] != len(body) {
			t.Errorf("read %v", h.Bytes.ByPath)
		}
	})
}

func TestReadsWaitForMemoryAndAreBusyAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, func(c *object.Config) { c.AdmitTimeout = 50 * time.Millisecond })
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("key", body)
		mem := h.Reader.Windows
		freeBulk, freeSmall := blobtest.Occupy(mem.Bulk, mem.Bulk.Capacity()), blobtest.Occupy(mem.Small, mem.Small.Capacity())
		began := time.Now()
		if _, err := h.Read("key", 0, 100); !oerr.Is(err, oerr.Busy) || time.Since(began) != h.Reader.AdmitTimeout {
			t.Errorf("%v after %s, expected %s", err, time.Since(began), oerr.Busy)
		}
		time.AfterFunc(h.Reader.AdmitTimeout/2, freeSmall)
		h.Expect("key", body)
		freeBulk()
	})
}

// TestANarrowReadIsWidenedWhenAnotherShardFails has the healthy shard of a range across two cells answer last: what it
// read for the body is less than rebuilding the other cell needs.
func TestANarrowReadIsWidenedWhenAnotherShardFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts, func(c *object.Config) { c.ReadTimeout = 3 * time.Second })
		body := blobtest.RandomBody(1, 9<<20)
		h.Put("key", body)
		b := h.Blob("key")
		h.Mem(b, 0).SetDown(true)
		h.Mem(b, 2).SetFault(shardtest.Hang(shardtest.OpRead))
		h.Mem(b, 1).SetFault(shardtest.Delay(300*time.Millisecond, shardtest.OpRead))
		got, err := h.Read("key", 1<<20-1000, 2000) // the end of cell 0 and the start of cell 1
		if err != nil || !bytes.Equal(got, body[1<<20-1000:1<<20+1000]) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
