package host

import (
	"context"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// forsake has one node give up the drives of others; the drive of node n has the number n here.
func (c *cluster) forsake(n ident.Node, lost ...ident.Drive) ([]ident.Group, error) {
	return Forsake([]Config{c.hosts[n].cfg}, lost)
}

func crashable(disks map[ident.Node]*vfs.MemFS) func(ident.Node, *Config) {
	return func(n ident.Node, cfg *Config) {
		disks[n] = vfs.NewCrashableMem()
		cfg.FS = disks[n]
	}
}

// TestOneOfTwoVotersGoesOnAloneWithAllThatWasAcknowledged loses either voter, with power cuts before and after, and lets the
// lost one come back: it changes nothing.
func TestOneOfTwoVotersGoesOnAloneWithAllThatWasAcknowledged(t *testing.T) {
	for _, left := range []ident.Node{1, 2} {
		disks := map[ident.Node]*vfs.MemFS{}
		c := newCluster(t, 2, crashable(disks))
		c.bootstrap(1, 2)
		for i := range uint64(40) {
			c.set(i, i, "x")
		}
		lost := 3 - left
		clone := disks[left].CrashClone(vfs.CrashCloneCfg{})
		c.close(1)
		c.close(2)
		c.hosts[left].cfg.FS = clone
		if done, err := c.forsake(left, ident.Drive(lost)); err != nil || len(done) != 1 || done[0] != c.group {
			t.Fatalf("%v, %v", done, err)
		}
		c.hosts[left].cfg.FS = clone.CrashClone(vfs.CrashCloneCfg{}) // it is synced when the call returns
		if done, err := c.forsake(left, ident.Drive(lost)); err != nil || len(done) != 0 {
			t.Fatalf("a second time: %v, %v", done, err)
		}
		c.open(left)
		c.leader()
		c.settled("x", 39, left)
		c.set(100, 7, "x")
		if m := c.hosts[left].Status()[0].Members; len(m) != 1 || m[0].Replica != replicaOf(left) {
			t.Fatalf("members %+v", m)
		}
		c.open(lost)
		if err := c.hosts[lost].Campaign(c.ctx(), c.group); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(100) {
			c.set(200+i, i, "y")
		}
		if l := c.leader().cfg.Node; l != left {
			t.Fatalf("node %d leads", l)
		}
		if v, _ := c.hosts[lost].get(c.group, "y"); v != 0 {
			t.Fatalf("the lost one follows: y = %d", v)
		}
		c.close(left)
		if l := c.hosts[lost].Leader(c.group); l == lost {
			t.Fatal("the lost one leads")
		}
		closeAll(c)
	}
}

// powerCut copies what is left of a file system before the operation of a certain number: all that was written when the process
// is killed, what was synced when the power is cut.
type powerCut struct {
	fs   *steadyFS
	at   int64
	seen atomic.Int64
	left chan *vfs.MemFS // has room for one
}

func (p *powerCut) String() string { return "power cut" }
func (p *powerCut) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && p.seen.Add(1) == p.at {
		p.fs.ops.Lock()
		defer p.fs.ops.Unlock()
		p.left <- p.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: int(p.at%2) * 100, RNG: rand.New(rand.NewPCG(1, 1))})
	}
	return nil
}

// steadyFS can be cloned while others work on it: MemFS takes its lock for reading twice in these calls, and would hang if a clone
// wanted it in between.
type steadyFS struct {
	*vfs.MemFS
	ops sync.RWMutex // for writing: none of them is under way
}

func (s *steadyFS) Lock(name string) (io.Closer, error) {
	s.ops.RLock()
	defer s.ops.RUnlock()
	return s.MemFS.Lock(name)
}

func (s *steadyFS) Link(from, to string) error {
	s.ops.RLock()
	defer s.ops.RUnlock()
	return s.MemFS.Link(from, to)
}

func (s *steadyFS) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	s.ops.RLock()
	defer s.ops.RUnlock()
	return s.MemFS.ReuseForWrite(from, to, c)
}

