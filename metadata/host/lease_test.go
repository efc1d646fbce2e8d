package host

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
)

// In these scripts, time passes only with ticks and with pass. The world fails a test by itself if
// a node is elected while another holds a lease.

// leasedWorld returns a group whose first node leads and holds a lease.
func leasedWorld(t *testing.T, voters int) *world {
	t.Helper()
	w := scripted(t, voters, "")
	t.Cleanup(func() {
		if w.err != nil {
			t.Error(w.err)
		}
	})
	w.expectLeaseAfterRound(t, w.nodes[0], true)
	return w
}

// pass lets a share of the tick interval go by.
func (w *world) pass(percent int) { w.elapsed += percentOf(w.promiseInterval(), percent) }

func (w *world) expectLease(t *testing.T, x *simNode, want bool) {
	t.Helper()
	if got := x.holdsLease(simGroup); got != want {
		t.Fatalf("node %d holds a lease: %t, expected %t%s", x.id, got, want, w.describe())
	}
}

func (w *world) expectLeaseAfterRound(t *testing.T, x *simNode, want bool) {
	t.Helper()
	before := w.stats.Reads
	w.read(x, simGroup)
	w.quiet()
	if w.stats.Reads == before {
		t.Fatalf("node %d has not answered a read%s", x.id, w.describe())
	}
	w.expectLease(t, x, want)
}

func (w *world) expectLeader(t *testing.T, x *simNode) {
	t.Helper()
	if w.leader(simGroup) != x {
		t.Fatalf("node %d does not lead%s", x.id, w.describe())
	}
}

// campaignNow lets the nodes campaign one after the other, while no time passes.
func (w *world) campaignNow(nodes ...*simNode) {
	for _, x := range nodes {
		x.core.campaign(simGroup, newWaiter())
		w.quiet()
	}
}

// takeMessages removes the messages of one type from the network, for a later delivery.
func (w *world) takeMessages(t *testing.T, typ pb.MessageType) (taken []simMsg) {
	t.Helper()
	w.net = slices.DeleteFunc(w.net, func(m simMsg) bool {
		batch, err := decodeBatch(m.batch)
		if err != nil || batch.records[0].msg.GetType() != typ {
			return false
		}
		taken = append(taken, m)
		return true
	})
	if len(taken) == 0 {
		t.Fatalf("no %s is under way", typ)
	}
	return taken
}

// beginRound starts a read, and returns the voters' answers without delivering them.
func (w *world) beginRound(t *testing.T, leader *simNode) []simMsg {
	t.Helper()
	w.read(leader, simGroup)
	for _, x := range w.nodes {
		if x != leader {
			w.deliverOnly(leader, x)
		}
	}
	return w.takeMessages(t, pb.MsgHeartbeatResp)
}

// forgetLeader has the effect that a late message of a higher term has on raft's own refusal to vote.
func (x *simNode) forgetLeader() {
	x.w.must("forget the leader", x.replica(simGroup).rn.ForgetLeader())
}

// splitLease returns a group of three whose leader holds a lease by one voter's answer. The other
// voter has promised nothing.
func splitLease(t *testing.T) (w *world, leader, promiser, other *simNode) {
	t.Helper()
	w = leasedWorld(t, 3)
	leader = w.nodes[0]
	promiser = w.nodes[1]
	other = w.nodes[2]
	w.settle(2)
	w.cut[[2]ident.Node{leader.id, other.id}] = true
	w.cut[[2]ident.Node{other.id, leader.id}] = true
	w.expectLeaseAfterRound(t, leader, true)
	return w, leader, promiser, other
}

func TestALeaseIsCountedFromTheStartOfItsRound(t *testing.T) {
	w := leasedWorld(t, 3)
	leader := w.nodes[0]
	w.pass(40)
	w.expectLease(t, leader, true)
	answers := w.beginRound(t, leader)
	w.pass(60)
	w.expectLease(t, leader, false)
	w.net = append(w.net, answers...)
	w.quiet()
	w.expectLease(t, leader, false)
	w.expectLeaseAfterRound(t, leader, true)
}

func TestAMinorityGivesNoLease(t *testing.T) {
	w := leasedWorld(t, 5)
	w.settle(1)
	w.cutOff(w.nodes[2:]...)
	w.read(w.nodes[0], simGroup)
	w.quiet()
	w.expectLease(t, w.nodes[0], false)
}

