package host

import (
	"errors"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/ident"
)

// scripted returns a simulated group whose first node leads. The test decides all that happens.
func scripted(t *testing.T, voters int, without guard) *world {
	t.Helper()
	w := newRegisterLoad(1).w
	w.without, w.fixedMembers = without, true
	t.Cleanup(seedRandomness(1))
	t.Cleanup(w.close)
	if err := errors.Join(w.addNodes(voters), w.found(simGroup, membersOn(voters))); err != nil {
		t.Fatal(err)
	}
	w.nodes[0].core.campaign(simGroup, newWaiter())
	w.settle(3)
	if w.leader(simGroup) != w.nodes[0] {
		t.Fatalf("the first node does not lead: %v", w.err)
	}
	return w
}

// needsGuard runs a script twice: it must keep the invariants with all guards, and break one without g.
func needsGuard(t *testing.T, voters int, g guard, script func(*world)) {
	t.Helper()
	for _, without := range []guard{"", g} {
		w := scripted(t, voters, without)
		script(w)
		err := w.heal(false)
		if without == "" && err != nil {
			t.Error(err)
		} else if without != "" && (err == nil || !strings.Contains(err.Error(), "invariant")) {
			t.Errorf("without the guard: %v, expected a broken invariant", err)
		}
	}
}

// With real hosts: two nodes of a cold start have a head start over the one that has the entry.
func TestARestoredHostHelpsToElectNoLeaderThatLacksAnAcknowledgedEntry(t *testing.T) {
	c := newCluster(t, 3, func(_ ident.Node, cfg *Config) { cfg.FS = vfs.NewCrashableMem() })
	c.bootstrap(1, 2, 3)
	c.set(1, 1, "a")
	c.settled("a", 1, 1, 2, 3)
	c.close(3)
	old := c.hosts[2].cfg.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	index := c.set(2, 2, "b").Index
	c.settled("b", 2, 1, 2)
	closeAll(c)
	c.hosts[2].cfg.FS = old
	c.hosts[1].cfg.ElectionTicks *= 4
	c.open(1)
	c.open(2)
	c.until("the first host's answer", func() bool {
		return c.onLoop(c.hosts[2], func(r *replica) bool { return r.check.committed.index >= index })
	})
	c.open(3)
	c.set(3, 3, "c")
	c.settled("b", 2, 1, 2, 3)
}

func TestARestoredReplicaWaitsForTheVoterThatKnowsMore(t *testing.T) {
	needsGuard(t, 3, guardAwait, func(w *world) {
		a := w.nodes[0]
		b := w.nodes[1]
		c := w.nodes[2]
		disk := b.snapshotDisk()
		w.cutOff(c)
		w.serves(maxHealRounds, w.nodes...)
		b.restore(disk)
		clear(w.cut)
		w.cutOff(a)
		w.run(answerElections*b.core.cfg.ElectionTicks - 1)
	})
}

func TestAReportedCommitBindsARestoredReplicaForGood(t *testing.T) {
	needsGuard(t, 3, guardCommitted, func(w *world) {
		a := w.nodes[0]
		b := w.nodes[1]
		c := w.nodes[2]
		disk := b.snapshotDisk()
		w.cutOff(c)
		w.serves(maxHealRounds, w.nodes...)
		b.restore(disk)
		b.restored = false // no help with its timers
		clear(w.cut)
		w.tick(b)
		w.quiet()
		w.cutOff(a)
		w.run(2 * longestElections * b.core.cfg.ElectionTicks)
	})
}

// deliverOnly delivers the messages from one node to another, and lets the receiver write.
func (w *world) deliverOnly(from, to *simNode) {
	from.drain()
	all := w.net
	w.net = nil
	var rest []simMsg
	for _, m := range all {
		if m.from != from || m.to != to.id {
			rest = append(rest, m)
		} else if b, err := decodeBatch(m.batch); err == nil {
			to.core.stepBatch(b)
		}
	}
	w.net = rest
	for _, x := range []*simNode{from, to} {
		x.drain()
		x.write()
		x.complete()
		x.drain()
	}
}

// exchange delivers a's messages to b, and then b's to a.
func (w *world) exchange(a, b *simNode) {
	w.deliverOnly(a, b)
	w.deliverOnly(b, a)
}

func TestARestoredReplicaDoesNotVoteTwiceInATerm(t *testing.T) {
	needsGuard(t, 3, guardTerm, func(w *world) {
		a := w.nodes[0]
		b := w.nodes[1]
		c := w.nodes[2]
		w.cutOff(w.nodes...)
		w.settle(3 * a.core.cfg.ElectionTicks) // nobody leads
		clear(w.cut)
		disk := b.snapshotDisk()
		for _, x := range []*simNode{a, c} {
			x.core.campaign(simGroup, newWaiter())
			w.exchange(x, b) // both win the pre-vote
		}
		w.deliverOnly(a, b)
		vote := w.net // b's is on its way to a, and c's request to b
		w.net = nil
		b.restore(disk)
		w.tick(b)
		w.exchange(b, a)
		w.exchange(b, c)
		b.apply()
		w.pass(120) // the promise of its start ends
		w.net = vote
		w.exchange(c, b)
	})
}

