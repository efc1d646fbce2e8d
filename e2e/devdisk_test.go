package e2e

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

const devDiskLimitMB = 500

func allocatedMB(t *testing.T, dir string) int64 {
	t.Helper()
	var blocks int64
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err == nil {
			err = unix.Lstat(path, &stat)
		}
		if errors.Is(err, fs.ErrNotExist) { // running nodes delete files
			return nil
		}
		blocks += stat.Blocks
		return err
	})
	must.Succeed(t, err)
	return blocks * 512 / 1e6
}

func checkDevDisk(t *testing.T, c *cluster, when string) {
	t.Helper()
	mb := allocatedMB(t, c.dir)
	t.Logf("%s: %d MB", when, mb)
	if mb >= devDiskLimitMB {
		t.Errorf("%s: %d MB are allocated, want less than %d", when, mb, devDiskLimitMB)
	}
}

func TestDevDiskUseIsSmallAcrossRestarts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{})
	checkDevDisk(t, c, "first start")
	for range 2 {
		c.stop()
		c.start()
		checkDevDisk(t, c, "restart")
	}
}

func TestDevDiskUseShrinksInAnExistingFolder(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := startCluster(t, options{env: []string{"OBJ_DRIVE_BALLAST_BYTES=128MiB", "OBJ_DRIVE_SEGMENT_BYTES=128MiB"}})
	cl := c.sdk(c.Nodes[0], 10)
	body := append(testrand.Bytes(20<<10, 1, 2), make([]byte, 80<<10)...) // small enough for a segment
	createBucket(t, cl, "disk")
	must.Succeed(t, putObject(t, cl, "disk", "before", body))
	c.kill("n2")
	c.startNode("n2")
	if mb := allocatedMB(t, c.dir); mb < 4*256<<20/1_000_000 {
		t.Fatalf("only %d MB are allocated: the explicit sizes were not respected", mb)
	}
	c.kill("n3") // this drive is recovered after it has shrunk
	c.stop()
	c.env = nil
	c.start()
	checkDevDisk(t, c, "existing folder")
	want := digestBytes(body)
	must.Succeed(t, errors.Join(putObject(t, cl, "disk", "after", body), readBack(t, cl, "disk", "before", want), readBack(t, cl, "disk", "after", want)))
}
