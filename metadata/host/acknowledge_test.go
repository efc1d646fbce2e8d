package host

import (
	"context"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// bareStores are a drive's stores without a host, so nothing is written in the background.
type bareStores struct {
	*stores
	t *testing.T
}

func openBareStores(t *testing.T, fs vfs.FS) bareStores {
	cfg := Config{Dir: "/drive", FS: fs, Node: 1}
	cfg.setDefaults()
	s, err := openStores(&cfg, storeHooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.close() }) // some tests make the stores fail
	return bareStores{s, t}
}

func (s bareStores) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// apply applies one command, and reports whether its proposer got an answer.
func (s bareStores) apply(r *replica, index uint64) (answered bool, _ error) {
	const nonce = 7
	w := newWaiter()
	r.shared.mu.waiters = map[uint64]*waiter{nonce: w}
	data := appendEntryData(nil, entryCommand, nonce, command(opSet, index, 0, index, "key"))
	task := &applyTask{r: r, entries: []*pb.Entry{{Index: &index, Data: data}}}
	err := (&applier{state: s.state, metrics: &metrics{}}).run([]*applyTask{task})
	return len(w.ch) > 0, errors.Join(err, task.err)
}

// failsLate is a state machine that fails after it has written its rows.
type failsLate struct{ register }

func (m *failsLate) Apply(rw ReadWriter, g ident.Group, index uint64, data []byte) ([]byte, error) {
	_, err := m.register.Apply(rw, g, index, data)
	return nil, errors.Join(err, errors.New("injected"))
}

func TestAnEntryIsAnsweredOnlyIfItIsTheNextAndTheStoreTookIt(t *testing.T) {
	s := openBareStores(t, vfs.NewMem())
	if answered, err := s.apply(&replica{group: 1, sm: &register{}}, 2); answered || err == nil {
		t.Errorf("after a gap: answered %t, %v", answered, err)
	}
	r := &replica{group: 2, sm: &register{}}
	for _, want := range []bool{true, false} {
		if answered, err := s.apply(r, 1); answered != want || err != nil {
			t.Errorf("answered %t, %v, expected an answer only the first time", answered, err)
		}
	}
	batch := &applyBatch{b: s.state.newBatch(), parts: []applyPart{{t: &applyTask{r: r}}}}
	s.fs.fail(errors.New("injected"))
	if batch.commit(s.state) == nil {
		t.Error("a failed store took a batch")
	}
	s.must(batch.b.Close())
}

func TestAnEntryThatFailsLeavesNoRows(t *testing.T) {
	s := openBareStores(t, vfs.NewMem())
	if answered, err := s.apply(&replica{group: 1, sm: &failsLate{}}, 1); answered || err == nil {
		t.Errorf("answered %t, %v", answered, err)
	}
	rows, err := s.state.db.NewIter(nil)
	s.must(err)
	if rows.First() {
		t.Errorf("found the row %q", rows.Key())
	}
	s.must(rows.Close())
}

// The log is cut up to the durable index, and the state store has no log of its own.
func TestAnAppliedEntryIsDurableOnlyAfterAFlush(t *testing.T) {
	s := openBareStores(t, vfs.NewMem())
	_, err := s.apply(&replica{group: 1, sm: &register{}}, 1)
	s.must(err)
	for want := range uint64(2) {
		if durable, err := s.state.durable([]ident.Group{1}); err != nil || durable[1] != want {
			t.Errorf("durable up to %d, %v, expected %d", durable[1], err, want)
		}
		s.must(s.state.flush())
	}
}

func TestCreatingAndDestroyingAReplicaSurviveAPowerCut(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := openBareStores(t, disk)
	afterPowerCut := func(want identity) {
		t.Helper()
		groups, err := openBareStores(t, disk.CrashClone(vfs.CrashCloneCfg{})).groups()
		if err != nil || groups[1] != want {
			t.Errorf("found %+v, %v, expected %+v", groups[1], err, want)
		}
	}
	s.must(s.create(1, 9, nil))
	afterPowerCut(identity{replica: 9})
	s.must(s.destroy(1, 9))
	afterPowerCut(identity{replica: 9, destroyed: true})
}

