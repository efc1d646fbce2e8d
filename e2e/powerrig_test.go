package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

const (
	powerImage  = 2 << 30 // bytes of one disk; its file is sparse
	powerSector = 4096

	volatileDisk = "objstore/e2e/internal/volatiledisk"
)

// forEachPowerFS runs a power-loss test on ext4 and on XFS. They share the cuts: 4, or POWER_CUTS.
func forEachPowerFS(t *testing.T, test func(t *testing.T, fs string, cuts int, seed uint64)) {
	needRoot(t)
	testenv.Program(t, "mkfs.ext4")
	testenv.Program(t, "mkfs.xfs")
	cuts := 4
	if s := os.Getenv("POWER_CUTS"); s != "" {
		var err error
		if cuts, err = strconv.Atoi(s); err != nil || cuts < 1 {
			t.Fatalf("POWER_CUTS is %q, expected a positive number", s)
		}
	}
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			testenv.RequireE2E(t)
			_, err := testcluster.Build(volatileDisk) // the build may need the network
			must.Succeed(t, err)
			if !testcluster.Isolate(t) {
				return
			}
			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			test(t, fs, (cuts+1)/2, seed)
		})
	}
}

// powerRig is a set of real file systems on loop devices, over disks that e2e/internal/volatiledisk simulates.
type powerRig struct {
	t      *testing.T
	fs     string
	disks  string // the folder in which the simulator serves them
	mounts []string
	in     io.Writer
	out    *bufio.Scanner
}

// newPowerRig makes one file system for each of the folders, and mounts it there.
func newPowerRig(t *testing.T, fs string, seed uint64, mounts []string) *powerRig {
	t.Helper()
	rig := &powerRig{t: t, fs: fs, disks: t.TempDir(), mounts: mounts}
	bin, err := testcluster.Build(volatileDisk)
	must.Succeed(t, err)
	cmd := exec.Command(bin, rig.disks, t.TempDir(), fmt.Sprint(len(mounts)), fmt.Sprint(powerImage), fmt.Sprint(seed))
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	must.Succeed(t, errors.Join(inErr, outErr, cmd.Start()))
	t.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			t.Errorf("the disk simulator: %v", err)
		}
	})
	rig.in, rig.out = in, bufio.NewScanner(out)
	rig.await()
	t.Cleanup(rig.unmount)
	for i, m := range mounts {
		must.Succeed(t, os.MkdirAll(m, 0o700))
		rig.withDevice(i, func(dev string) { mustCommand(t, "mkfs."+fs, "-q", dev) })
	}
	rig.mount()
	return rig
}

func (rig *powerRig) await() {
	if !rig.out.Scan() {
		rig.t.Fatalf("the disk simulator ended: %v", rig.out.Err())
	}
}

func (rig *powerRig) command(name string) {
	if _, err := fmt.Fprintln(rig.in, name); err != nil {
		rig.t.Fatal(err)
	}
	rig.await()
}

// withDevice attaches a loop device to a disk. The kernel detaches it once f has returned and it is not mounted.
func (rig *powerRig) withDevice(disk int, f func(dev string)) {
	out := testcluster.MustRun(rig.t, exec.Command("losetup", "--find", "--show", "--sector-size", fmt.Sprint(powerSector),
		filepath.Join(rig.disks, strconv.Itoa(disk))))
	dev := strings.TrimSpace(out)
	defer mustCommand(rig.t, "losetup", "--detach", dev)
	f(dev)
}

func (rig *powerRig) mount() {
	options := map[string]string{"xfs": "nouuid"}[rig.fs] // another mount namespace may still hold the previous mount
	for i, m := range rig.mounts {
		rig.withDevice(i, func(dev string) {
			if err := unix.Mount(dev, m, rig.fs, unix.MS_NOATIME, options); err != nil {
				rig.t.Fatalf("mount of %s at %s: %v", dev, m, err)
			}
		})
	}
}

// unmount unmounts what is mounted. The processes that used it are gone, but the kernel may need a moment.
func (rig *powerRig) unmount() {
	for _, m := range rig.mounts {
		testwait.Await(rig.t, "umount of "+m, func() error {
			err := unix.Unmount(m, 0)
			if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) { // not a mount point
				return nil
			}
			return err
		})
	}
}

// cycle cuts the power of all disks at one instant, and mounts what is left on them.
//
// kill runs while every flush blocks. It must make sure that no writer acts on the result of a pending system call, and
// must not wait for the writers. gone waits until they have closed their files.
func (rig *powerRig) cycle(kill, gone func()) {
	rig.command("cut")
	func() {
		defer rig.command("release")
		kill()
	}()
	gone()
	rig.unmount()
	rig.command("restore")
	rig.mount()
}

