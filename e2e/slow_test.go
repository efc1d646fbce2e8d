package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// configLeader returns the machine that leads group 0.
func (c *lan) configLeader() (leader *machine) {
	c.tb.Helper()
	c.awaitStatus(c.all[0], "a leader of group 0", func(info *admin.Info) bool {
		if name := testcluster.Leader(info, 0); name != "" {
			leader = c.all[slices.IndexFunc(c.all, func(m *machine) bool { return m.Name == name })]
		}
		return leader != nil
	})
	return leader
}

// ledByOthers reports whether every group has a leader, and none of them is on m.
func ledByOthers(info *admin.Info, m *machine) bool {
	return !slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool { return g.Leader == 0 }) &&
		!slices.ContainsFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.Name == m.Name && n.Leaders > 0 })
}

// saysOfNode reports whether a finding's text has a phrase and names m.
func saysOfNode(info *admin.Info, m *machine, phrase string) bool {
	return slices.ContainsFunc(info.Health.All(), func(f admin.Finding) bool {
		return strings.Contains(f.Text, phrase) && strings.Contains(f.Text, "node "+m.Name)
	})
}

// Nothing is written until the leaders have moved. A large Raft entry would block the leader's
// heartbeats, and so cause an ordinary election.
func TestANodeWithAWrongMTUGivesUpItsLeadersAndIsNamed(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, driveBytes: 1 << 30, env: []string{"OBJ_META_GROUPS=4"}})
	l := c.newLedger(8)
	l.awaitServing(c.all...)
	c.awaitHealthy()
	bad := c.configLeader()
	others, began := c.running(bad), time.Now()
	c.loseLargePackets(bad)
	l.verify(others...)
	t.Logf("all versions were read %.1f s after the fault", time.Since(began).Seconds())
	info := c.awaitStatus(others[0], "other leaders, and the MTU in a finding", func(info *admin.Info) bool {
		return ledByOthers(info, bad) && saysOfNode(info, bad, "MTU") && info.Health.Status == admin.HealthDegraded
	})
	t.Log(info.Health.Summary, "\n", info.Health.NextAction)
	l.awaitServing(others...)
	c.heal()
	c.awaitHealthy()
	l.verify(c.all...)
}

// slowFault makes one machine slow, until end is called.
type slowFault struct {
	phrase string // of the finding
	begin  func(c *lan, m *machine) (end func())
}

func slowDriveFault() slowFault {
	return slowFault{"is slow", func(c *lan, m *machine) func() { return c.slowDrive(m.Data[0]) }}
}

func lossyNodeFault() slowFault {
	return slowFault{"loses packets", func(c *lan, m *machine) func() {
		c.losePackets(m, 15)
		return c.heal
	}}
}

func TestASlowDriveIsSetAsideAndReturns(t *testing.T) { testSetAside(t, slowDriveFault(), true) }

func TestALossyNodeIsSetAsideAndReturns(t *testing.T) {
	testcluster.Soak(t)
	testSetAside(t, lossyNodeFault(), false)
}

func TestANodeThatKeepsPausingIsSetAsideAndReturns(t *testing.T) {
	testcluster.Soak(t)
	signals := map[bool]syscall.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}
	testSetAside(t, slowFault{"is slow", func(c *lan, m *machine) func() {
		return c.stutter(func(halted bool) error {
			if halted { // with less time to run, a node on a busy machine counts as down
				retry.Pause(t.Context(), 400*time.Millisecond)
			}
			m.server.Process.Signal(signals[halted])
			return nil
		})
	}}, false)
}

// tempDirsInMemory puts the later temporary folders of an isolated test on a tmpfs.
func tempDirsInMemory(t *testing.T) {
	parent := filepath.Dir(t.TempDir()) // the test's own
	must.Succeed(t, syscall.Mount("none", parent, "tmpfs", 0, "mode=700"))
	t.Cleanup(func() { _ = syscall.Unmount(parent, syscall.MNT_DETACH) }) // else its removal fails the test
}

// testSetAside slows the leader of group 0, which thus has to set itself aside and pass the list on.
func testSetAside(t *testing.T, fault slowFault, ext4 bool) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	tempDirsInMemory(t) // on a busy disk all drives are slow, and none is an outlier
	c := startLAN(t, lanOptions{nodes: 4, driveBytes: 512 << 20, ext4: ext4, env: []string{"OBJ_META_GROUPS=4"}})
	l := c.newLedger(4)
	bad := c.configLeader()
	others, began := c.running(bad), time.Now()
	stop, end := l.load(others...), fault.begin(c, bad)
	info := c.awaitStatus(others[0], "other leaders, and a finding", func(info *admin.Info) bool {
		return ledByOthers(info, bad) && saysOfNode(info, bad, fault.phrase)
	})
	t.Logf("after %.1f s: %s\n%q", time.Since(began).Seconds(), info.Health.Summary, info.Warnings)
	c.await("the metric", func() error {
		n, err := nodeMetric(others[0].node, "objstore_cluster_slow")
		if err == nil && n == 0 {
			err = errors.New("it has no series")
		}
		return err
	})
	c.await("a streamed PUT", func() error {
		_, err := l.put(others[0], l.buckets[0], 9<<20)
		return err
	})
	l.awaitServing(others...)
	stop()
	l.verify(others...)
	end()
	c.awaitHealthy()
	others[0].crash() // reads now depend on the shards that were not awaited
	l.verify(c.running()...)
}

func TestARebuildLeavesItsSlowTargetAndLosesNoShard(t *testing.T) {
	testcluster.Soak(t)
	if !testcluster.Isolate(t) {
		return
	}
	tempDirsInMemory(t)
	c := startLAN(t, lanOptions{nodes: 4, drives: 3, driveBytes: 512 << 20, ext4: true,
		env: []string{"OBJ_META_GROUPS=2", "OBJ_MOVE_RATE_BYTES=1"}}) // the rebuild must last
	l, bad := c.newLedger(2), c.all[1]
	c.addVersions(l, 200)
	info := c.awaitStatus(c.all[0], "an answer", func(*admin.Info) bool { return true })
	drive := func(i int) uint32 {
		return info.Drives[slices.IndexFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Path == bad.Data[i] })].ID
	}
	c.run("admin", "drive", "fence", fmt.Sprint(drive(2)), "--dir", c.dir)
	c.awaitMoves("the rebuild", hasStartedMoves)
	plans := func() (n int) {
		for _, m := range c.all {
			n += strings.Count(m.server.Process.Output(), "map[rebuild:")
		}
		return n
	}

	stop, end := l.load(c.running(bad)...), c.slowDrive(bad.Data[1])
	c.awaitFinding(c.all[0], admin.KindSlow, fmt.Sprint("drive ", drive(1)))
	stop()
	before := plans()
	retry.Pause(t.Context(), time.Minute) // the leader waits that long
	c.awaitStatus(c.all[0], "other targets", func(*admin.Info) bool { return plans() > before })
	end()
	c.restart(bad, fastMoves)
	c.awaitMoves("the end of all moves", isIdle)
	for _, v := range l.acknowledged()[:20] { // these reads then need their shard on the rebuilt node
		if !c.damageAround(v, bad.Name) {
			t.Errorf("%s has no shard on %s", v.key, bad.Name)
		}
	}
	l.verify(c.all[0])
}