// TestForsakingMayBeCutShort ends it before each thing that is written: called again, it does what is left to do.
//
//test:race-soak
func TestForsakingMayBeCutShort(t *testing.T) {
	disks := map[ident.Node]*vfs.MemFS{}
	c := newCluster(t, 2, crashable(disks))
	c.bootstrap(1, 2)
	c.set(1, 5, "x")
	closeAll(c)
	before, done, undone := disks[1], 0, 0
	for at := int64(1); ; at++ {
		cut := &powerCut{fs: &steadyFS{MemFS: before.CrashClone(vfs.CrashCloneCfg{})}, at: at, left: make(chan *vfs.MemFS, 1)}
		c.hosts[1].cfg.FS = errorfs.Wrap(cut.fs, cut)
		if _, err := c.forsake(1, 2); err != nil {
			t.Fatal(err)
		}
		if cut.seen.Load() < at {
			break // it was over before
		}
		c.hosts[1].cfg.FS = <-cut.left
		again, err := c.forsake(1, 2)
		if err != nil {
			t.Fatalf("cut before operation %d: %v", at, err)
		}
		if len(again) == 0 {
			done++
		} else {
			undone++
		}
		if at%16 > 1 { // an election takes its time
			continue
		}
		c.open(1)
		c.leader()
		c.settled("x", 5, 1)
		c.close(1)
	}
	if done == 0 || undone == 0 {
		t.Fatalf("%d cuts came after it, %d before", done, undone)
	}
	t.Logf("%d cuts came after it, %d before", done, undone)
}

// TestThreeVotersAreNotForsaken because the two that are lost may have acknowledged what the third never saw.
func TestThreeVotersAreNotForsaken(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrap(1, 2, 3)
	for n := range ident.Node(2) { // a group that could be saved stays as it is, too
		if err := c.hosts[n+1].Bootstrap(c.ctx(), 4, replicaOf(n+1), []Member{{Replica: replicaOf(1), Node: 1}, {Replica: replicaOf(2), Node: 2}}); err != nil {
			t.Fatal(err)
		}
	}
	c.set(1, 5, "x")
	closeAll(c)
	if _, err := c.forsake(1, 2, 3); !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), "group 3: it has 3 voters, of which 1 are left") {
		t.Fatal(err)
	}
	if done, err := c.forsake(1, 3); err != nil || len(done) != 0 {
		t.Fatalf("one of three: %v, %v", done, err)
	}
	c.open(1)
	if m := c.hosts[1].Status()[1].Members; len(m) != 2 {
		t.Fatalf("members of the other group: %+v", m)
	}
}

