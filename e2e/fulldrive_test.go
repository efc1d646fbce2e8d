package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/testcluster"
)

const (
	smallDriveBytes = 256 << 20
	lanBallastBytes = 4 << 20
)

// fillDrive keeps a drive full with a foreign file, until free is called. It needs
// lanOptions.driveBytes. Filling it once is not enough: a node may delete a segment or a table at
// any time, and then has room again. So the file keeps growing, and leaves only as much space as
// the released ballast had.
func (c *lan) fillDrive(dir string) (free func()) {
	c.tb.Helper()
	if c.options.driveBytes == 0 {
		c.tb.Fatal("only a drive of a fixed size can be filled")
	}
	path := filepath.Join(dir, "foreign")
	grow := func() error {
		// In this order, a ballast that is released meanwhile never counts as space to take.
		var st syscall.Statfs_t
		if err := syscall.Statfs(dir, &st); err != nil {
			return err
		}
		room := int64(st.Bavail) * st.Bsize
		if _, err := os.Stat(filepath.Join(dir, "ballast")); err != nil {
			room -= lanBallastBytes
		}
		return appendZeros(path, room)
	}
	c.must(grow())
	ctx, cancel := context.WithCancel(c.tb.Context())
	var g errgroup.Group
	g.Go(func() (err error) {
		for err == nil && ctx.Err() == nil {
			err = grow()
			retry.Pause(ctx, 100*time.Millisecond)
		}
		return err
	})
	stop := func() {
		cancel()
		c.must(g.Wait())
	}
	c.tb.Cleanup(stop)
	return func() {
		stop()
		c.must(os.Remove(path))
	}
}

// appendZeros appends n bytes to a file, or as many as fit.
func appendZeros(path string, n int64) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	if st, err := file.Stat(); err == nil && n > 0 && syscall.Fallocate(int(file.Fd()), 0, st.Size(), n) == nil {
		return file.Close()
	}
	const size = 64 << 10
	for block := make([]byte, size); n > 0 && err == nil; n -= size {
		_, err = file.Write(block[:min(n, size)])
	}
	if errors.Is(err, syscall.ENOSPC) {
		err = nil
	}
	return errors.Join(err, file.Close())
}

// exhaustDrive fills a drive, and then also the space that the node frees by releasing its ballast.
func (c *lan) exhaustDrive(dir string) (free func()) {
	c.tb.Helper()
	freeFirst := c.fillDrive(dir)
	c.awaitBallast(dir, false)
	rest := filepath.Join(dir, "rest")
	c.must(appendZeros(rest, c.options.driveBytes))
	return func() {
		freeFirst()
		c.must(os.Remove(rest))
	}
}

func (c *lan) awaitBallast(dir string, want bool) {
	c.tb.Helper()
	c.await("the ballast of "+dir, func() error {
		if _, err := os.Stat(filepath.Join(dir, "ballast")); (err == nil) != want {
			return fmt.Errorf("exists: %t", err == nil)
		}
		return nil
	})
}

// awaitNoLeaderOn waits until every group, including group 0, is led by another node than m.
func (c *lan) awaitNoLeaderOn(m *machine) {
	c.tb.Helper()
	c.awaitStatus(c.running(m)[0], "no leader on "+m.Name, func(info *admin.Info) bool {
		id := nodeNamed(info, m.Name).ID
		return !slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool { return g.Leader == 0 || g.Leader == id })
	})
}

// metadataGroupsOn counts the metadata groups with a replica on a node.
func metadataGroupsOn(info *admin.Info, node string) (n int) {
	id := nodeNamed(info, node).ID
	for _, g := range info.Groups {
		if g.ID != 0 && slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Node == id }) {
			n++
		}
	}
	return n
}

// proveCaughtUp writes and reads everything while another node is down, so that groups of three need m.
func (c *lan) proveCaughtUp(l *ledger, m *machine) {
	c.tb.Helper()
	c.awaitHealthy()
	c.running(m)[0].crash()
	l.awaitServing(c.running()...)
	l.verify(c.running()...)
}

func TestOneFullDriveCostsNoMoreThanADeadOne(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, driveBytes: smallDriveBytes, env: []string{"OBJ_META_GROUPS=4"}})
	l, full := c.newLedger(4), c.all[0]
	l.awaitServing(c.all...)
	stop := l.load(c.all...)

	t.Log("a foreign file leaves only the ballast")
	free := c.fillDrive(full.Data[0])
	c.awaitBallast(full.Data[0], false)
	l.awaitServing(c.all...)
	c.awaitNoLeaderOn(full)
	free()
	c.awaitBallast(full.Data[0], true)

	t.Log("it leaves nothing, and the node restarts")
	free = c.exhaustDrive(full.Data[0])
	l.awaitServing(c.all...)
	full.crash()
	c.boot(full)
	l.awaitServing(c.all...)
	stop()
	for _, err := range l.failures(time.Time{}) {
		if isStatus(err, http.StatusInsufficientStorage) {
			t.Error(err)
		}
	}

	t.Log("space returns")
	free()
	c.proveCaughtUp(l, full)
}

func isStatus(err error, status int) bool {
	var answer statusError
	return errors.As(err, &answer) && answer.status == status
}

