package store

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
)

// The files of a folder that went away are still open: writes and syncs succeed, and what they wrote is found by nobody.
func TestADriveWhoseFolderVanishesIsFenced(t *testing.T) {
	for _, way := range []struct {
		name   string
		vanish func(t *testing.T, r *rig, path string) error
	}{
		{"removed", func(_ *testing.T, _ *rig, path string) error { return os.RemoveAll(path) }},
		{"moved", func(_ *testing.T, _ *rig, path string) error { return os.Rename(path, path+".away") }},
		{"another drive's in its place", func(_ *testing.T, r *rig, path string) error {
			return errors.Join(os.Rename(path, path+".away"), os.Mkdir(path, 0o700), Format(nil, r.cfg.Cluster, r.cfg.Drives[0]))
		}},
		{"under another mount", func(t *testing.T, _ *rig, path string) error {
			err := unix.Mount("none", path, "tmpfs", 0, "size=1m")
			if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EACCES) {
				t.Skipf("mount of a tmpfs: %v (uid %d)", err, os.Getuid())
			}
			t.Cleanup(func() { unix.Unmount(path, unix.MNT_DETACH) })
			return err
		}},
	} {
		for _, c := range []struct {
			name   string
			length uint64 // 0: nothing is written
		}{{"idle", 0}, {"a record", 64 << 10}, {"a file", 1 << 20}} {
			t.Run(way.name+", "+c.name, func(t *testing.T) {
				r, _, fences := faultRig(t, nil)
				r.mustPut(specOf(1, 64<<10)) // makes the segment
				path := r.cfg.Drives[0].Path
				t.Cleanup(func() { os.RemoveAll(path + ".away") })
				if err := way.vanish(t, r, path); err != nil {
					t.Fatal(err)
				}
				if c.length > 0 {
					if _, err := r.put(testCtx(t), specOf(1, c.length), 1<<20); err == nil {
						t.Fatal("a shard was acknowledged that nobody will find")
					}
				}
				testwait.Until(t, "OnFence was called", func() bool { return fences.Load() == 1 })
				st := r.Status()[0]
				if st.State != "fenced" || !strings.Contains(st.Cause, path+" was removed, moved or unmounted") {
					t.Fatalf("status %s: %s", st.State, st.Cause)
				}
				_, err := r.put(testCtx(t), specOf(1, 64<<10), 1<<20)
				wantKind(t, err, oerr.DriveFenced)
			})
		}
	}
}

func TestAFolderThatCannotBeLookedAtIsNotGone(t *testing.T) {
	for _, err := range []error{syscall.ENOMEM, syscall.EIO, syscall.EACCES} {
		r, fs, fences := faultRig(t, nil)
		r.mustPut(specOf(1, 64<<10))
		fs.set(failOn("stat", "", err))
		r.mustPut(specOf(1, 64<<10))
		r.mustPut(specOf(1, 1<<20))
		r.all()[0].look()
		if fences.Load() != 0 || r.Metrics()[0].Fenced {
			t.Errorf("%v: the drive is fenced", err)
		}
	}
}
