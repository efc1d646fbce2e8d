package pace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/shard"
)

const (
	folderEnv = "PACE_FOLDER" // shared by both machines; the tests run only where it is set
	roundsEnv = "PACE_ROUNDS" // of the measurement, for who works on it
	sizesEnv  = "PACE_SIZES"  // MiB

	linkRate  = 250                    // Mbit/s
	rounds    = 5                      // that count
	roundsFor = 4 * time.Minute        // in which they have to be made
	least     = 0.85                   // of ib_read_bw
	spare     = 2                      // times the link's rate, that ib_read_bw has to reach without it for a round to count
	mostLost  = 30                     // runs in all that count for nothing, because a machine stood still for seconds
	posted    = 8                      // READs of each queue pair that are posted at one time, on either side of the comparison
	appendOf  = 1 << 20                // bytes that the gateway appends at one time, as it does with a large object
	moveFor   = 800 * time.Millisecond // of one measurement; shards that have begun are moved to their end
	moveLimit = 90 * time.Second
)

// direction is who wants the bytes: in a put the storage node pulls, in a get the gateway.
type direction string

const (
	put direction = "put"
	get direction = "get"
)

// TestTheOtherMachine is the storage node, until the driver ends it.
func TestTheOtherMachine(t *testing.T) {
	needMachine(t)
	n := start(t, storage, newMemory())
	select {
	case <-n.control.ended:
	case <-time.After(otherLimit):
		t.Fatalf("not ended within %s", otherLimit)
	}
}

func needMachine(t *testing.T) {
	t.Helper()
	if os.Getenv(folderEnv) == "" {
		t.Skip("runs inside emulated machines only: make bench-softroce")
	}
}

// cell is one row of the table.
type cell struct {
	name   string
	dir    direction
	size   int                                        // bytes of a shard
	run    func(ctx context.Context) (float64, error) // MiB/s
	got    []float64                                  // in the rounds that count
	beside []float64                                  // of ib_read_bw, in the same round and direction
}

// TestShardsKeepUpWithPerftest moves whole shards between the machines' memories, and between their sizes lets ib_read_bw read
// the same way: the same READs (size, queue pairs, READs posted, MTU), without the talk, the permits, the checksums
// and the buffers. What is judged is the median of the ratios of what was measured within seconds: the host may have other work
// in between.
//
// The link has a rate of its own, well below what the machines can do: with an adapter it is the link, too, that limits what the READs
// move, and not the processor, which here does the adapter's work and the checksums at a hundredth of the usual speed. So what is
// seen is whether shards keep the link busy. A round in which the processors could not do much more than the link shows nothing:
// others had them. Where there are not enough rounds that do, the test skips and says so.
func TestShardsKeepUpWithPerftest(t *testing.T) {
	needMachine(t)
	n := start(t, gateway, newMemory())
	n.waitReady(t)
	defer func() {
		_, err := n.ask(context.WithoutCancel(t.Context()), order{Do: "end"})
		must.Succeed(t, err)
	}()
	m := newMemory()
	cells := map[direction][]*cell{}
	for _, dir := range []direction{put, get} {
		for _, mib := range numbers(t, cmp.Or(os.Getenv(sizesEnv), "1 4 16")) {
			cells[dir] = append(cells[dir], &cell{name: fmt.Sprintf("%s of %d MiB", dir, mib), dir: dir, size: mib << 20,
				run: func(ctx context.Context) (float64, error) { return n.move(ctx, m, dir, mib<<20) }})
		}
	}
	count, counted, all := numbers(t, cmp.Or(os.Getenv(roundsEnv), strconv.Itoa(rounds)))[0], 0, 0
	able := n.able(t)
	for end := time.Now().Add(roundsFor); counted < count && time.Now().Before(end); all++ {
		var keep func()
		if able {
			keep = n.round(t, all+1, cells)
		}
		if able = n.able(t); able && keep != nil { // after it as before
			keep()
			counted++
		}
	}
	if counted < (count+1)/2 {
		t.Skipf("in %d of %d rounds these machines had processors enough to judge anything", counted, all)
	}
	t.Logf("\n%s", table(cells))
	for _, row := range cells {
		for _, c := range row {
			if r := c.ratio(); r < least {
				t.Errorf("%s: %.2f of ib_read_bw, expected at least %.2f", c.name, r, least)
			}
		}
	}
}

// round measures every cell once, and returns what makes the round count.
func (n *node) round(t *testing.T, number int, cells map[direction][]*cell) (keep func()) {
	said := fmt.Sprintf("round %d, MiB/s", number)
	got, beside := map[*cell]float64{}, map[direction]float64{}
	for _, dir := range []direction{put, get} {
		for i, c := range cells[dir] {
			if i == len(cells[dir])/2 {
				beside[dir] = n.measure(t, "ib_read_bw", func(ctx context.Context) (float64, error) { return n.perftest(ctx, dir) })
				said += fmt.Sprintf(", ib_read_bw %.1f", beside[dir])
			}
			got[c] = n.measure(t, c.name, c.run)
			said += fmt.Sprintf(", %s %.1f", c.name, got[c])
		}
	}
	t.Log(said)
	return func() {
		for c, v := range got {
			c.got, c.beside = append(c.got, v), append(c.beside, beside[c.dir])
		}
	}
}

