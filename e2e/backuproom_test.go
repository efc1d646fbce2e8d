package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// awaitBackupWarnings waits until status has exactly these warnings about failed and crowded backups.
func (c *cluster) awaitBackupWarnings(texts ...string) {
	c.t.Helper()
	testwait.Await(c.t, fmt.Sprintf("the warnings %q", texts), func() error {
		info, err := c.infoOf(c.dir)
		if err != nil {
			return err
		}
		got := slices.DeleteFunc(info.Health.All(), func(f admin.Finding) bool {
			return f.Kind != admin.KindBackupFailed && f.Kind != admin.KindBackupRoom
		})
		if !slices.EqualFunc(got, texts, func(f admin.Finding, text string) bool { return strings.Contains(f.Text, text) }) {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}

func TestTheNewestBackupExistsInAFullFolder(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	folder := t.TempDir()
	if err := syscall.Mount("none", folder, "tmpfs", 0, "size=64m"); err != nil {
		missing(t, "a mounted tmpfs ("+err.Error()+")", "run the test as root with CAP_SYS_ADMIN")
	}
	t.Cleanup(func() { must.Succeed(t, syscall.Unmount(folder, syscall.MNT_DETACH)) })
	c := startCluster(t, options{env: disasterEnv(), args: []string{"--nodes", "1", "--drives", "1"}})
	n1 := c.Nodes[0]
	objects := newStored(t, c, "data")
	put := func(key string, size int) {
		objects.want[key] = rawBody(key, size)
		if a := objects.rc.settled(t, n1.S3, "PUT", objects.bucket, key, objects.want[key]); a.status != http.StatusOK {
			t.Fatalf("put %s: %d: %s", key, a.status, a.body)
		}
	}
	for i := range 100 {
		put(fmt.Sprint("inline-", i), 8<<10)
	}
	key := c.backupKey()
	backUp := []string{"admin", "backup", folder, "--keep", "48", "--key-file", key + ".pub", "--dir", c.dir}
	saved := func() []string {
		files, err := filepath.Glob(filepath.Join(folder, "*"))
		must.Succeed(t, err)
		return files
	}
	c.run(backUp...)
	size := len(must.ReadFile(t, saved()[0]))
	makeRoomFor := func(backups int) { // and a half, beside the tenth that stays free
		must.Succeed(t, syscall.Mount("none", folder, "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", (backups*size+size/2)*10/9)))
	}

	makeRoomFor(1)
	old := saved()
	c.expectFailure("beside the newest backup", backUp...)
	if !slices.Equal(saved(), old) {
		t.Fatalf("the folder had %q, and now has %q", old, saved())
	}
	c.run("admin", "backup", "verify", old[0], "--key-file", key)
	c.awaitBackupWarnings("beside the newest backup")
	c.kill(n1.Name)
	c.startNode(n1.Name)
	c.awaitBackupWarnings("beside the newest backup")
	c.waitGroups(1, n1)

	makeRoomFor(4)
	for i := range 20 {
		put(fmt.Sprint("round-", i), 100)
		out := c.run(backUp...)
		var st syscall.Statfs_t
		must.Succeed(t, syscall.Statfs(folder, &st))
		if len(saved()) != min(i+2, 4) || bytes.Contains(out, []byte("Removed")) != (i >= 3) || st.Bavail < st.Blocks/10 {
			t.Fatalf("backup %d leaves %q, and %d of %d blocks free:\n%s", i+1, saved(), st.Bavail, st.Blocks, out)
		}
	}
	c.awaitBackupWarnings("has room for 4 backups, but --keep asks for 48")
	last := saved()[3]
	makeRoomFor(50)
	c.run(backUp...)
	c.awaitBackupWarnings()

	c.kill(n1.Name)
	for _, name := range []string{"meta", "replicas.json"} {
		must.Succeed(t, os.RemoveAll(filepath.Join(n1.Data[0], name)))
	}
	c.wantRecover(n1, "", []string{"--backup", last, "--key-file", key, "--yes"}, "Recovered.")
	c.serve(t, n1, n1.Data, "--existing")
	c.waitGroups(1, n1)
	objects.read(n1)
}
