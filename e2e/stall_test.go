package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

func drivesOf(machines ...*machine) (dirs []string) {
	for _, m := range machines {
		dirs = append(dirs, m.Data...)
	}
	return dirs
}

func (c *lan) awaitStalled(via *machine, dirs ...string) {
	c.tb.Helper()
	c.awaitStatus(via, "stalled drives", func(i *admin.Info) bool {
		return !slices.ContainsFunc(dirs, func(dir string) bool { return driveAt(i, dir).State != admin.StateStalled })
	})
}

func (c *lan) awaitLogged(m *machine, text string) {
	c.tb.Helper()
	c.await("the log of "+m.Name, func() error {
		if !strings.Contains(m.server.Process.Output(), text) {
			return fmt.Errorf("it lacks %q", text)
		}
		return nil
	})
}

// All drives freeze at once, as in a storage failover. One process is also suspended with its
// writes in flight, so it finds them overdue when it continues.
func TestAStallOfAllDrivesPassesWithoutAnOperator(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, ext4: true, env: []string{"OBJ_DRIVE_STUCK_TIMEOUT=5s"}})
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	stop := l.load(c.all...)

	thaw := c.freeze(drivesOf(c.all...)...)
	c.awaitStalled(c.all[0], drivesOf(c.all...)...)
	c.awaitLogged(c.all[0], "a drive is stalled") // status can see it before the periodic check does
	suspended := c.all[3].server.Process
	suspended.Signal(syscall.SIGSTOP)
	defer suspended.Signal(syscall.SIGCONT)
	thaw()
	l.awaitServing(c.all[:3]...)
	suspended.Signal(syscall.SIGCONT)

	l.awaitServing(c.all...)
	stop()
	c.awaitHealthy()
	c.awaitLogged(c.all[0], "task=inventory")
	c.all[1].crash()
	l.verify(c.running()...)
}

// n2 starts without its frozen drive. n3 has no other, so it waits.
func TestNodesThatStartDuringAStallGetTheirDrivesBack(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, drives: 2, ext4: true})
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	n2, n3 := c.all[1], c.all[2]
	n2.crash()
	n3.crash()

	thaw := c.freeze(n2.Data[1], n3.Data[0], n3.Data[1])
	c.boot(n3)
	c.boot(n2)
	c.awaitStalled(c.all[0], n2.Data[1])
	thaw()

	l.awaitServing(c.all...)
	c.awaitHealthy()
	l.verify(c.all...)
}

func TestADriveThatKeepsHangingIsRebuiltElsewhere(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, drives: 2, ext4: true, env: []string{"OBJ_DRIVE_STUCK_TIMEOUT=5s", "OBJ_REBUILD_AFTER=5s"}})
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	stop := l.load(c.all...)

	hung := c.all[1].Data[0]
	thaw := c.freeze(hung)
	c.awaitStatus(c.all[0], "the rebuild", func(i *admin.Info) bool { return driveAt(i, hung).Out && driveAt(i, hung).Unplaced })
	stop()
	c.awaitHealthy()
	l.verify(c.all...)

	thaw()
	c.awaitStatus(c.all[0], "the drive's return", func(i *admin.Info) bool { return !driveAt(i, hung).Out })
	l.verify(c.all...)
}
