package folder

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cluster"
	"objstore/internal/test/testenv"
)

func TestOnlyAKnownDifferenceProvesARemount(t *testing.T) {
	for ids, want := range map[[2]MountID]bool{
		{"a/1", "a/2"}: true, {"a/1", "b/1"}: true, {"a", "b"}: true,
		{"a/1", "a/1"}: false, {"a", "a"}: false, {"a/1", "a"}: false, {"", "a/1"}: false, {"/1", "a/1"}: false,
	} {
		if ids[0].Follows(ids[1]) != want || ids[1].Follows(ids[0]) != want {
			t.Errorf("%q: want %t", ids, want)
		}
	}
}

func TestTheMountIDChangesOnlyWithTheSuperblock(t *testing.T) {
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			runtime.LockOSThread() // the thread ends with the test, and its mount namespace with it
			if _, err := exec.LookPath("mkfs." + kind); errors.Join(err, unix.Unshare(unix.CLONE_NEWNS)) != nil {
				testenv.Missing(t, "this test needs root and mkfs.%s", kind)
			}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
			dir, image := t.TempDir(), filepath.Join(t.TempDir(), "image")
			must(errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 300<<20)))
			must(exec.Command("mkfs."+kind, "-q", image).Run())
			mount := func() { must(exec.Command("mount", "-o", "loop", image, dir).Run()) }
			mount()
			defer func() { must(unix.Unmount(dir, unix.MNT_DETACH)) }()
			data := filepath.Join(dir, "data")
			must(os.Mkdir(data, 0o700))
			first := MountOf(data)
			if first.Point != dir || first.NeedsReboot() {
				t.Fatalf("%s is on %+v", data, first)
			}
			expect := func(after string, want bool) {
				t.Helper()
				if now := MountOf(data); now.ID.Follows(first.ID) != want || now.NeedsReboot() {
					t.Errorf("after %s, the ID went from %s to %s", after, first.ID, now.ID)
				}
			}

			must(unix.Unshare(unix.CLONE_NEWNS))
			expect("a new mount namespace", false)
			must(errors.Join(unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""), unix.Mount("", dir, "", unix.MS_REMOUNT, "")))
			expect("mount -o remount", false)
			held, err := os.Open(data)
			must(errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH)))
			mount()
			expect("a lazy unmount with an open file", false)
			must(errors.Join(held.Close(), unix.Unmount(dir, 0)))
			mount()
			expect("a real unmount", true)
		})
	}
}

func TestAnOldCopyOfTheRecordsReopensNoFailureAndHidesNone(t *testing.T) {
	drive := Folder{Dir: t.TempDir(), Identity: cluster.Identity{Drive: 1, Incarnation: 2}}
	stale, first := Folder{Dir: t.TempDir()}, Failure{Incarnation: 2, Number: 1, Metadata: true, Cause: "sync: failed"}
	expect := func(err error, want *Failure) {
		t.Helper()
		got := ReadFailures(drive, stale).Open(drive, drive.Returned())
		if err != nil || (got == nil) != (want == nil) || (got != nil && *got != *want) {
			t.Fatalf("the open failure is %+v, want %+v: %v", got, want, err)
		}
	}
	byOlderRelease := func(f Failure) error {
		return errors.Join(WriteState(stale.Dir, FencedFile, Failures{1: f}.Fenced()),
			os.Chtimes(filepath.Join(stale.Dir, FencedFile), time.Time{}, time.UnixMilli(int64(f.Number))))
	}
	expect(byOlderRelease(first), &first)
	expect(drive.Return(&first), nil)
	second := Failure{Incarnation: 2, Number: NextNumber(drive.Returned()), Mount: "a/1"}
	expect(WriteState(drive.Dir, FailuresFile+".tmp", Failures{1: second}), &second)
	afterRollback := first
	afterRollback.Number = (second.Number/1000 + 1) * 1000
	expect(byOlderRelease(afterRollback), &afterRollback)
}
