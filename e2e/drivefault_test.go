package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

// healingSettings make repair and the comparison of replicas prompt. The scrub is off, so it cannot hide a missing inventory.
func healingSettings() []string {
	return []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0", "OBJ_META_GROUPS=4", "OBJ_META_HASH_INTERVAL=1s"}
}

// mountNewDrive mounts an empty ext4 file system at dir.
func mountNewDrive(t *testing.T, dir string) {
	t.Helper()
	image := filepath.Join(t.TempDir(), "drive.img")
	must.Succeed(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 1<<30), os.MkdirAll(dir, 0o700)))
	mustCommand(t, "mkfs.ext4", "-q", image)
	mustCommand(t, "mount", "-o", "loop", image, dir)
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // the test may have unmounted it
}

// breakDrive makes the ext4 file system at dir fail with I/O errors.
func breakDrive(t *testing.T, dir string) {
	t.Helper()
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
	f, err := os.Open(dir)
	must.Succeed(t, err)
	defer f.Close()
	must.Succeed(t, unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush))
}

func zeroFiles(t *testing.T, pattern string) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil || len(paths) == 0 {
		t.Fatalf("nothing matches %s: %v", pattern, err)
	}
	for _, path := range paths {
		old, err := os.ReadFile(path)
		if err = errors.Join(err, os.WriteFile(path, make([]byte, len(old)), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// terminate stops a node cleanly, so that its metadata is in table files.
func (c *cluster) terminate(t *testing.T, name string) {
	t.Helper()
	pid := c.node(name).PID
	must.Succeed(t, syscall.Kill(pid, syscall.SIGTERM))
	testwait.Await(t, name+" to exit", func() error {
		if syscall.Kill(pid, 0) == nil {
			return errors.New("it is running")
		}
		return nil
	})
}

// neverRestarted returns a check that the node is still the process that it is now.
func (c *cluster) neverRestarted(t *testing.T, name string) func() {
	pid := c.node(name).PID
	return func() {
		t.Helper()
		if err := errors.Join(c.readDev(), syscall.Kill(pid, 0)); err != nil || c.node(name).PID != pid {
			t.Errorf("process %d of %s has ended: %v", pid, name, err)
		}
	}
}

// awaitInfo returns the first answer of admin info that passes check.
func (c *cluster) awaitInfo(t *testing.T, what string, check func(*admin.Info) bool) *admin.Info {
	t.Helper()
	var info *admin.Info
	var last string
	testwait.Await(t, what, func() error {
		info = new(admin.Info)
		err := c.tryJSON(info, "admin", "info", "--dir", c.dir)
		if info.Health.Summary != last {
			last = info.Health.Summary
			t.Logf("%s %s: %s", time.Now().Format(time.TimeOnly), info.Health.Status, last)
		}
		if err == nil && !check(info) {
			err = fmt.Errorf("%+v\ndrives: %+v\nwarnings: %q", info.Health, info.Drives, info.Warnings)
		}
		return err
	})
	return info
}

func driveAt(info *admin.Info, path string) admin.DriveInfo {
	if i := slices.IndexFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Path == path }); i >= 0 {
		return info.Drives[i]
	}
	return admin.DriveInfo{}
}

// healthyMeansWhole waits for the first HEALTHY status. Every shard must be present at that moment.
func (s *stored) healthyMeansWhole() *admin.Info {
	s.t.Helper()
	info := s.c.awaitInfo(s.t, "a healthy cluster", func(i *admin.Info) bool { return i.Health.Status == admin.HealthHealthy })
	for key, body := range s.want {
		if len(body) <= 8<<10 {
			continue
		}
		if err := s.c.allOK(s.bucket, key); err != nil {
			s.t.Errorf("the cluster is reported healthy, but %v", err)
		}
	}
	return info
}

func (c *cluster) awaitMetric(t *testing.T, series string, ok func(float64) bool) {
	t.Helper()
	testwait.Await(t, series, func() error {
		v, err := c.metric(series)
		if err == nil && !ok(v) {
			err = fmt.Errorf("it is %g", v)
		}
		return err
	})
}

func positive(v float64) bool { return v > 0 }

func TestANodeStartsWithFourBadDrivesAndGetsThemBack(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	needRoot(t)
	testenv.Program(t, "mkfs.ext4")
	if !testcluster.Isolate(t) {
		return
	}
	dir := t.TempDir()
	at := func(drive int) string { return filepath.Join(dir, "n2", fmt.Sprint("d", drive)) }
	noIdentity := at(1)
	readOnly := at(2)
	ioErrors := at(3)
	noManifest := at(4)
	for drive := 1; drive <= 5; drive++ { // drives of one size get equal shares of the data
		mountNewDrive(t, at(drive))
	}
	c := startCluster(t, options{dir: dir, env: healingSettings(), args: []string{"--drives", "5"}})
	s := newStored(t, c, "faults")
	for i := range 3 {
		s.put(fmt.Sprint("before", i))
	}
	s.healthyMeansWhole()

	c.terminate(t, "n2")
	zeroFiles(t, filepath.Join(noIdentity, "objstore.json"))
	mustCommand(t, "mount", "-o", "remount,ro", readOnly)
	breakDrive(t, ioErrors)
	zeroFiles(t, filepath.Join(noManifest, "meta", "state", "MANIFEST-*"))
	c.startNode("n2")
	stillRunning := c.neverRestarted(t, "n2")
	causes := map[string]string{noIdentity: "damaged identity", readOnly: "read-only file system", ioErrors: "input/output error"}
	info := c.awaitInfo(t, "three fences and a new metadata store", func(i *admin.Info) bool {
		for path, cause := range causes {
			if d := driveAt(i, path); d.State != "fenced" || !d.Unreadable || !strings.Contains(d.Cause, cause) {
				return false
			}
		}
		return driveAt(i, noManifest).State == "active" && driveAt(i, noManifest).MetadataFault == ""
	})
	c.awaitMetric(t, `objstore_cluster_events_total{event="metadata_store_erased"}`, positive)
	s.put("degraded")
	s.read(c.node("n2"))

	id := func(path string) string { return fmt.Sprint(driveAt(info, path).ID) }
	mustCommand(t, "mount", "-o", "remount,rw", readOnly)
	c.run("admin", "drive", "lift", id(readOnly), "--dir", c.dir)
	mustCommand(t, "umount", ioErrors) // the node has no file open on it
	mountNewDrive(t, ioErrors)
	c.run("admin", "drive", "replace", id(ioErrors), "--path", ioErrors, "--dir", c.dir)
	c.run("admin", "drive", "replace", id(noIdentity), "--path", t.TempDir(), "--dir", c.dir)
	s.healthyMeansWhole()
	stillRunning()
	c.kill("n3")
	s.read(c.node("n2"))
}

// The node also loses its replica of group 0, and has no other drive for a new one.
func TestTheOnlyDriveOfARunningNodeFailsAndIsReplaced(t *testing.T) {
	t.Parallel()
	needRoot(t)
	testenv.Program(t, "mkfs.ext4")
	if !testcluster.Isolate(t) {
		return
	}
	dir := t.TempDir()
	drive := filepath.Join(dir, "n2", "d1")
	mountNewDrive(t, drive)
	c := startCluster(t, options{dir: dir, env: healingSettings()})
	stillRunning := c.neverRestarted(t, "n2")
	s := newStored(t, c, "faults")
	s.put("before")
	s.healthyMeansWhole()

	breakDrive(t, drive)
	s.put("failing")
	c.waitDrive(t, drive, "fenced")
	mustCommand(t, "umount", "--lazy", drive)
	info := c.awaitInfo(t, "the drive to be closed", func(i *admin.Info) bool { return driveAt(i, drive).Unreadable })
	if r := info.Redundancy; info.Health.Status != admin.HealthDegraded || !info.Repair.Incomplete || r.DegradedPGs != info.PGs || r.UnreadablePGs != 0 {
		t.Errorf("without the drive: %+v, %+v, %+v", info.Health, info.Repair, r)
	}
	c.awaitMetric(t, "objstore_cluster_pgs_degraded", positive)
	c.awaitMetric(t, `objstore_cluster_health{status="degraded"}`, positive)
	makeRawBucket(t, s.rc, c.node("n2").S3, "created-without-a-drive")
	s.read(c.node("n2"))

	mountNewDrive(t, drive)
	c.run("admin", "drive", "replace", fmt.Sprint(driveAt(info, drive).ID), "--path", drive, "--dir", c.dir)
	s.healthyMeansWhole()
	stillRunning()
	c.kill("n2") // the failure of the old drive must not fence the new one at a later start
	c.startNode("n2")
	s.put("after")
	s.healthyMeansWhole()
	c.kill("n3")
	s.read(c.node("n2"))
}

func TestADriveThatIsMountedLateJoinsItsRunningNode(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: healingSettings(), args: []string{"--drives", "2"}})
	s := newStored(t, c, "late")
	s.put("before")
	s.healthyMeansWhole()
	n2 := c.node("n2")
	late := n2.Data[0]
	c.kill("n2")
	must.Succeed(t, errors.Join(os.Rename(late, late+"-unmounted"), os.Mkdir(late, 0o700)))
	c.serve(t, n2, n2.Data, "--existing")
	info := c.awaitInfo(t, "a missing drive", func(i *admin.Info) bool { return driveAt(i, late).State == admin.StateMissing })
	if info.Health.Status != admin.HealthDegraded || !info.Repair.Incomplete {
		t.Errorf("without the drive: %+v, %+v", info.Health, info.Repair)
	}
	s.put("missing")
	s.read(n2)
	if err := syscall.Rename(late+"-unmounted", late); err != nil { // fails if the node wrote to the empty folder
		t.Fatal(err)
	}
	s.healthyMeansWhole()
	c.kill("n3")
	s.read(n2)
}