func TestAVoterElectsNobodyUntilItsPromiseEnds(t *testing.T) {
	w, leader, promiser, other := splitLease(t)
	w.cutOff(leader)
	promiser.forgetLeader()
	w.campaignNow(other, promiser)
	w.expectLeader(t, leader)
	w.pass(120)
	w.campaignNow(other)
	w.expectLeader(t, other)
}

// Raft also campaigns by itself, after a number of ticks that a stalled process may get in a burst.
func TestAVoterSeeksNoVotesDuringItsPromise(t *testing.T) {
	w, leader, promiser, other := splitLease(t)
	w.cutOff(leader)
	other.forgetLeader()
	for range 3 * promiser.core.cfg.ElectionTicks {
		promiser.core.tick(w.nowMS(promiser))
		w.quiet()
	}
	w.expectLeader(t, leader)
}

func TestAPromiseOutlastsALeaseOnASlowerClock(t *testing.T) {
	w, leader, promiser, other := splitLease(t)
	fast := promiser.leaseClock()
	promiser.core.cfg.leaseClock = func() time.Duration { return fast + (promiser.leaseClock()-fast)*3/2 }
	w.cutOff(leader)
	promiser.forgetLeader()
	for range 120 {
		w.campaignNow(other)
		w.pass(1)
	}
	w.expectLeader(t, other)
}

// An upgrade restarts a virtual machine's voter with the lease off.
func TestARestartedVoterKeepsItsPromise(t *testing.T) {
	for _, leaseOff := range []bool{false, true} {
		w, leader, promiser, other := splitLease(t)
		promiser.leaseOff = leaseOff
		w.must("crash", promiser.crash())
		// The start check ends at once if a replica's old list of members has no other voter.
		promiser.replica(simGroup).check = startCheck{}
		w.cutOff(leader)
		w.campaignNow(other)
		w.expectLeader(t, leader)
		w.pass(120)
		w.campaignNow(other)
		w.expectLeader(t, other)
	}
}

// A copy of a node may have run for long when the peers accept it in the place of the original.
func TestAVoterKeepsThePromiseOfItsTwin(t *testing.T) {
	w, leader, promiser, other := splitLease(t)
	w.must("crash", promiser.crash())
	w.pass(120)
	r := leader.replica(simGroup)
	leader.core.beginLeaseRound(r) // the original answers this round
	r.renewLease()
	w.expectLease(t, leader, true)
	promiser.core.tick(w.nowMS(promiser))
	w.quiet()
	w.campaignNow(other)
	w.expectLeader(t, leader)
	w.pass(120)
	w.campaignNow(other)
	w.expectLeader(t, other)
}

// After Forsake, the remaining voter needs no vote but its own.
func TestARestartedVoterDoesNotElectItselfAtOnce(t *testing.T) {
	w := leasedWorld(t, 1)
	x := w.nodes[0]
	w.must("crash", x.crash())
	w.quiet()
	w.campaignNow(x)
	w.expectLeader(t, nil)
	w.pass(120)
	w.campaignNow(x)
	w.expectLeader(t, x)
}

func TestAVoterThatPromisesNothingPreventsLeases(t *testing.T) {
	w := leasedWorld(t, 3)
	leader := w.nodes[0]
	w.nodes[1].core.cfg.LeaderLease = false
	w.settle(1)
	w.expectLeaseAfterRound(t, leader, false)
	w.nodes[1].core.cfg.LeaderLease = true
	w.settle(1)
	w.expectLeaseAfterRound(t, leader, true)
	leader.core.cfg.LeaderLease = false
	w.settle(1)
	w.expectLeaseAfterRound(t, leader, false)
}

func TestGroupZeroHasNoLease(t *testing.T) {
	w := leasedWorld(t, 3)
	w.must("found", w.found(0, membersOn(3)))
	x := w.nodes[0]
	x.core.campaign(0, newWaiter())
	w.settle(3)
	before := w.stats.Reads
	w.read(x, 0)
	w.quiet()
	if w.stats.Reads == before || x.holdsLease(0) {
		t.Errorf("%d reads were answered, and the lease is held: %t", w.stats.Reads-before, x.holdsLease(0))
	}
}