func TestASnapshotRemovesTheEntriesAfterItsIndexToo(t *testing.T) {
	s := openBareStores(t, vfs.NewMem())
	old := &appendTask{r: &replica{group: 1, log: &groupLog{}}}
	for i := range uint64(3) {
		old.entries = append(old.entries, &pb.Entry{Index: new(i + 1), Term: new(uint64(1))})
	}
	snapshot := entryID{2, 2}
	_, _, err := s.log.write([]*appendTask{old, {r: old.r, reset: &snapshot}})
	s.must(err)
	log, err := s.log.load(1, snapshot.index)
	s.must(err)
	if log.last != snapshot {
		t.Errorf("the log ends at %v, expected %v", log.last, snapshot)
	}
}

// The snapshot's reset of the log would otherwise remove entries that were acknowledged before it.
func TestEntriesAreWrittenOnlyAfterTheSnapshotBeforeThem(t *testing.T) {
	c := &core{}
	r := &replica{nodes: map[uint64]ident.Node{}, held: []*appendTask{{reset: &entryID{2, 2}}}}
	c.wantAppend(r, &pb.Message{Entries: []*pb.Entry{{Index: new(uint64(3))}}}, true)
	if len(c.out.appends) != 0 {
		t.Fatal("the entry is written before the snapshot is installed")
	}
	c.installed(r, &stagedSnapshot{})
	if got := c.out.appends; len(got) != 2 || got[0].reset == nil || len(got[1].entries) != 1 {
		t.Errorf("%d writes, expected the reset and then the entry", len(got))
	}
}

// A failed host also shuts down, but that alone would race with the acknowledgement.
func TestALogWriteWhoseSyncFailsIsNotReportedAsDone(t *testing.T) {
	syncs := &failingSyncs{}
	_, h := openLog(t, Config{Dir: "/drive", FS: errorfs.Wrap(vfs.NewMem(), syncs), Node: 1,
		Sender: nopSender{}, Fatal: func(error) {},
		StateMachines: func(ident.Group) StateMachine { return &register{} }})
	syncs.armed.Store(true)
	h.writeCh <- []*appendTask{{r: &replica{group: 1, log: &groupLog{}}, writeHS: true, sync: true}}
	<-h.stores.fs.failed
	_ = h.Close() // the injected failure
	<-h.done
	if n := h.metrics.logBatches.Load(); n != 0 {
		t.Errorf("%d batches count as written", n)
	}
}

func TestACommittedProposalWithoutAResultIsUnknown(t *testing.T) {
	for name, interrupt := range map[string]func(giveUp func()) error{
		"the replica stops": func(func()) error { return errors.New("injected") },
		"the caller gives up": func(giveUp func()) error {
			giveUp()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			giveUp := func() {
				cancel()
				<-t.Context().Done()
			}
			c := newCluster(t, 1, func(_ ident.Node, cfg *Config) {
				cfg.StateMachines = func(ident.Group) StateMachine {
					return &register{fail: func(ident.Group, uint64) error { return interrupt(giveUp) }}
				}
			})
			c.bootstrap(1)
			_, err := c.leader().Propose(ctx, c.group, command(opSet, 1, 0, 1, "key"))
			if !oerr.Is(err, oerr.OutcomeUnknown) {
				t.Errorf("got %v, expected outcome unknown", err)
			}
		})
	}
}

func TestOnlyTheNamedReplicaIsDestroyed(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	h := c.hosts[1]
	for _, id := range []uint64{replicaOf(1) + 1, replicaOf(1)} {
		err := h.DestroyReplica(c.ctx(), c.group, id)
		gone := h.replica(c.group) == nil
		if want := id == replicaOf(1); gone != want || (err == nil) != want {
			t.Errorf("replica %#x: %v, destroyed: %t", id, err, gone)
		}
	}
}
