package apps

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testenv"
)

func testS3fsFuse(f *fixture) {
	const mtime = "1600000000"
	f.createBucket()
	mount := f.mountBucket()
	files := sampleTree(26)
	f.writeTree("source", files)
	f.run("touch", "-d", "@"+mtime, "source/a b", "source/large")

	f.run("cp", "-p", "source/a b", mount+"/single")
	f.requireTree(f.readObjects(""), tree{"single": files["a b"]})
	f.requireFileMetadata("single", 0o600, mtime)
	f.run("rm", mount+"/single")

	f.run("cp", "-a", "source", mount+"/tree")
	f.requireTree(f.readObjects("tree/"), files)
	f.requireMultipart("tree/large")

	f.run("chmod", "640", mount+"/tree/large")
	f.requireFileMetadata("tree/large", 0o640, mtime)

	f.run("mv", mount+"/tree/a+b", mount+"/tree/moved")
	f.run("mv", mount+"/tree", mount+"/renamed")
	files.rename("a+b", "moved")
	f.requireTree(f.readObjects("renamed/"), files)

	f.run("cp", "-a", mount+"/renamed", "downloaded")
	f.requireTree(f.readTree("downloaded"), files)
	f.run("rm", "-r", mount+"/renamed")
	f.requireTree(f.readObjects(""), nil)
}

// mountBucket runs s3fs in a private mount namespace, so the mount disappears with the process even if the test is killed.
// The returned path reaches the mount through /proc.
func (f *fixture) mountBucket() string {
	s3fs, dir := testenv.Program(f, "s3fs"), f.TempDir()
	const probe = `mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 probe "$0" 3<>/dev/fuse`
	if _, err := os.Stat("/dev/fuse"); err != nil {
		testenv.Missing(f, "FUSE is unavailable: %v", err)
	}
	if out, err := exec.Command("unshare", "--mount", "sh", "-c", probe, dir).CombinedOutput(); err != nil {
		testenv.Missing(f, "cannot mount FUSE in a private mount namespace (needs root): %v: %s", err, out)
	}
	f.writeTree(".", tree{".passwd-s3fs": []byte(f.cluster.AccessKey + ":" + f.cluster.SecretKey + "\n")})
	cmd := exec.Command("unshare", "--mount", s3fs, f.bucket, dir, "-f", "-o", "url="+f.endpoint, "-o", "use_path_request_style")
	cmd.Env = f.env
	var mount string
	startDaemon(f.T, cmd, func() error {
		mount = filepath.Join(fmt.Sprintf("/proc/%d/root", cmd.Process.Pid), dir)
		var stat unix.Statfs_t
		if err := unix.Statfs(mount, &stat); err != nil {
			return err
		}
		if stat.Type != unix.FUSE_SUPER_MAGIC {
			return errors.New("the bucket is not mounted")
		}
		return nil
	})
	return mount
}

// requireFileMetadata checks the user metadata in which s3fs stores a file's permissions and modification time.
func (f *fixture) requireFileMetadata(key string, perm os.FileMode, mtime string) {
	f.Helper()
	metadata := f.head(key).Metadata
	mode, err := strconv.ParseUint(metadata["mode"], 10, 32)
	seconds, _, _ := strings.Cut(metadata["mtime"], ".")
	if err != nil || os.FileMode(mode).Perm() != perm || seconds != mtime {
		f.Fatalf("%q has metadata %v, want permissions %#o and mtime %s", key, metadata, perm, mtime)
	}
}
