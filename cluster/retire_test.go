package cluster

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

func retireCommand(g ident.Group, id uint64) Command {
	return Command{Op: OpRetireReplicas, Drive: &Drive{ID: host.ReplicaDrive(id), Incarnation: host.ReplicaIncarnation(id)},
		Retire: []RetiredReplica{{Group: g, ID: id}}}
}

// simulation is a formed cluster at the newest level with its controller. Each reading of the clock takes 100 ms.
type simulation struct {
	*driver
	raft       *fakeRaft
	controller *Controller
	seed       uint64
}

func simulate(t *testing.T, seed uint64, nodes, drives int) *simulation {
	t.Helper()
	d := clusterOf(t, nodes, drives)
	d.ok(raiseTo(format.Newest))
	d.ok(Command{Op: OpForm, PGCount: 64, GroupCount: 6})
	s := &simulation{driver: d, raft: newFakeRaft(seed, d.s), seed: seed}
	s.controller = controllerOf(t, d, s.raft, nil)
	now := time.Unix(0, 0)
	s.controller.cfg.Now = func() time.Time {
		now = now.Add(100 * time.Millisecond)
		return now
	}
	s.settle("formation")
	return s
}

// settle makes passes until every group has its voters.
func (s *simulation) settle(after string) {
	s.t.Helper()
	for range 1000 {
		pass(s.t, s.controller, s.raft, 1)
		if checkMembership(s.s.View(), s.raft) == nil {
			return
		}
	}
	s.t.Fatalf("CLUSTER_SEED=%d: after %s: %v", s.seed, after, checkMembership(s.s.View(), s.raft))
}

// loseStore retires every recorded replica on a drive.
func (s *simulation) loseStore(drive ident.Drive) {
	v := s.s.View()
	cmd := Command{Op: OpRetireReplicas, Drive: &Drive{ID: drive, Incarnation: v.Drives[drive].Incarnation}}
	for _, g := range sortedKeys(v.Groups) {
		for _, r := range v.Groups[g].Replicas {
			if r.Drive == drive {
				cmd.Retire = append(cmd.Retire, RetiredReplica{Group: g, ID: r.ID})
			}
		}
	}
	s.ok(cmd)
}

func layout(v *View) map[ident.Group][]ident.Drive {
	drives := map[ident.Group][]ident.Drive{}
	for id, g := range v.Groups {
		for _, r := range g.Replicas {
			drives[id] = append(drives[id], r.Drive)
		}
		slices.Sort(drives[id])
	}
	return drives
}

func TestRetiringMarksTheReplicaAndRaisesTheGenerationOnce(t *testing.T) {
	d := formed(t, 4, 1)
	healthy := d.s.View().Groups[1].Replicas
	r := healthy[1]
	if d.apply(retireCommand(1, r.ID)).Code == 0 {
		t.Fatal("accepted at level 1")
	}
	d.ok(raiseTo(2))
	expect := func(when string, retired bool, generation uint16) {
		t.Helper()
		v := d.s.View()
		if got := v.Groups[1].Replicas[1]; got.Retired != retired || v.Fit(got) == retired || v.Drives[r.Drive].Generation != generation {
			t.Fatalf("%s: %+v at generation %d", when, got, v.Drives[r.Drive].Generation)
		}
	}
	d.ok(retireCommand(99, r.ID))
	d.ok(retireCommand(1, host.ReplicaIDAt(r.Drive, 1, 7)))
	other := retireCommand(1, r.ID)
	other.Drive.ID = healthy[0].Drive
	d.ok(other)
	expect("after unknown replicas", false, 0)
	if err := d.apply(retireCommand(1, host.ReplicaID(r.Drive, 2))).Err(); !oerr.Is(err, oerr.WrongIncarnation) {
		t.Fatalf("another incarnation: %v", err)
	}
	d.ok(retireCommand(1, r.ID))
	d.ok(retireCommand(1, r.ID))
	expect("after retiring twice", true, 1)
	d.ok(Command{Op: OpSetReplicas, Group: 1, Replicas: healthy})
	expect("after a stale record", true, 1)
	if healthy[1].Retired {
		t.Error("a published view was changed")
	}
	future := Replica{ID: host.ReplicaIDAt(r.Drive, 1, 2), Node: r.Node, Drive: r.Drive}
	if d.apply(Command{Op: OpSetReplicas, Group: 1, Replicas: []Replica{future}}).Code == 0 {
		t.Error("a generation that was never handed out was recorded")
	}
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: r.Drive, Incarnation: 2, UUID: testID(9)}})
	expect("on a new incarnation", true, 0)
	d.ok(Command{Op: OpSetReplicas, Group: 1, Replicas: append(healthy[:1:1], future)}) // of the earlier incarnation now
}