func TestARestoredReplicaDoesNotFollowALeaderThatItHelpedToReplace(t *testing.T) {
	needsGuard(t, 3, guardAwait, func(w *world) {
		a := w.nodes[0]
		b := w.nodes[1]
		c := w.nodes[2]
		disk := b.snapshotDisk()
		w.cutOff(a)
		w.serves(maxHealRounds, b, c) // a stands still, and believes that it leads
		b.restore(disk)
		clear(w.cut)
		w.cutOff(c)
		w.serves(a.core.cfg.ElectionTicks, a, b)
	})
}

// The limit of the guard: this cannot be told from a cold start without one node.
func TestAGroupStartsWithoutASilentVoter(t *testing.T) {
	for _, voters := range []int{3, 5, 7} {
		w := scripted(t, voters, "")
		w.cutOff(w.nodes[:voters/2]...)
		for _, x := range w.nodes {
			w.must("crash", x.crash())
		}
		if !w.serves((answerElections+2)*w.nodes[0].core.cfg.ElectionTicks, w.nodes...) {
			t.Errorf("%d voters: nothing was committed: %v%s", voters, w.err, w.describe())
		}
	}
}

func TestALossThatNoGuardPreventsIsReported(t *testing.T) {
	w := scripted(t, 3, "")
	a := w.nodes[0]
	b := w.nodes[1]
	c := w.nodes[2]
	disk := b.snapshotDisk()
	w.cutOff(c)
	w.serves(maxHealRounds, w.nodes...)
	b.restore(disk)
	b.restored = false // no help with its timers
	clear(w.cut)
	w.cutOff(a)
	w.serves(maxHealRounds, b, c)
	clear(w.cut)
	w.settle(3)
	if !a.replica(simGroup).stopped || !strings.Contains(w.err.Error(), overwritten) {
		t.Fatalf("%v%s", w.err, w.describe())
	}
}

func TestALongerLogBlocksNoElectionForGood(t *testing.T) {
	w := scripted(t, 3, "")
	a, b := w.nodes[0], w.nodes[1]
	w.cutOff(a)
	w.load.(*registerLoad).set(a)
	w.quiet()
	clear(w.cut)
	w.must("crash", b.crash())
	w.tick(b)
	w.quiet()
	if r := b.replica(simGroup); !r.log.last.behind(r.check.longest) {
		t.Fatalf("no longer log was reported: %+v", r.check)
	}
	w.cutOff(a)
	if !w.serves((longestElections+3)*a.core.cfg.ElectionTicks, w.nodes...) {
		t.Fatalf("nothing was committed: %v%s", w.err, w.describe())
	}
}

// Only c can win, and only b can tell it of the term that a began before it died.
func TestAReportedTermBlocksNoElectionForGood(t *testing.T) {
	w := scripted(t, 3, "")
	a := w.nodes[0]
	b := w.nodes[1]
	c := w.nodes[2]
	w.cutOff(b)
	w.serves(maxHealRounds, w.nodes...)
	w.cutOff(w.nodes...)
	w.settle(3 * a.core.cfg.ElectionTicks) // nobody leads
	clear(w.cut)
	a.core.campaign(simGroup, newWaiter())
	w.exchange(a, c) // a wins the pre-vote
	w.net = nil
	w.must("crash", b.crash())
	w.tick(b)
	w.exchange(b, a)
	if reported, known := b.replica(simGroup).check.term, c.replica(simGroup).term; reported != known+1 {
		t.Fatalf("term %d was reported, and c is in term %d", reported, known)
	}
	w.cutOff(a)
	if !w.serves(2*longestElections*a.core.cfg.ElectionTicks, b, c) {
		t.Fatalf("nothing was committed: %v%s", w.err, w.describe())
	}
}

func TestAReplicaThatIsAloneDoesNotUseUpItsWait(t *testing.T) {
	w := scripted(t, 3, "")
	b := w.nodes[1]
	w.cutOff(b)
	w.must("crash", b.crash())
	w.settle(2 * longestElections * b.core.cfg.ElectionTicks)
	if !b.core.awaitsAnswers(b.replica(simGroup)) {
		t.Fatal("it no longer waits for answers")
	}
}

func TestAnAnswerToAnEarlierStartDoesNotCount(t *testing.T) {
	w := scripted(t, 3, "")
	a, b := w.nodes[0], w.nodes[1]
	w.must("crash", b.crash())
	w.tick(b)
	w.deliverOnly(b, a)
	w.must("crash", b.crash())
	w.deliverOnly(a, b)
	if b.replica(simGroup).silentVoters() != 2 {
		t.Fatalf("%+v", b.replica(simGroup).check)
	}
}

func TestAFailedCampaignIsRetriedEarlyOnce(t *testing.T) {
	w := scripted(t, 3, "")
	b := w.nodes[1]
	b.core.cfg.ElectionTicks = 15
	r := b.replica(simGroup)
	w.cutOff(b)
	var at []int
	for tick := 0; len(at) < 3; tick++ {
		w.tick(b)
		if r.campaigns > len(at) {
			at = append(at, tick)
		}
		w.quiet()
	}
	if at[1]-at[0] > 8 || at[2]-at[1] <= 15 {
		t.Fatalf("campaigns at ticks %v", at)
	}
}
