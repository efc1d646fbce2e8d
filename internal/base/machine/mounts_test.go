package machine

import "testing"

func TestAFolderWhoseDriveIsNotMountedIsFound(t *testing.T) {
	const fstab = "# <file system> <mount point> <type> <options>\nUUID=1 / ext4 defaults 0 1\nUUID=2 none swap sw 0 0\n" +
		"UUID=3 /mnt/a xfs nofail 0 2\nUUID=4 /mnt/b/ xfs nofail 0 2\nUUID=5 /mnt/with\\040space xfs nofail 0 2\nUUID=6 /mnt/a/deep xfs nofail 0 2\n"
	const mounts = "/dev/vda / ext4 rw 0 0\n/dev/vdb /mnt/a xfs rw 0 0\nproc /proc proc rw 0 0\n"
	for dir, want := range map[string]string{
		"/mnt/a":            "",
		"/mnt/a/data":       "",
		"/mnt/a/deep/data":  "/mnt/a/deep",
		"/mnt/b":            "/mnt/b",
		"/mnt/b/data":       "/mnt/b",
		"/mnt/bb":           "",
		"/mnt/with space/x": "/mnt/with space",
		"/srv/data":         "",
		"/":                 "",
	} {
		if got := missingMount(dir, fstab, mounts); got != want {
			t.Errorf("%s: read %q, expected %q", dir, got, want)
		}
	}
}