func TestADriveWithoutUnusedGenerationsTakesNoReplicas(t *testing.T) {
	s := simulate(t, 1, 4, 2)
	last := *s.s.View().Drives[3]
	last.Generation = math.MaxUint16
	s.s.putDrive(&last)
	s.loseStore(3)
	s.settle("the last generation")
	for g, drives := range layout(s.s.View()) {
		if slices.Contains(drives, 3) {
			t.Errorf("group %d is on drives %v", g, drives)
		}
	}
}

func TestRetiredReplicasReturnToTheirDrive(t *testing.T) {
	for _, size := range [][2]int{{1, 3}, {3, 1}, {4, 2}, {6, 2}} {
		s := simulate(t, 1, size[0], size[1])
		s.setRebalance(RebalancePaused) // or replicas would move to the new drive
		s.ok(Command{Op: OpAddDrive, Drive: &Drive{Node: 1, UUID: testID(9), Path: "/least-loaded"}})
		before := fmt.Sprint(layout(s.s.View()))
		for _, drive := range sortedKeys(s.s.View().Drives) {
			s.loseStore(drive)
			s.settle(fmt.Sprint("the loss of drive ", drive))
		}
		for _, r := range s.s.View().Groups[1].Replicas { // its drive keeps other replicas, so it is not the least loaded
			s.ok(retireCommand(1, r.ID))
			s.settle("the loss of one replica")
		}
		if after := fmt.Sprint(layout(s.s.View())); after != before {
			t.Errorf("%v: the layout was %s and is %s", size, before, after)
		}
	}
}

func TestTheLastVoterIsNeverRemoved(t *testing.T) {
	s := simulate(t, 1, 1, 1)
	s.loseStore(1)
	pass(t, s.controller, s.raft, 10)
	for g, members := range s.raft.groups {
		if len(members) != 1 || members[0].Replica != host.ReplicaID(1, 1) {
			t.Errorf("group %d has %+v", g, members)
		}
	}
}

// The fake fails the test if an ID is added to a group that it has left.
//
//test:norace
func TestReplicaIDsStayUniqueThroughRetirementsAndFences(t *testing.T) {
	base := seedOf(t)
	for seed := base; seed != base+20; seed++ {
		r := rand.New(rand.NewPCG(seed, 13))
		s := simulate(t, seed, 3+r.IntN(4), 2)
		s.raft.faults = true
		for n := range 12 {
			v := s.s.View()
			d := v.Drives[ident.Drive(1+r.IntN(len(v.Drives)))]
			switch r.IntN(4) {
			case 0:
				g := v.Groups[ident.Group(r.IntN(len(v.Groups)))]
				s.ok(retireCommand(g.ID, g.Replicas[r.IntN(len(g.Replicas))].ID))
			case 1:
				s.loseStore(d.ID)
				pass(t, s.controller, s.raft, r.IntN(8))
				s.loseStore(d.ID) // again, while replacements are being added
			case 2:
				s.ok(Command{Op: OpDriveState, Drive: &Drive{ID: d.ID, Incarnation: d.Incarnation, State: DriveFenced}})
				s.settle("a fence")
				s.ok(Command{Op: OpDriveState, Drive: &Drive{ID: d.ID, Incarnation: d.Incarnation, State: DriveActive}})
			case 3:
				s.ok(Command{Op: OpDriveState, Drive: &Drive{ID: d.ID, Incarnation: d.Incarnation + 1, UUID: testID(7000 + n)}})
			}
			if r.IntN(3) == 0 {
				s.controller.forget() // a new leader of group 0
			}
			s.settle(fmt.Sprint("fault ", n))
		}
	}
}

