package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

const (
	exitTwin     = 3
	waitsForPeer = "waits for other nodes to confirm"
)

// copyOf returns a new machine with a copy of the folders of a node that is stopped or paused.
func (c *lan) copyOf(m *machine) *machine {
	twin := c.newMachine(m.Name)
	for i, dir := range m.Data {
		mustCommand(c.t, "cp", "-a", "--sparse=always", dir+"/.", twin.Data[i])
	}
	return twin
}

// awaitOutcome waits until a process has ended or has logged one of some texts. It does not fail if another one ends.
func (c *lan) awaitOutcome(m *machine, texts ...string) {
	c.tb.Helper()
	c.must(testcluster.Poll(c.tb.Context(), 2*ledgerTimeout, m.Name+" to end or go on", func() error {
		p := m.server.Process
		for _, text := range texts {
			if strings.Contains(p.Output(), text) {
				return nil
			}
		}
		if p.Err() == nil {
			return fmt.Errorf("it is running:\n%s", testcluster.Tail(p.Output()))
		}
		return nil
	}))
}

// wantTwinExit checks that a process has ended by itself, and has named the other one. It stops the process if not.
func (c *lan) wantTwinExit(m *machine, text string, other *machine) {
	c.tb.Helper()
	m.crash()
	p := m.server.Process
	if want := text + " at " + other.Internode; p.Cmd.ProcessState.ExitCode() != exitTwin || !strings.Contains(p.Output(), want) {
		c.tb.Errorf("want exit status %d and %q, but %v", exitTwin, want, p.Err())
	}
}

// wantRefused starts a copy beside a running node.
func (c *lan) wantRefused(twin, original *machine) {
	c.tb.Helper()
	c.boot(twin)
	c.awaitOutcome(twin, "registered in group 0")
	c.wantTwinExit(twin, "is already running", original)
}

func TestACopyOfARunningNodeExits(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4})
	nodes, n4 := c.running(), c.all[3]
	l := c.newLedger(8)
	c.shutdown(n4)
	twin := c.copyOf(n4)
	c.boot(n4)
	l.awaitServing(n4)

	stop := l.load(c.all...)
	c.boot(twin)
	c.awaitOutcome(twin, "registered in group 0")
	if twin.server.Process.Err() != nil {
		twin.crash()
	}
	for _, m := range nodes[:3] { // a copy that still runs loses writes here
		c.shutdown(m)
		c.boot(m)
		c.await(m.Name+" to be ready", func() error { return m.server.Ready(t.Context()) })
	}
	c.wantTwinExit(twin, "is already running", n4)

	t.Log("only the other nodes reach the original")
	c.cutLink(n4, twin)
	c.wantRefused(twin, n4)
	stop()
	l.verify(nodes...)
}

func TestACopyWaitsWhileTheOriginalMayHaveAMajority(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3})
	n1 := c.all[0]
	n2 := c.all[1]
	n3 := c.all[2]
	l := c.newLedger(4)
	c.shutdown(n3)
	twin := c.copyOf(n3)
	c.partition(n2, twin) // n2 never hears of the original's next start
	c.boot(n3)
	c.boot(twin)
	write := func(via *machine) {
		for _, bucket := range l.buckets {
			c.await("a write through "+via.Internode, func() error {
				_, err := l.put(via, bucket, inlineSize)
				return err
			})
		}
	}
	write(n1)
	c.awaitOutcome(twin, waitsForPeer, "registered in group 0")
	if !strings.Contains(twin.server.Process.Output(), waitsForPeer) {
		t.Error("the copy has formed a second majority")
		write(n2)
	} else {
		c.heal()
		c.awaitOutcome(twin)
	}
	c.wantTwinExit(twin, "is already running", n3)
	c.heal()
	l.verify(n1, n2, n3)
}

func TestAPausedNodeIsSupersededByItsCopy(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4})
	n1, n4 := c.all[0], c.all[3]
	l := c.newLedger(4)
	l.awaitServing(n1)
	n4.server.Process.Signal(syscall.SIGSTOP)
	twin := c.copyOf(n4) // like a snapshot of the running machine, it knows the node's last start
	n4.server.Process.Signal(syscall.SIGCONT)
	l.awaitServing(n1, n4)

	n4.server.Process.Signal(syscall.SIGSTOP)
	c.boot(twin)
	l.awaitServing(twin)

	t.Log("a peer restarts, and the original returns with its open connections")
	c.all[1].crash()
	c.boot(c.all[1])
	stop := l.load(n1, n4, twin)
	n4.server.Process.Signal(syscall.SIGCONT)
	c.awaitOutcome(n4)
	c.wantTwinExit(n4, "accept a later start of node n4", twin)
	c.wantRefused(n4, twin)
	stop()
	l.verify(c.running()...)

	t.Log("the shards that only the original stored are rebuilt")
	sharded := uint64(0)
	for _, v := range l.acknowledged() {
		if v.size == shardedSize {
			sharded++
		}
	}
	c.awaitStatus(n1, fmt.Sprint(sharded, " shards on the copy"), func(info *admin.Info) bool { return shardsOn(info, "n4") >= sharded })
}

func TestStoppedNodesMoveToOtherMachines(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3})
	l := c.newLedger(4)
	l.awaitServing(c.all[0])
	var moved []*machine
	for _, m := range c.running() {
		c.shutdown(m)
		moved = append(moved, c.copyOf(m))
	}
	for _, m := range moved {
		c.boot(m, "--join", moved[2].Internode)
	}
	l.awaitServing(moved...)
	c.awaitHealthy()

	t.Log("one moves again while another is down")
	c.shutdown(moved[0])
	c.shutdown(moved[1])
	again := c.copyOf(moved[1])
	c.boot(again)
	c.awaitOutcome(again, waitsForPeer)
	c.shutdown(again)
	c.boot(again, "--moved")
	l.verify(again, moved[2])
	c.boot(moved[0])
	l.awaitServing(c.running()...)
	l.verify(c.running()...)
}

// Each node looks for the other's earlier process at what is now its own address.
func TestNodesThatExchangeTheirDrivesAreNoTwins(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4})
	l := c.newLedger(2)
	a := c.all[2]
	b := c.all[3]
	l.awaitServing(c.all...)
	for range testcluster.SoakSize(3, 20) {
		c.shutdown(a)
		c.shutdown(b)
		a.Name, b.Name = b.Name, a.Name
		a.Data, b.Data = b.Data, a.Data
		for _, m := range []*machine{a, b} {
			m.server.Name, m.server.Dirs = m.Name, m.Data
			c.boot(m)
		}
		l.awaitServing(c.all...)
		c.awaitHealthy()
		for _, m := range c.all {
			info := c.awaitStatus(m, "the warnings", func(*admin.Info) bool { return true })
			if text := fmt.Sprint(info.Warnings, info.Health); strings.Contains(text, "second process") {
				t.Fatalf("%s says %s", m.Name, text)
			}
		}
	}
	l.verify(c.all...)
}
