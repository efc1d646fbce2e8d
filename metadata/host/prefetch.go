package host

import (
	"runtime"
	runtimemetrics "runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
)

const (
	maxHeldBytes = 8 << 20 // read ahead for one batch

	// For rows in memory, each worker needs a core, and enough rehearsals to pay for its iterators.
	maxWarmWorkers      = 16
	rehearsalsPerWorker = 4
	// For rows on the drive, workers mostly wait, which needs no core.
	maxColdWorkers = 32

	// Rows count as cold while more than one read in readsPerWait waits for the drive. The page
	// cache answers faster than minDriveWait, and a flash drive does not.
	minDriveWait = 40 * time.Microsecond
	readsPerWait = 128
	minColdness  = 4 * readsPerWait // so that a read that was merely preempted changes nothing
	maxColdness  = 64 * readsPerWait
)

// prefetcher takes the reads of a batch off the applier's goroutine.
//
// A group's entries are applied in order, so one goroutine would make all their lookups, and wait
// for the drive once for each row that is not cached. Most entries concern different keys, though.
// So before a batch is applied, workers rehearse its entries in parallel on the committed rows.
// They discard the writes, and keep what was read. The applier then finds most answers in heldRows.
//
// A rehearsal only guesses which rows apply will read. It decides nothing: apply reads from the
// batch whatever is not held. Each replica therefore chooses for itself when to prefetch.
type prefetcher struct {
	rehearse func(g ident.Group, index uint64, data []byte) []func(ReadWriter) // nil: no prefetch
	// workers returns how many goroutines may share that many rehearsals; 0 skips them.
	workers  func(rehearsals int, cold bool) int
	coldness int // rises with each read that waits for the drive, and falls with the others
}

func newPrefetcher(cfg *Config) prefetcher {
	return prefetcher{rehearse: cfg.Rehearse, workers: func(rehearsals int, cold bool) int {
		return prefetchWorkers(rehearsals, cold, spareCores)
	}}
}

// prefetchWorkers is the policy of a running host. Rehearsing costs CPU time, so it needs either
// waits that can overlap or idle cores. It leaves half of those to the node's other work.
func prefetchWorkers(rehearsals int, cold bool, spare func() int) int {
	workers := min(rehearsals/rehearsalsPerWorker, maxWarmWorkers)
	if cold {
		workers = min(rehearsals, maxColdWorkers)
	} else if workers > 1 {
		workers = min(workers, spare()/2)
	}
	if workers < 2 {
		return 0 // the applier would only wait for another goroutine to do its work
	}
	return workers
}

// spareCores returns how many of the process's cores have nothing to run at this moment. The
// scheduler's counts include the workers of the node's other hosts, so all hosts share one budget.
// They exclude workers that wait for a drive, so a drive that hangs takes nothing from it.
func spareCores() int {
	cores := runtime.GOMAXPROCS(0)
	if cores <= 2 {
		return 0
	}
	busy := []runtimemetrics.Sample{{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"}}
	runtimemetrics.Read(busy)
	return max(cores-int(busy[0].Value.Uint64()+busy[1].Value.Uint64()), 0)
}

// readCounts counts the lookups and scans that went to Pebble.
type readCounts struct {
	reads int
	waits int // of those, the ones that waited for the drive
}

// count adds a read that spent this much time in reading files.
func (c *readCounts) count(inFiles time.Duration) {
	c.reads++
	if inFiles >= minDriveWait {
		c.waits++
	}
}

func (c *readCounts) add(other readCounts) {
	c.reads += other.reads
	c.waits += other.waits
}

// observe takes note of all reads that were made for one batch.
func (p *prefetcher) observe(c readCounts) {
	p.coldness = min(max(p.coldness+c.waits*readsPerWait-c.reads, 0), maxColdness)
}

// rehearsalJob is one function of Config.Rehearse.
type rehearsalJob struct {
	r   *replica
	run func(ReadWriter)
}

// jobs returns the rehearsals of the commands that are still to be applied.
func (p *prefetcher) jobs(units []unit) (jobs []rehearsalJob) {
	defer func() { _ = recover() }() // apply meets the same entry, and decides what it means
	for _, u := range units {
		r := u.t.r
		for _, e := range u.entries {
			if r.ap.failed != nil || e.GetIndex() <= r.ap.meta.index || e.GetType() != pb.EntryNormal {
				continue
			}
			pe, err := parseEntry(e.Data)
			if err != nil || pe.kind != entryCommand {
				continue
			}
			for _, run := range p.rehearse(r.group, e.GetIndex(), pe.data) {
				jobs = append(jobs, rehearsalJob{r, run})
			}
		}
	}
	return jobs
}

// fetch rehearses the units, if that is worthwhile, and returns the answers for an empty batch.
// Its goroutines have ended when it returns.
func (p *prefetcher) fetch(db *pebble.DB, units []unit) (held heldRows, counts readCounts) {
	if p.rehearse == nil {
		return held, counts
	}
	jobs := p.jobs(units)
	workers := p.workers(len(jobs), p.coldness >= minColdness)
	if workers == 0 {
		return held, counts
	}
	var taken atomic.Int64
	next := func(yield func(rehearsalJob) bool) {
		for {
			i := int(taken.Add(1)) - 1
			if i >= len(jobs) || !yield(jobs[i]) {
				return
			}
		}
	}
	all := make([]answers, workers)
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { all[i] = rehearse(db, next, maxHeldBytes/workers) })
	}
	wg.Wait()
	for _, a := range all {
		counts.add(a.counts)
	}
	return mergeAnswers(all), counts
}
