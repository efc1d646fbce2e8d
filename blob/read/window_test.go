package read

import (
	"bytes"
	"testing"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/metadata"
	"objstore/shard"
)

func TestWindowsOfEverySizeCoverABodyWithinTheirMemory(t *testing.T) {
	r := &Reader{Config: Config{Decoding: blob.NewMemory(nil, 64<<20, 0)}}
	for _, k := range []uint8{1, 2, 3, 5, 8, 12, 16, 28} {
		for _, length := range []int64{1, 100 << 10, 3<<20 + 5, 70<<20 + 123} {
			for _, cell := range []uint32{shard.BlockSize, 1 << 20} {
				g, err := erasure.StoredGeometry(erasure.Profile{K: k, M: 4}, length, cell)
				if err != nil {
					t.Fatal(err)
				}
				for _, wide := range []bool{false, true} {
					size := r.largestWindow(g, wide)
					if size <= queuedWindow {
						t.Errorf("%+v: the largest window has %d bytes", g, size)
					}
					for ; size >= minWindow; size /= 2 {
						checkWindows(t, r, &Source{g: g}, size)
					}
				}
			}
		}
	}
}

func checkWindows(t *testing.T, r *Reader, src *Source, size int64) {
	t.Helper()
	g := src.g
	for off := g.BodyLen / 3; off < g.BodyLen; {
		w := windowAt(Extent{Source: src, Off: off, N: g.BodyLen - off}, size)
		if w.off != off || w.n <= 0 || w.n > min(size, g.BodyLen-off) {
			t.Fatalf("%+v, size %d: window %+v at %d", g, size, w, off)
		}
		f := r.newFetch(src, w)
		if int64(f.bufferSize()) > size || shard.BufSize(g.N()*f.size()) == 0 {
			t.Fatalf("%+v, size %d: window %+v needs %d bytes of %d shards", g, size, w, f.size(), f.regions)
		}
		off += w.n
	}
}

func TestHedgesAreEarnedByFetchesAndByTime(t *testing.T) {
	var b hedgeBudget
	now := time.Now()
	expect := func(when string, want int) {
		t.Helper()
		got := 0
		for b.take(now) {
			got++
		}
		if got != want {
			t.Errorf("%s: %d hedges, want %d", when, got, want)
		}
	}
	expect("at first", hedgeBurst)
	b.fetches.Add(2 * fetchesPerHedge)
	expect("after fetches", 2)
	now = now.Add(hedgeInterval)
	expect("after an interval", 1)
	now = now.Add(time.Hour)
	expect("after an hour", hedgeBurst)
}

func TestOnlyPiecesThatFollowEachOtherAreJoined(t *testing.T) {
	buf, other := []byte("abcdefgh"), []byte("ABCDEFGH")
	for name, c := range map[string]struct {
		pieces [][]byte
		want   int
	}{
		"one stripe":    {[][]byte{buf[:4], buf[4:7]}, 1},
		"two stripes":   {[][]byte{buf[:2], buf[4:6], buf[2:4], buf[6:]}, 4},
		"a range":       {[][]byte{buf[1:4], buf[4:]}, 2},
		"decoded":       {[][]byte{buf[:4], other[4:]}, 2},
		"beyond buffer": {[][]byte{buf, other}, 2},
	} {
		want := bytes.Join(c.pieces, nil)
		if got := joinAdjacent(c.pieces, buf); len(got) != c.want || !bytes.Equal(bytes.Join(got, nil), want) {
			t.Errorf("%s: %q, expected %q in %d pieces", name, got, want, c.want)
		}
	}
}

type fixedView struct {
	cluster.Source
	view *cluster.View
}

func (c fixedView) View() *cluster.View { return c.view }

func TestFindingHoldersAllocatesNothingWithoutMoves(t *testing.T) {
	v := &cluster.View{}
	v.PGs = make([]cluster.PG, 1)
	r := &Reader{Config: Config{Drives: &blob.Drives{Cluster: fixedView{view: v}}}}
	src := &Source{Blob: &metadata.Blob{K: 2, M: 1}, targets: make([]blob.Target, 3)}
	if n := testing.AllocsPerRun(100, func() { r.holders(src) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