// A frozen file system blocks every write in the kernel, as a drive does whose controller has stopped.
func TestADriveThatHangsIsFencedAndReplaced(t *testing.T) {
	t.Parallel()
	needRoot(t)
	testenv.Program(t, "mkfs.ext4")
	if !testcluster.Isolate(t) {
		return
	}
	dir := t.TempDir()
	drive := filepath.Join(dir, "n2", "d1") // it has the node's replica of group 0
	mountNewDrive(t, drive)
	mountNewDrive(t, filepath.Join(dir, "n2", "d2")) // of the same size, so that each has half of the placement groups
	c := startCluster(t, options{dir: dir, env: append(healingSettings(), "OBJ_DRIVE_STUCK_TIMEOUT=5s"), args: []string{"--drives", "2"}})
	stillRunning := c.neverRestarted(t, "n2")
	s := newStored(t, c, "faults")
	s.put("before")
	s.healthyMeansWhole()

	mustCommand(t, "fsfreeze", "--freeze", drive)
	t.Cleanup(func() { mustCommand(t, "fsfreeze", "--unfreeze", drive) }) // before the node is stopped
	for i := range 30 {
		s.putOne(fmt.Sprint("hanging-", i), 20<<10)
	}
	info := c.awaitInfo(t, "the stall", func(i *admin.Info) bool { return driveAt(i, drive).State == admin.StateStalled })
	c.run("admin", "drive", "fence", fmt.Sprint(driveAt(info, drive).ID), "--dir", c.dir)
	s.read(c.node("n2"))
	c.run("admin", "drive", "replace", fmt.Sprint(driveAt(info, drive).ID), "--path", t.TempDir(), "--dir", c.dir)
	s.healthyMeansWhole()
	stillRunning()
	c.kill("n3")
	s.read(c.node("n2"))
}
