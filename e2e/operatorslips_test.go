package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// startService starts a cluster of one node with two drives.
func startService(t *testing.T) *service {
	s := newService(t, "n1", testcluster.MustReserve(t).Host(1))
	c := &testcluster.Cluster{Nodes: []*testcluster.Node{s.Node}}
	testcluster.Manage(t, c)
	must.Succeed(t, s.Start("--allow-shared-device"))
	must.Succeed(t, c.AwaitReady(t.Context()))
	return s
}

func TestABackupDoesNotLandBelowAnUnmountedFolder(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root can mount")
	}
	s := startService(t)
	key, fstab := filepath.Join(s.root, "key"), filepath.Join(s.root, "fstab")
	nas := t.TempDir()
	_, err := s.Run(t.Context(), "admin", "backup", "keygen", key)
	must.Succeed(t, err)
	must.WriteFile(t, fstab, fmt.Sprintf("nas:/backups %s nfs nofail 0 0\n", nas))
	for mount, want := range map[string]string{"true": "is not mounted", "mount -t tmpfs none " + nas: "Saved"} {
		script := fmt.Sprintf("mount --bind %s /etc/fstab && %s && %s admin backup %s --key-file %s --dir %s", fstab, mount, s.Binary, nas, key, s.Dirs[0])
		cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-c", script)
		cmd.Env = testcluster.Environ()
		out, err := cmd.CombinedOutput()
		if files, _ := os.ReadDir(nas); (err == nil) != (want == "Saved") || !strings.Contains(string(out), want) || len(files) > 0 {
			t.Errorf("after %s, the backup ended with %v, and left %v below the mount point:\n%s", mount, err, files, out)
		}
	}
}

func TestAFenceThatStopsWritesSaysSo(t *testing.T) {
	t.Parallel()
	s := startService(t)
	out, err := s.Run(t.Context(), "admin", "drive", "fence", "2", "--dir", s.Dirs[0])
	if err != nil || !strings.Contains(string(out), "WRITES NOW FAIL") {
		t.Errorf("fencing one of two drives gives %v:\n%s", err, out)
	}
}
