package host

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
)

// ApplyRig is the real applier and stores of one replica, without Raft. It is for tests outside
// this package, which may import the real state machine.
type ApplyRig struct {
	tb      testing.TB
	cfg     Config
	stores  *stores
	applier *applier
	replica *replica
	results [][]byte
}

// rigMachine collects the results of a rig's state machine.
type rigMachine struct {
	StateMachine
	rig *ApplyRig
}

func (m rigMachine) Apply(rw ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	result, err := m.StateMachine.Apply(rw, g, index, data)
	m.rig.results = append(m.rig.results, result)
	return result, err
}

// NewApplyRig opens the stores of cfg. It does not prefetch until SetSpareCores or AlwaysPrefetch.
func NewApplyRig(tb testing.TB, cfg Config, g ident.Group) *ApplyRig {
	cfg.setDefaults()
	s, err := openStores(&cfg, storeHooks{})
	must.Succeed(tb, err)
	x := &ApplyRig{tb: tb, cfg: cfg, stores: s, applier: &applier{state: s.state, metrics: new(metrics)}}
	x.replica = &replica{group: g, sm: rigMachine{cfg.StateMachines(g), x}}
	x.replica.ap.meta, err = s.state.meta(g)
	must.Succeed(tb, err)
	return x
}

// Close flushes and closes the stores.
func (x *ApplyRig) Close() { must.Succeed(x.tb, x.stores.close()) }

// fixedPrefetcher rehearses every batch, with that many workers.
func fixedPrefetcher(rehearse func(ident.Group, uint64, []byte) []func(ReadWriter), workers int) prefetcher {
	return prefetcher{rehearse: rehearse, workers: func(int, bool) int { return workers }}
}

// AlwaysPrefetch makes that many workers rehearse every batch.
func (x *ApplyRig) AlwaysPrefetch(workers int) {
	x.applier.prefetch = fixedPrefetcher(x.cfg.Rehearse, workers)
}

// SetSpareCores applies the policy of a host that finds that many spare cores. If cores is
// negative, there is no prefetch. The rig goes on observing whether the rows are cold.
func (x *ApplyRig) SetSpareCores(cores int) {
	p := &x.applier.prefetch
	p.rehearse = x.cfg.Rehearse
	if cores < 0 {
		p.rehearse = nil
	}
	p.workers = func(rehearsals int, cold bool) int {
		return prefetchWorkers(rehearsals, cold, func() int { return cores })
	}
}

// Next returns the index of the next entry.
func (x *ApplyRig) Next() uint64 { return x.replica.ap.meta.index + 1 }

// Prepare returns a function that applies commands from an index on, and returns their results.
func (x *ApplyRig) Prepare(first uint64, commands [][]byte) func() [][]byte {
	task := &applyTask{r: x.replica}
	for i, c := range commands {
		task.entries = append(task.entries, &pb.Entry{Index: new(first + uint64(i)), Data: appendEntryData(nil, entryCommand, 0, c)})
	}
	return func() [][]byte {
		x.results = make([][]byte, 0, len(commands))
		x.replica.ap.meta.index = first - 1
		must.Succeed(x.tb, errors.Join(x.applier.run([]*applyTask{task}), task.err))
		return x.results
	}
}

// Hash reads all rows, and returns their hash in the form that the released logs have.
func (x *ApplyRig) Hash() string { return hashOfRows(x.tb, x.stores.state, x.replica.group) }

func hashOfRows(tb testing.TB, s *stateStore, g ident.Group) string {
	r := newReader(s.db, g)
	rows, err := r.Iter(nil, nil)
	must.Succeed(tb, err)
	hash := sha256.New()
	for rows.Next() {
		fmt.Fprintf(hash, "%d:%s%d:%s", len(rows.Key()), rows.Key(), len(rows.Value()), rows.Value())
	}
	must.Succeed(tb, rows.Close())
	return fmt.Sprintf("%.8x", hash.Sum(nil))
}

// Settle waits until the state store neither flushes nor compacts.
func (x *ApplyRig) Settle() {
	testwait.Until(x.tb, "the end of all flushes and compactions", func() bool {
		m := x.stores.state.db.Metrics()
		return m.Flush.NumInProgress == 0 && m.Compact.NumInProgress == 0
	})
}

// PebbleReads applies one batch as Prepare does, but discards it. It returns how many reads of the
// applier itself went to Pebble.
func (x *ApplyRig) PebbleReads(commands [][]byte) int {
	var units []unit
	for i, c := range commands {
		task := commandTask(x.replica, x.Next()+uint64(i), c)
		units = append(units, unit{task, task.entries})
	}
	b := &applyBatch{b: x.stores.state.newBatch()}
	b.held, _ = x.applier.prefetch.fetch(x.stores.state.db, units)
	_, err := b.add(units)
	must.Succeed(x.tb, errors.Join(err, x.replica.ap.failed, b.b.Close()))
	return b.counts.reads
}

// prefetcher returns that of a simulated node. Only some nodes prefetch, so that the comparison of
// replicas also compares both ways. One worker runs while the applier waits, which is deterministic.
func (w *world) prefetcher(n ident.Node) prefetcher {
	if (uint64(n)+w.seed)%2 == 0 {
		return prefetcher{}
	}
	if load, ok := w.load.(interface {
		Rehearse(ident.Group, uint64, []byte) []func(ReadWriter)
	}); ok {
		return fixedPrefetcher(load.Rehearse, 1)
	}
	return fixedPrefetcher(func(g ident.Group, index uint64, data []byte) []func(ReadWriter) {
		return []func(ReadWriter){func(rw ReadWriter) { _, _ = (&register{}).Apply(rw, g, index, data) }}
	}, 1)
}

// CheckPass applies range checks from a key to the last row, and returns each one's end and hash.
// The checks take no index of the log.
func (x *ApplyRig) CheckPass(codeOnly bool, rangeBytes uint64, from []byte) (ranges []string) {
	kind := byte(entryRangeCheck)
	if codeOnly {
		kind = entryCodeCheck
	}
	x.applier.hash = func(j *hashJob) {
		res, err := j.run(nil)
		must.Succeed(x.tb, err)
		from, ranges = res.next, append(ranges, fmt.Sprintf("%x %x", res.next, res.hash))
	}
	for from != nil {
		before := len(ranges)
		task := &applyTask{r: x.replica, entries: []*pb.Entry{{Index: new(x.Next()), Data: rangeCheckData(kind, 0, rangeBytes, from)}}}
		must.Succeed(x.tb, errors.Join(x.applier.run([]*applyTask{task}), task.err))
		if len(ranges) == before {
			x.tb.Fatal("the check started no job")
		}
		x.replica.ap.meta.index--
	}
	return ranges
}