func TestADriveFencedAtLevelOneTakesReplicasAfterFinalizing(t *testing.T) {
	d := formed(t, 4, 1)
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: 2, Incarnation: 1, State: DriveFenced}})
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: 2, Incarnation: 1, State: DriveActive}})
	if !d.s.View().Drives[2].NoMeta {
		t.Fatal("the fence did not bar replicas")
	}
	d.ok(raiseTo(format.Serving))
	s := &simulation{driver: d, raft: newFakeRaft(1, d.s)}
	s.controller = controllerOf(t, d, s.raft, nil)
	s.settle("finalizing")
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: 3, Incarnation: 1, State: DriveFenced}})
	s.settle("the second fence") // every group needs drive 2
}

func TestALearnerThatWasLostBeforeItWasRecordedGetsAFreshID(t *testing.T) {
	s := simulate(t, 1, 3, 1)
	s.raft.lost = map[uint64]bool{host.ReplicaIDAt(2, 1, 1): true}
	s.loseStore(2)
	s.settle("the loss")
	if got := s.s.View().Drives[2].Generation; got != 2 {
		t.Errorf("drive 2 is at generation %d, expected 2", got)
	}
}

func TestALearnerIsRecordedAfterItsGenerationHasPassed(t *testing.T) {
	s := simulate(t, 1, 3, 1)
	learner := host.ReplicaIDAt(2, 1, 1)
	s.ok(retireCommand(1, host.ReplicaID(2, 1)))
	for !slices.ContainsFunc(s.raft.groups[1], func(m host.Member) bool { return m.Replica == learner }) {
		pass(t, s.controller, s.raft, 1)
	}
	s.ok(retireCommand(2, host.ReplicaID(2, 1)))
	s.settle("the second loss")
	if g := s.s.View().Groups[1]; indexOf(g.Replicas, learner) < 0 {
		t.Errorf("group 1 has %+v", g.Replicas)
	}
}

// Node 2 has drives 3 and 4. Its empty replica of group 0 has generation 0, which it may have used before.
func TestABlindNodeGetsAReplicaWithAnUnusedID(t *testing.T) {
	for name, drive := range map[string]ident.Drive{"same drive": 3, "other drive": 4} {
		s := simulate(t, 1, 4, 2)
		s.loseStore(3)
		s.loseStore(4)
		s.settle("the losses")
		s.raft.gone[0][host.ReplicaID(drive, 1)] = true
		s.raft.empty = map[ident.Node]uint64{2: host.ReplicaID(drive, 1)}
		pass(t, s.controller, s.raft, 100)
		if st, _ := s.raft.Held(t.Context(), 2, 0); st.Applied != fakeCommit || host.ReplicaDrive(st.Replica) != drive {
			t.Errorf("%s: node 2 holds %#x; group 0 has %+v", name, st.Replica, s.raft.groups[0])
		}
	}
}

func TestGroupZeroDoesNotWaitForAMissingDrive(t *testing.T) {
	s := simulate(t, 1, 4, 2)
	s.raft.missing, s.raft.empty = 3, map[ident.Node]uint64{2: host.ReplicaID(4, 1)}
	s.ok(retireCommand(0, host.ReplicaID(3, 1)))
	s.settle("node 2 was started without drive 3")
}