func TestATransferEndsTheLeaseAndDoesNotWaitForPromises(t *testing.T) {
	w := leasedWorld(t, 3)
	leader := w.nodes[0]
	next := w.nodes[1]
	answers := w.beginRound(t, leader)
	leader.core.transfer(simGroup, replicaOf(next.id), newWaiter())
	leader.drain()
	w.expectLease(t, leader, false)
	order := w.takeMessages(t, pb.MsgTimeoutNow)
	w.net = append(w.net, answers...)
	w.quiet()
	w.expectLease(t, leader, false)
	w.expectLeaseAfterRound(t, leader, false)
	w.net = append(w.net, order...)
	w.cut[[2]ident.Node{next.id, leader.id}] = true
	w.quiet()
	w.expectLeader(t, next)
}

// failTransfer returns the order to take over, which has not arrived by the time the leader gives up.
func (w *world) failTransfer(t *testing.T, leader, to *simNode) []simMsg {
	t.Helper()
	leader.core.transfer(simGroup, replicaOf(to.id), newWaiter())
	leader.drain()
	order := w.takeMessages(t, pb.MsgTimeoutNow)
	w.settle(2 * leader.core.cfg.ElectionTicks)
	w.expectLeader(t, leader)
	return order
}

func TestALateOrderToTakeOverDoesNotBreakTheNextLease(t *testing.T) {
	w := leasedWorld(t, 3)
	leader := w.nodes[0]
	order := w.failTransfer(t, leader, w.nodes[1])
	w.expectLeaseAfterRound(t, leader, true) // although no client has written
	w.net = append(w.net, order...)
	w.deliverOnly(leader, w.nodes[1])
	w.cutOff(leader)
	w.quiet()
	w.expectLeader(t, leader)
}

// The receiver's next answers have promises, but the order may wait for a process that makes none.
func TestAFailedTransferToAVoterWithoutPromisesEndsTheLeasesOfTheTerm(t *testing.T) {
	w := leasedWorld(t, 3)
	leader := w.nodes[0]
	old := w.nodes[1]
	old.core.cfg.LeaderLease = false
	w.settle(1)
	w.failTransfer(t, leader, old)
	old.core.cfg.LeaderLease = true
	w.settle(1)
	w.expectLeaseAfterRound(t, leader, false)
	for _, to := range []*simNode{old, leader} {
		w.leader(simGroup).core.transfer(simGroup, replicaOf(to.id), newWaiter())
		w.settle(2)
		w.expectLeaseAfterRound(t, to, true)
	}
}

func TestAChangeOfMembersEndsTheLeaseAndItsRound(t *testing.T) {
	w := leasedWorld(t, 5)
	leader := w.nodes[0]
	answers := w.beginRound(t, leader)
	leader.core.changeMember(simGroup, pb.ConfChangeRemoveNode, Member{Replica: replicaOf(5)}, newWaiter())
	w.quiet()
	if n := leader.replica(simGroup).voters(); n != 4 {
		t.Fatalf("%d voters", n)
	}
	w.expectLease(t, leader, false)
	w.net = append(w.net, answers...)
	w.quiet()
	w.expectLease(t, leader, false)
	w.expectLeaseAfterRound(t, leader, true)
}

func TestALeaseEndsWithTheLeadership(t *testing.T) {
	for name, end := range map[string]func(leader *simNode){
		"stopped": func(leader *simNode) {
			leader.core.stop(leader.replica(simGroup), StopRemoved, Removed)
		},
		"higher term": func(leader *simNode) {
			r := leader.replica(simGroup)
			leader.core.step(r, 2, &pb.Message{Type: pb.MsgAppResp.Enum(), From: new(replicaOf(2)), To: new(r.id), Term: new(r.term + 1)}, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := leasedWorld(t, 3)
			end(w.nodes[0])
			w.nodes[0].drain()
			w.expectLease(t, w.nodes[0], false)
		})
	}
}

func TestANewLeaderTakesNoLeaseBeforeItHasAppliedAnEntryOfItsTerm(t *testing.T) {
	w := leasedWorld(t, 3)
	old := w.nodes[0]
	next := w.nodes[1]
	w.load.(*registerLoad).set(old)
	w.quiet() // the followers do not know yet that the entry is committed
	old.core.transfer(simGroup, replicaOf(next.id), newWaiter())
	for range 6 { // everything but apply goes on
		w.exchange(old, next)
		w.exchange(next, w.nodes[2])
		w.read(next, simGroup)
		w.expectLease(t, next, false)
	}
	w.expectLeader(t, next)
	w.quiet()
	w.expectLease(t, next, true)
}