func TestAClusterThatIsFullEverywhereDeletesAndRecovers(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, driveBytes: smallDriveBytes})
	l := c.newLedger(2)
	l.awaitServing(c.all...)
	var frees []func()
	for i, m := range c.all {
		frees = append(frees, c.fillDrive(m.Data[0]))
		c.awaitBallast(m.Data[0], false)
		if i == 0 { // this one falls behind first
			c.awaitNoLeaderOn(m)
			for _, bucket := range l.buckets {
				c.await("a write", func() error {
					_, err := l.put(c.all[1], bucket, inlineSize)
					return err
				})
			}
		}
	}
	for _, bucket := range l.buckets {
		for _, size := range []int{inlineSize, shardedSize} {
			c.await("507", func() error {
				if _, err := l.put(c.all[1], bucket, size); !isStatus(err, http.StatusInsufficientStorage) {
					return fmt.Errorf("%d bytes: %w", size, err)
				}
				return nil
			})
		}
	}

	t.Log("deletes work, even if they need the replica that was behind")
	c.all[2].crash()
	deleted := l.versions[:len(l.versions)/2]
	for _, v := range deleted {
		c.await("a delete", func() error {
			a, err := l.rc.do(t.Context(), c.all[0].S3, http.MethodDelete, v.bucket, v.key, "versionId="+url.QueryEscape(v.id), nil)
			if err == nil && a.status != http.StatusNoContent {
				err = statusError{a.status, string(a.body)}
			}
			return err
		})
	}
	l.versions = l.versions[len(deleted):]
	c.boot(c.all[2])
	for _, free := range frees {
		free()
	}
	l.awaitServing(c.all...)
	c.awaitHealthy()
	l.verify(c.all...)
}

func TestADriveWithoutInodesLeavesItsNodeWorking(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, drives: 2, driveBytes: smallDriveBytes, env: []string{"OBJ_META_GROUPS=8"}})
	l, m := c.newLedger(8), c.all[0]
	l.awaitServing(c.all...)
	c.must(syscall.Mount("none", m.Data[0], "tmpfs", syscall.MS_REMOUNT, "nr_inodes=1000"))
	foreign := filepath.Join(m.Data[0], "foreign")
	c.must(os.Mkdir(foreign, 0o700))
	useAll := func() {
		var err error
		for err == nil {
			_, err = os.MkdirTemp(foreign, "")
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
	states := func(want ...string) {
		c.awaitStatus(m, fmt.Sprint("drives that are ", want), func(info *admin.Info) bool {
			return !slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool {
				i := slices.Index(m.Data, d.Path)
				return i >= 0 && d.State != want[i]
			})
		})
	}
	useAll()
	c.awaitBallast(m.Data[0], false)
	useAll()
	states("full", "active")
	l.awaitServing(c.all...)
	m.crash()
	c.boot(m)
	l.awaitServing(c.all...)
	states("failed", "active")
	c.must(os.RemoveAll(foreign))
	c.proveCaughtUp(l, m)
}

func TestADrainFinishesAfterADriveWasFull(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, driveBytes: smallDriveBytes, env: []string{"OBJ_META_GROUPS=4"}})
	l := c.newLedger(4)
	l.awaitServing(c.all...)
	c.join(c.newMachine("n5"))
	stop := l.load(c.all...)
	c.run("admin", "node", "drain", "n4", "--wait=false", "--dir", c.dir)
	free := c.exhaustDrive(c.all[4].Data[0]) // the drain's only target
	c.awaitNoLeaderOn(c.all[4])
	l.awaitServing(c.all...)
	free()
	c.awaitStatus(c.all[0], "n4 to be empty", func(info *admin.Info) bool {
		return shardsOn(info, "n4") == 0 && metadataGroupsOn(info, "n4") == 0
	})
	stop()
	c.all[3].crash()
	l.verify(c.running()...)
}

// A replica that gets no entries applies no deletes, so nothing but its removal can free this drive.
func TestADriveThatItsOwnMetadataFilledGivesItsReplicasUp(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	const reserve = 128 << 20
	c := startLAN(t, lanOptions{nodes: 4, driveBytes: 1 << 30,
		env: []string{"OBJ_META_GROUPS=1", "OBJ_REBUILD_AFTER=5s", fmt.Sprint("OBJ_DRIVE_RESERVE_BYTES=", reserve)}})
	l := c.newLedger(1)
	info := c.awaitStatus(c.all[0], "the groups", func(*admin.Info) bool { return true })
	m := c.all[slices.IndexFunc(c.all, func(m *machine) bool { return metadataGroupsOn(info, m.Name) > 0 })]
	usage := func() (used, free uint64) {
		var st syscall.Statfs_t
		c.must(syscall.Statfs(m.Data[0], &st))
		return (st.Blocks - st.Bfree) * uint64(st.Bsize), st.Bavail * uint64(st.Bsize)
	}
	used, _ := usage()
	c.must(syscall.Mount("none", m.Data[0], "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", used+reserve+4<<20)))
	c.await("the replica to move", func() error {
		var g errgroup.Group
		for range 16 {
			g.Go(func() (err error) {
				for i := 0; i < 32 && err == nil; i++ {
					_, err = l.put(c.all[3], l.buckets[0], 8<<10)
				}
				return err
			})
		}
		if err := g.Wait(); isStatus(err, http.StatusInsufficientStorage) {
			t.Fatal(err)
		}
		info, err := c.info(t.Context(), c.all[3])
		if err == nil && metadataGroupsOn(info, m.Name) > 0 {
			_, free := usage()
			err = fmt.Errorf("%s has it, and %d MiB free", m.Name, free>>20)
		}
		return err
	})
	c.await("its rows and log entries to be freed", func() error { // Pebble keeps its WAL files for reuse
		tables, err := filepath.Glob(filepath.Join(m.Data[0], "meta", "*", "*.sst"))
		for _, table := range tables {
			if st, err := os.Stat(table); err == nil && st.Size() > 1<<20 {
				return fmt.Errorf("%s has %d bytes", table, st.Size())
			}
		}
		return err
	})
	l.verify(c.all...)
}