func TestARetiredVoterLeavesOnlyIfItsGroupWorksWithoutIt(t *testing.T) {
	for name, tc := range map[string]struct {
		voters          uint64
		retired, silent []uint64
		want            uint64 // 0: none
	}{
		"the others are up":                  {voters: 3, retired: []uint64{1}, silent: []uint64{1}, want: 1},
		"it is running, and another is down": {voters: 3, retired: []uint64{1}, silent: []uint64{3}},
		"the silent one of two goes first":   {voters: 3, retired: []uint64{1, 2}, silent: []uint64{2}, want: 2},
		"one of two voters":                  {voters: 2, retired: []uint64{1}, want: 1},
		"every voter is retired":             {voters: 2, retired: []uint64{1, 2}},
		"the only sound voter is down":       {voters: 5, retired: []uint64{1, 2, 3, 4}, silent: []uint64{5}},
		"five voters, and another is down":   {voters: 5, retired: []uint64{1}, silent: []uint64{5}, want: 1},
		"five voters, and two more are down": {voters: 5, retired: []uint64{1}, silent: []uint64{4, 5}},
	} {
		st := host.GroupStatus{Silent: tc.silent, Progress: map[uint64]uint64{}}
		var actual []Replica
		for id := uint64(1); id <= tc.voters; id++ {
			actual, st.Progress[id] = append(actual, Replica{ID: id, Retired: slices.Contains(tc.retired, id)}), 0
		}
		if got, _ := removableRetired(actual, st); got.ID != tc.want {
			t.Errorf("%s: removes %d, want %d", name, got.ID, tc.want)
		}
	}
}

// A node keeps a second replica of group 0 when the drive with its first one returns.
func TestANodeNeverGetsTwoVotesInGroupZero(t *testing.T) {
	v := simulate(t, 1, 4, 2).s.View()
	st := host.GroupStatus{Progress: map[uint64]uint64{}}
	var actual []Replica
	for drive, learner := range map[ident.Drive]bool{1: false, 2: true, 3: false, 7: true} {
		r := replicaOn(v.Drives[drive])
		r.Learner, st.Progress[r.ID] = learner, 0
		actual = append(actual, r)
	}
	if got := planGroup0(v, actual, st, func(*Drive) (int, bool) { return 0, true }); got.kind != stepPromote || got.replica.Drive != 7 {
		t.Errorf("got %s of drive %d, want the promotion of node 4's replica", got.kind, got.replica.Drive)
	}
}

// In a quiet group, a learner that is down still has every entry. Its vote would count towards the quorum but never be cast.
func TestASilentLearnerIsNotPromoted(t *testing.T) {
	v := simulate(t, 1, 5, 1).s.View()
	may := func(*Drive) (int, bool) { return 0, true }
	for _, tc := range []struct {
		silent []ident.Drive
		want   ident.Drive // 0: none
	}{{[]ident.Drive{4}, 5}, {[]ident.Drive{5}, 4}, {[]ident.Drive{4, 5}, 0}} {
		st := host.GroupStatus{Progress: map[uint64]uint64{}}
		var actual []Replica
		for _, drive := range []ident.Drive{1, 2, 4, 5} {
			r := replicaOn(v.Drives[drive])
			r.Learner, st.Progress[r.ID] = drive >= 4, 0
			actual = append(actual, r)
			if slices.Contains(tc.silent, drive) {
				st.Silent = append(st.Silent, r.ID)
			}
		}
		formed := newMetaLayout(v).plan(&Group{ID: 1, Replicas: actual}, st, may, func(Replica) bool { return false })
		for name, s := range map[string]step{"planGroup0": planGroup0(v, actual, st, may), "groupPlan": formed.next()} {
			var got ident.Drive
			if s.kind == stepPromote {
				got = s.replica.Drive
			}
			if got != tc.want {
				t.Errorf("%s with %v silent promotes drive %d, want %d", name, tc.silent, got, tc.want)
			}
		}
	}
}