// able reports whether the machines could do much more than the link now: what ib_read_bw reaches without the link's rate.
func (n *node) able(t *testing.T) bool {
	n.link(t, 0)
	defer n.link(t, linkRate)
	v := n.measure(t, "ib_read_bw", func(ctx context.Context) (float64, error) { return n.perftest(ctx, put) })
	t.Logf("without the link's rate %.1f MiB/s", v)
	return v >= spare*linkRate*1e6/8/(1<<20)
}

// streams is how many shards of a size are under way at one time, so that posted READs are. Each MiB is offered by itself,
// up to 4 of a write or a read (shard/tcp), and is as many READs as there are queue pairs.
func streams(size int) int {
	const window = 4
	return posted / min(size/appendOf, window)
}

// measure runs something until nothing has come between: a machine that stands still for seconds exhausts the retries of
// a queue pair.
func (n *node) measure(t *testing.T, what string, run func(context.Context) (float64, error)) float64 {
	for {
		fell := n.fellBack.Load()
		v, err := run(t.Context())
		if err == nil && n.fellBack.Load() == fell {
			return v
		}
		n.lost++
		t.Logf("%s: a run is lost, %d shards fell back: %v", what, n.fellBack.Load()-fell, err)
		if n.lost > mostLost {
			t.Fatalf("%d runs were lost: the machines stand still too often to measure anything", n.lost)
		}
		n.waitReady(t)
	}
}

func numbers(t *testing.T, s string) []int {
	t.Helper()
	var all []int
	for _, w := range strings.Fields(s) {
		n, err := strconv.Atoi(w)
		must.Succeed(t, err)
		all = append(all, n)
	}
	return all
}

// ratio is the median of what the shards reached of ib_read_bw beside them.
func (c *cell) ratio() float64 {
	var rs []float64
	for i := range c.got {
		rs = append(rs, c.got[i]/c.beside[i])
	}
	return median(rs)
}

func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	return v[len(v)/2]
}

func table(cells map[direction][]*cell) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-28s %8s %12s %7s\n", "MiB/s, medians", "shards", "ib_read_bw", "ratio")
	for _, dir := range []direction{put, get} {
		for _, c := range cells[dir] {
			fmt.Fprintf(&b, "%-28s %8.1f %12.1f %7.2f\n", c.name, median(c.got), median(c.beside), c.ratio())
		}
	}
	return b.String()
}

// move moves shards of one size for moveFor, and returns MiB/s.
func (n *node) move(ctx context.Context, m *memory, dir direction, size int) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, moveLimit)
	defer cancel()
	var bufs []*shard.Buf
	defer func() {
		for _, b := range bufs {
			b.Release()
		}
	}()
	for range streams(size) {
		b, err := n.put.Get(ctx, size)
		if err != nil {
			return 0, err
		}
		m.fill(b.B)
		bufs = append(bufs, b)
	}
	spec := shard.Spec{Ref: shard.Ref{Drive: nowhere, Incarnation: 1, Epoch: 1, Blob: blob}, K: 1, CellSize: appendOf,
		Length: uint64(size), BodyLen: uint64(size), Attempt: 1}
	ep := n.shards.Moved(storage)
	errs := make([]error, len(bufs))
	var done atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for i, buf := range bufs {
		wg.Go(func() {
			for first := true; errs[i] == nil && (first || time.Since(began) < moveFor); first = false {
				if errs[i] = one(ctx, ep, spec, buf, m.crcs, dir); errs[i] == nil {
					done.Add(int64(size))
				}
			}
		})
	}
	wg.Wait()
	return float64(done.Load()) / (1 << 20) / time.Since(began).Seconds(), errors.Join(errs...)
}

// one moves one shard, as an object's is.
func one(ctx context.Context, ep shard.Endpoint, spec shard.Spec, buf *shard.Buf, crcs []uint32, dir direction) error {
	if dir == get {
		_, err := ep.Read(ctx, shard.ReadRequest{Ref: spec.Ref, Length: spec.Length}, nil, buf.B)
		return err
	}
	w, err := ep.Create(ctx, spec)
	if err != nil {
		return err
	}
	for at := 0; at < len(buf.B) && err == nil; at += appendOf {
		n := min(appendOf, len(buf.B)-at)
		first := at / shard.BlockSize
		err = w.Append(ctx, buf, buf.B[at:at+n], crcs[first:first+shard.Blocks(uint64(n))])
	}
	if err == nil {
		_, err = w.Commit(ctx)
	}
	if err != nil {
		w.Abort(err)
	}
	return err
}
