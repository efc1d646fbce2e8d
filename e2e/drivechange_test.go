package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

func TestANodeStartsWithAnotherNodesDriveInOneBay(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, drives: 2})
	l := c.newLedger(2)
	a := c.all[1]
	b := c.all[2]
	l.awaitServing(c.all...)
	c.shutdown(a)
	c.shutdown(b)
	bay, foreign := a.Data[0], t.TempDir()
	c.must(os.CopyFS(foreign, os.DirFS(b.Data[0])))
	c.boot(b)
	c.must(syscall.Mount(foreign, bay, "", syscall.MS_BIND, ""))
	t.Cleanup(func() { _ = syscall.Unmount(bay, syscall.MNT_DETACH) }) // if the test ends early
	c.boot(a)
	c.awaitStatus(a, "the drive's owner to be named", func(info *admin.Info) bool {
		return slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Path == bay && strings.Contains(d.Cause, "(n3)") })
	})
	l.awaitServing(c.all...)
	c.must(syscall.Unmount(bay, syscall.MNT_DETACH))
	c.awaitHealthy()
	l.verify(c.all...)
}

func TestAnEnlargedDriveGetsItsShare(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	const size = 1 << 30
	c := startLAN(t, lanOptions{nodes: 4, drives: 2, driveBytes: size})
	l, m := c.newLedger(2), c.all[0]
	for range 25 {
		l.awaitServing(c.all...)
	}
	c.must(syscall.Mount("none", m.Data[0], "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", 20*size)))
	c.awaitStatus(m, "shards to move to the larger drive", func(info *admin.Info) bool {
		return driveAt(info, m.Data[0]).Shards > 3*driveAt(info, m.Data[1]).Shards
	})
	c.awaitHealthy()
	l.verify(c.all...)
}

func TestStatusNamesALackOfInodes(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 1, driveBytes: smallDriveBytes})
	m := c.all[0]
	leaveInodes := func(n uint64) {
		var st syscall.Statfs_t
		c.must(syscall.Statfs(m.Data[0], &st))
		c.must(syscall.Mount("none", m.Data[0], "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("nr_inodes=", st.Files-st.Ffree+n)))
	}
	awaitFull := func(inodes bool) {
		c.awaitStatus(m, fmt.Sprint("a full drive; for lack of inodes: ", inodes), func(info *admin.Info) bool {
			return slices.ContainsFunc(info.Health.All(), func(f admin.Finding) bool {
				return f.Kind == admin.KindDriveFull && strings.Contains(f.Text, "inodes") == inodes && strings.Contains(f.Advice(), "inodes") == inodes
			})
		})
	}
	leaveInodes(30)
	awaitFull(true)
	leaveInodes(10_000)
	c.awaitHealthy()
	free := c.fillDrive(m.Data[0])
	awaitFull(false)
	free()
	c.awaitHealthy()
}
