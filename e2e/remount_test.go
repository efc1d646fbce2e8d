package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

// awaitAdvice waits until a command is the next action.
func (c *lan) awaitAdvice(via *machine, command string) *admin.Info {
	c.tb.Helper()
	return c.awaitStatus(via, "the advice "+command, func(i *admin.Info) bool {
		return strings.Contains(i.Health.NextAction, command) &&
			slices.ContainsFunc(i.Health.All(), func(f admin.Finding) bool {
				return slices.ContainsFunc(f.Steps, func(s admin.Step) bool { return s.Command == command })
			})
	})
}

// remountAsAdvised remounts a drive under its running node.
func (c *lan) remountAsAdvised(via *machine, dir string) {
	c.tb.Helper()
	c.awaitAdvice(via, "umount --lazy "+dir)
	c.unmountDrive(dir)
	c.awaitAdvice(via, "mount "+dir)
	c.mountDrive(dir)
}

// recoverAsAdvised takes the cluster through a recovery that m coordinates.
func (c *lan) recoverAsAdvised(m *machine) {
	c.tb.Helper()
	c.awaitAdvice(m, "objstore recover "+strings.Join(m.Data, " "))
	others := c.running(m)
	c.shutdown(m)
	var waiting errgroup.Group
	for _, o := range others {
		c.shutdown(o)
		waiting.Go(func() error {
			_, err := o.server.Run(c.tb.Context(), append([]string{"recover", "--wait"}, o.Data...)...)
			return err
		})
	}
	c.await("the other nodes to take part", func() error {
		_, err := m.server.Run(c.tb.Context(), append([]string{"recover", "--dry-run"}, m.Data...)...)
		return err
	})
	c.wantRecover(m.node, "recover\n", nil, "a write failed", "Recovered")
	c.must(waiting.Wait())
	for _, o := range append(others, m) {
		c.boot(o)
	}
	c.awaitAdvice(m, "objstore admin recovery report")
	_, confirm := c.findingsByKind(m.node)
	c.awaitAdvice(m, "objstore admin recovery finish --confirm CONFIRMATION")
	c.run("admin", "recovery", "finish", "--confirm", confirm, "--dir", c.dir)
}

func lacksQuorum(i *admin.Info) bool {
	return slices.ContainsFunc(i.Health.All(), func(f admin.Finding) bool { return f.Kind == admin.KindNoQuorum })
}

// The drive fails twice. The second time its node is down during the remount, so only group 0 remembers.
func TestAFailedDriveReturnsAfterARemount(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, ext4: true, env: append(healingSettings(), "OBJ_REBUILD_AFTER=10s")})
	n1, n2 := c.all[0], c.all[1]
	dir, l := n2.Data[0], c.newLedger(4)
	l.awaitServing(c.all...)
	c.await("an object that nobody reads", func() error {
		return unlessOK(l.rc.do(t.Context(), n1.S3, "PUT", l.buckets[0], "cold", "", rawBody("cold", shardedSize)))
	})
	c.await("its shards", func() error { return c.allOK(l.buckets[0], "cold") })
	shards, err := c.shards(l.buckets[0], "cold")
	c.must(err)
	damaged := shards[slices.IndexFunc(shards, func(s shardInfo) bool { return s.Node == n2.Name })]
	c.must(flip(damaged.Path, damaged.Offset+headerBytes))
	c.tool("sync", damaged.Path)

	fail := func() (id string) {
		defer l.load(c.all...)()
		c.abortDrive(dir)
		info := c.awaitStatus(n1, "the fence, and the removal of the replicas", func(i *admin.Info) bool {
			d := driveAt(i, dir)
			return d.Out && d.PermanentFence && !slices.ContainsFunc(i.Groups, func(g admin.GroupInfo) bool {
				return slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Drive == d.ID })
			})
		})
		return fmt.Sprint(driveAt(info, dir).ID)
	}
	id := fail()
	c.await("the refusal of a lift", func() error {
		out, err := c.try("admin", "drive", "lift", id, "--dir", c.dir)
		if err == nil || !strings.Contains(err.Error(), "only after a remount") {
			return fmt.Errorf("it says %q", fmt.Sprint(string(out), err))
		}
		return nil
	})
	c.remountAsAdvised(n1, dir)
	c.awaitStatus(n1, "a new replica of group 0", func(i *admin.Info) bool {
		return slices.ContainsFunc(i.Groups[0].Members, func(m admin.MemberInfo) bool { return fmt.Sprint(m.Drive) == id })
	})
	c.awaitHealthy()
	c.must(c.allOK(l.buckets[0], "cold"))

	fail()
	n2.crash()
	c.unmountDrive(dir)
	c.mountDrive(dir)
	c.boot(n2)
	c.awaitHealthy()
	l.awaitServing(c.all...)
	l.verify(c.all...)
}

func TestThreeOfFourDrivesFailAndReturnThroughARecovery(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 1, drives: 4, ext4: true})
	n, l := c.all[0], c.newLedger(4)
	l.awaitServing(n)
	stop := l.load(n, n, n)
	failed := n.Data[:3] // they have all replicas of group 0
	for _, dir := range failed {
		c.abortDrive(dir)
	}
	c.awaitStatus(n, "the loss of a quorum", lacksQuorum)
	c.awaitStatus(n, "two failed metadata stores", func(i *admin.Info) bool {
		return len(slices.DeleteFunc(i.Drives, func(d admin.DriveInfo) bool { return !d.PermanentFence })) >= 2
	})
	_ = testcluster.StopNodes(syscall.SIGTERM, n.server) // it may report that it could not close a drive
	stop()
	for _, dir := range failed {
		c.unmountDrive(dir)
		c.mountDrive(dir)
	}
	c.boot(n)
	c.recoverAsAdvised(n)
	l.awaitServing(n)
	c.awaitHealthy()
	l.verify(n)
}

func TestTheOnlyDriveOfAClusterFailsAndReturnsThroughARecovery(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 1, ext4: true})
	n, l := c.all[0], c.newLedger(2)
	l.awaitServing(n)
	stop := l.load(n, n)
	c.abortDrive(n.Data[0])
	c.awaitStatus(n, "the loss of a quorum", lacksQuorum)
	c.remountAsAdvised(n, n.Data[0])
	c.awaitAdvice(n, "objstore recover "+n.Data[0])
	c.shutdown(n) // a restart must neither let the replicas vote nor lose the advice
	stop()
	c.boot(n)
	c.recoverAsAdvised(n)
	l.awaitServing(n)
	c.awaitHealthy()
	l.verify(n)
}

func TestTwoOfThreeNodesFailTheirDrivesAndReturnThroughARecovery(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, ext4: true})
	n1 := c.all[0]
	failed := drivesOf(c.all[1:]...)
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	stop := l.load(c.all...)
	for _, dir := range failed {
		c.abortDrive(dir)
	}
	c.awaitStatus(n1, "two failed metadata stores", func(i *admin.Info) bool {
		return driveAt(i, failed[0]).PermanentFence && driveAt(i, failed[1]).PermanentFence
	})
	stop()
	for range failed { // in the order that status chooses
		var dir string
		c.awaitStatus(n1, "the advice to unmount", func(i *admin.Info) bool {
			for _, dir = range failed {
				if strings.Contains(i.Health.NextAction, "umount --lazy "+dir) {
					return true
				}
			}
			return false
		})
		c.remountAsAdvised(n1, dir)
	}
	c.recoverAsAdvised(n1)
	l.awaitServing(c.all...)
	c.awaitHealthy()
	l.verify(c.all...)
}