// TestPowerCutsKeepSyncedWritesAndLoseOthers is the control for the power-loss test. It runs without objstore.
//
//test:alone
//test:power
func TestPowerCutsKeepSyncedWritesAndLoseOthers(t *testing.T) {
	forEachPowerFS(t, func(t *testing.T, fs string, cuts int, seed uint64) {
		busy, idle := t.TempDir(), t.TempDir()
		rig := newPowerRig(t, fs, seed, []string{busy, idle})
		rnd := rand.New(rand.NewPCG(seed, 0))
		var synced, lostBuffered, lostDirect int
		for cut := range cuts {
			writers := startSyncWriters(t, filepath.Join(busy, strconv.Itoa(cut)))
			writers.await(t, 50+rnd.Int64N(200))
			buffered := writeUnsynced(t, filepath.Join(idle, "buffered"), 0, cut)
			direct := writeUnsynced(t, filepath.Join(idle, "direct"), unix.O_DIRECT, cut)
			rig.cycle(func() { writers.dead.Store(true) }, writers.wg.Wait)
			synced += writers.verify(t)
			lostBuffered += buffered()
			lostDirect += direct()
		}
		t.Logf("%d cuts: %d synced writes checked; of %d unsynced sectors each, %d buffered and %d direct ones were lost",
			cuts, synced, cuts*unsyncedSectors, lostBuffered, lostDirect)
		if lostBuffered == 0 || lostDirect == 0 {
			t.Error("the cuts do not lose unsynced writes")
		}
	})
}

const unsyncedSectors = 64

// writeUnsynced overwrites a durable file without a sync. With O_DIRECT, only the disk's cache can lose that.
// The returned function counts the lost sectors.
func writeUnsynced(t *testing.T, path string, flags, round int) (lost func() int) {
	b, err := unix.Mmap(-1, 0, unsyncedSectors*powerSector, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must.Succeed(t, err)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|flags, 0o600)
	must.Succeed(t, err)
	_, first := f.WriteAt(b, 0)
	first = errors.Join(first, f.Sync(), syncFolder(filepath.Dir(path)))
	want := rawBody(fmt.Sprint(path, round), len(b))
	copy(b, want)
	_, second := f.WriteAt(b, 0)
	must.Succeed(t, errors.Join(first, second, f.Close(), unix.Munmap(b)))
	return func() (n int) {
		got, err := os.ReadFile(path)
		if err != nil || len(got) != len(want) {
			t.Fatalf("%s has %d bytes, expected %d: %v", path, len(got), len(want), err)
		}
		for i := 0; i < len(got); i += powerSector {
			if !bytes.Equal(got[i:i+powerSector], want[i:i+powerSector]) {
				n++
			}
		}
		return n
	}
}

func syncFolder(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// syncWriters write and sync as objstore does: they append to files, fill preallocated files, and create files.
type syncWriters struct {
	wg    sync.WaitGroup
	dead  atomic.Bool // stands in for SIGKILL: calls that return afterwards do not count
	total atomic.Int64
	acked [6][]syncedWrite // by writer
}

type syncedWrite struct {
	path string
	off  int64
}

func (w syncedWrite) data() []byte { return rawBody(fmt.Sprint(w.path, w.off), 4*powerSector) }

func startSyncWriters(t *testing.T, dir string) *syncWriters {
	must.Succeed(t, errors.Join(os.Mkdir(dir, 0o700), syncFolder(filepath.Dir(dir))))
	s := &syncWriters{}
	t.Cleanup(func() {
		s.dead.Store(true)
		s.wg.Wait()
	})
	for id := range s.acked {
		perFile, preallocate := []int{1, 64, 64}[id%3], id%3 == 2
		s.wg.Go(func() {
			for n := range 2000 { // bounds the space used
				w := syncedWrite{filepath.Join(dir, fmt.Sprint(id, "-", n/perFile)), int64(n%perFile) * 4 * powerSector}
				err := w.write(preallocate)
				if s.dead.Load() {
					return
				}
				if err != nil {
					t.Error(err)
					return
				}
				s.acked[id] = append(s.acked[id], w)
				s.total.Add(1)
			}
		})
	}
	return s
}

func (w syncedWrite) write(preallocate bool) error {
	f, err := os.OpenFile(w.path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if preallocate && w.off == 0 {
		err = unix.Fallocate(int(f.Fd()), 0, 0, 1<<20)
	}
	_, werr := f.WriteAt(w.data(), w.off)
	err = errors.Join(err, werr, unix.Fdatasync(int(f.Fd())), f.Close())
	if w.off == 0 {
		err = errors.Join(err, syncFolder(filepath.Dir(w.path)))
	}
	return err
}

func (s *syncWriters) await(t *testing.T, writes int64) {
	testwait.Await(t, "synced writes", func() error {
		if n := s.total.Load(); n < writes {
			return fmt.Errorf("%d of %d", n, writes)
		}
		return nil
	})
}

// verify reads back every synced write, removes the files, and returns how many writes there were.
func (s *syncWriters) verify(t *testing.T) int {
	for _, writes := range s.acked {
		var file []byte
		for _, w := range writes {
			var err error
			if w.off == 0 {
				file, err = os.ReadFile(w.path)
				err = errors.Join(err, os.Remove(w.path))
			}
			if err != nil || !bytes.HasPrefix(file[min(int(w.off), len(file)):], w.data()) {
				t.Fatalf("the synced write at %d of %s (%d bytes long) was lost: %v", w.off, w.path, len(file), err)
			}
		}
	}
	return int(s.total.Load())
}