// TestForsakingReadsTheMembersOutOfTheLog has drive 1 lost; the replica that is left is on drive 2.
func TestForsakingReadsTheMembersOutOfTheLog(t *testing.T) {
	const lost, self, other = 1<<32 | 1, 2<<32 | 1, 3<<32 | 1
	change := func(typ pb.ConfChangeType, id uint64) *pb.Entry {
		data, err := proto.Marshal(&pb.ConfChange{Type: typ.Enum(), NodeId: new(id), Context: confContext{node: 1}.encode()})
		if err != nil {
			t.Fatal(err)
		}
		return &pb.Entry{Type: pb.EntryConfChange.Enum(), Data: data}
	}
	learner, promote, remove := pb.ConfChangeAddLearnerNode, pb.ConfChangeAddNode, pb.ConfChangeRemoveNode
	applied := func() *pb.Entry { return &pb.Entry{} } // what core.settle writes
	for _, tc := range []struct {
		name    string
		voters  []uint64
		entries []*pb.Entry
		refused string
		left    int // members
	}{
		{"two voters", []uint64{lost, self}, nil, "", 1},
		{"a learner elsewhere stays", []uint64{lost, self}, []*pb.Entry{change(learner, other)}, "", 2},
		{"a third voter that is not known to have been one", []uint64{lost, self}, []*pb.Entry{change(learner, 1<<32|2), change(promote, 1<<32|2)}, "it has 3 voters, of which 1 are left", 0},
		{"a vote that was just given", []uint64{lost}, []*pb.Entry{change(learner, self), change(promote, self)}, "just changed", 0},
		{"a vote that was used", []uint64{lost}, []*pb.Entry{change(learner, self), change(promote, self), applied()}, "", 1},
		{"a third voter that has just left", []uint64{lost, self, other}, []*pb.Entry{applied(), change(remove, other)}, "just changed", 0},
		{"a third voter that left", []uint64{lost, self, other}, []*pb.Entry{change(remove, other), applied()}, "", 1},
		{"no vote", []uint64{lost}, []*pb.Entry{change(learner, self), applied()}, "no vote", 0},
		{"gone from the group", []uint64{lost, self}, []*pb.Entry{change(remove, self), applied()}, "", 0},
	} {
		cfg := Config{Dir: "/drive", FS: vfs.NewMem(), Node: 1, StateMachines: func(ident.Group) StateMachine { return &register{} }, Sender: nopSender{}, HashTicks: -1, TickInterval: 5 * time.Millisecond}
		full := cfg
		full.setDefaults()
		s, err := openStores(&full, storeHooks{})
		if err != nil {
			t.Fatal(err)
		}
		meta := &appliedMeta{entryID: entryID{1, 1}}
		for _, v := range tc.voters {
			meta.members = append(meta.members, Member{Replica: v, Node: 1})
		}
		if err := s.create(3, self, meta); err != nil {
			t.Fatal(err)
		}
		l, err := s.log.load(3, 0)
		if err != nil {
			t.Fatal(err)
		}
		entries := append([]*pb.Entry{{}}, tc.entries...) // the leader's first
		for i, e := range entries {
			e.Term, e.Index = new(uint64(2)), new(uint64(i+2))
		}
		if _, _, err := s.log.write([]*appendTask{{r: &replica{group: 3, log: l}, entries: entries, hs: hardState{term: 2, commit: 1}, writeHS: true, sync: true}}); err != nil {
			t.Fatal(err)
		}
		if err := s.close(); err != nil {
			t.Fatal(err)
		}
		done, err := Forsake([]Config{cfg}, []ident.Drive{1})
		if tc.refused != "" {
			if !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), tc.refused) {
				t.Errorf("%s: %v, expected %q", tc.name, err, tc.refused)
			}
			continue
		}
		if err != nil || len(done) != min(tc.left, 1) {
			t.Errorf("%s: %v, %v", tc.name, done, err)
		}
		if tc.left == 0 {
			continue
		}
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		for _, err = h.ReadIndex(ctx, 3); err != nil && ctx.Err() == nil; _, err = h.ReadIndex(ctx, 3) {
			<-time.After(2 * time.Millisecond)
		}
		cancel()
		if st := h.Status()[0]; err != nil || len(st.Members) != tc.left || votersOf(st.Members)[0] != self {
			t.Errorf("%s: %+v, %v", tc.name, st, err)
		}
		if err := h.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Right after a demotion, the old voters may still have committed entries without the replica that is left.
func TestTheHistoryOfAGroupHasTheVoteOfADemotedReplica(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrap(1, 2, 3)
	c.set(1, 1, "a")
	c.close(3)
	var leader *testHost
	if err := c.ask("a demotion", func(l *testHost) error { leader = l; return l.Demote(c.ctx(), c.group, replicaOf(3)) }); err != nil {
		t.Fatal(err)
	}
	var demotion *pb.Entry
	log, err := leader.stores.log.load(c.group, 0)
	if err == nil {
		err = log.s.scan(c.group, log.trunc.index+1, log.last.index+1, func(e *pb.Entry) (bool, error) {
			if e.GetType() == pb.EntryConfChange {
				demotion = e
			}
			return demotion == nil, nil
		})
	}
	if err != nil || demotion == nil {
		t.Fatalf("no demotion in the log: %v", err)
	}
	log.trunc.index, log.last.index = demotion.GetIndex()-1, demotion.GetIndex()
	c.until("the new members", func() bool { return leader.Status()[0].Members[2].Learner })
	h, err := readHistory(log, appliedMeta{entryID: log.last, members: leader.Status()[0].Members})
	if err != nil || len(h.since) != 2 || len(h.since[0]) != 3 || len(h.since[1]) != 2 {
		t.Fatalf("voters %v: %v", h.since, err)
	}
}
