package host_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"golang.org/x/sys/unix"

	"objstore/internal/test/must"
	"objstore/metadata/host"
)

const (
	benchRounds  = 5
	benchBatches = 10 // of each variant in one round
	driveWait    = 100 * time.Microsecond
)

// applyCost is the cost of some batches.
type applyCost struct {
	serial  time.Duration // the applier's CPU time, plus driveWait for each of its file reads
	cpu     time.Duration // of all threads, while the applier runs
	elapsed time.Duration
}

// applyBench measures the applier, which runs on the benchmark's own thread.
type applyBench struct {
	*bucketLoad
	thread      int
	serialReads atomic.Int64
	table       *tabwriter.Writer
}

func (a *applyBench) clock(id int32) time.Duration {
	var now unix.Timespec
	must.Succeed(a.tb, unix.ClockGettime(id, &now))
	return time.Duration(now.Nano())
}

// slowDrive blocks the calling thread in each read of a table, as a real drive does.
func (a *applyBench) slowDrive(op errorfs.Op) error {
	if op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".sst") {
		return nil
	}
	if unix.Gettid() == a.thread {
		a.serialReads.Add(1)
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0) // the default adds 50 µs
	_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(driveWait))), nil)
	return nil
}

// batch applies one batch and adds its cost to sum. It returns the CPU time of the flushes and
// compactions that follow.
func (a *applyBench) batch(commands [][]byte, sum *applyCost) (background time.Duration) {
	apply := a.rig.Prepare(a.rig.Next(), commands)
	a.serialReads.Store(0)
	began := time.Now()
	process, thread := a.clock(unix.CLOCK_PROCESS_CPUTIME_ID), a.clock(unix.CLOCK_THREAD_CPUTIME_ID)
	results := apply()
	sum.serial += a.clock(unix.CLOCK_THREAD_CPUTIME_ID) - thread + time.Duration(a.serialReads.Load())*driveWait
	ended := a.clock(unix.CLOCK_PROCESS_CPUTIME_ID)
	sum.cpu += ended - process
	sum.elapsed += time.Since(began)
	a.rig.Settle()
	background = a.clock(unix.CLOCK_PROCESS_CPUTIME_ID) - ended
	a.check(results)
	return background
}

// row measures one kind of batch. The variants take turns, batch by batch.
func (a *applyBench) row(name string, next func() [][]byte) {
	spareCores := [...]int{-1, 62, 0} // no prefetch, an idle node of 64 cores, a busy node
	var costs [len(spareCores)][benchRounds]applyCost
	var background time.Duration
	for range benchBatches {
		a.batch(next(), &applyCost{})
	}
	for round := range benchRounds {
		for i := range benchBatches * len(spareCores) {
			variant := (i + round) % len(spareCores)
			a.rig.SetSpareCores(spareCores[variant])
			background += a.batch(next(), &costs[variant][round])
		}
	}
	perKey := func(d time.Duration) float64 { return d.Seconds() * 1e6 / (benchBatches * loadBatch) }
	medians := func(of func(applyCost) time.Duration) (micros [len(spareCores)]float64) {
		for i, rounds := range costs {
			slices.SortFunc(rounds[:], func(a, b applyCost) int { return cmp.Compare(of(a), of(b)) })
			micros[i] = perKey(of(rounds[benchRounds/2]))
		}
		return micros
	}
	serial := medians(func(c applyCost) time.Duration { return c.serial })
	cpu := medians(func(c applyCost) time.Duration { return c.cpu })
	elapsed := medians(func(c applyCost) time.Duration { return c.elapsed })
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	fmt.Fprintf(a.table, "%s\t%5.1f\t%.2f\t%5.1f\t%5.1f\t%.1f\t%d\n", name, serial, serial[1]/serial[0], cpu, elapsed,
		perKey(background)/float64(benchRounds*len(spareCores)), memory.HeapAlloc>>20)
}

func (a *applyBench) unversionedRows(cache string) {
	a.row(cache+" PUT", a.newKeys)
	a.row(cache+" part", a.newParts)
	a.row(cache+" expiry", a.expiry)
	a.row(cache+" overwrite", a.overwrites)
	a.row(cache+" garbage", a.collection)
}

// growHeap touches the memory that the heap grows into between two collections, as a node has after
// its first minutes. Otherwise the first rows would measure page faults.
func growHeap() {
	runtime.GC()
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	runtime.KeepAlive(bytes.Repeat([]byte{1}, int(memory.HeapAlloc/2)))
	runtime.GC()
}

// BenchmarkApply prints what one bucket's commits cost the applier, with and without the prefetch.
// scripts/bench/README.md explains the table.
func BenchmarkApply(b *testing.B) {
	objects, err := strconv.Atoi(cmp.Or(os.Getenv("BENCH_OBJECTS"), "1000000"))
	if err != nil || objects < 150_000 {
		b.Fatal("BENCH_OBJECTS must be a number of at least 150000")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	a := &applyBench{thread: unix.Gettid(), table: tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)}
	fmt.Fprintln(a.table, "µs for each key [without, idle, busy]\tserial\tidle/without\tCPU\telapsed\tcompaction CPU\theap MiB")

	cfg := host.Config{Dir: b.TempDir(), Limits: host.Limits{BlockCache: 2 << 30, StateMemTable: 32 << 20}}
	a.bucketLoad = newBucketLoad(b, openRig(b, cfg), objects)
	a.rig.Settle()
	a.rig.Hash() // fills the cache
	growHeap()
	a.unversionedRows("warm")
	a.rig.Close()

	cfg.FS = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(a.slowDrive))
	cfg.Limits = host.Limits{BlockCache: 16 << 20, LogMemTable: 256 << 10} // blocks would take the room of the unused log
	a.rig = openRig(b, cfg)
	defer a.rig.Close()
	runtime.GC()
	a.unversionedRows("cold")
	a.enableVersioning()
	a.row("cold versioned PUT", a.newKeys)
	a.row("cold versioned overwrite", a.newVersions)
	a.row("cold versioned expiry", a.expiry)
	must.Succeed(b, a.table.Flush())
}
