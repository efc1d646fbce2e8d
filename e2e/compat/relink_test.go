package compat

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

func TestBackupOfRelease03RestoresAfterReencoding(t *testing.T) {
	c, m, features := unpackEncrypted(t)
	c.reencodeAndRestore()
	c.restoreRevokedKey(c.nodes[0])
	m.verify(t, c.nodes[2])
	features.verify(t, c.nodes[1])
}

func TestBackupOfRelease02RestoresAfterReencoding(t *testing.T) {
	testcluster.Soak(t)
	c, m, features := unpackMoving(t)
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.reencodeAndRestore()
	m.verify(t, c.nodes[2])
	features.verify(t, c.nodes[1])
}

// Release 0.1 takes no backups, so this one is taken after the upgrade.
func TestDataOfRelease01RestoresAfterReencoding(t *testing.T) {
	testcluster.Soak(t)
	c, m := newCluster(t), manifest{}
	c.bootstrap(release01, release01, release01, release01)
	m.writer(t, c.nodes[0], bucketName(0)).writeAll("")
	c.stop(syscall.SIGTERM, c.nodes...)
	c.open(release01, c.nodes...)
	c.awaitHealthy()
	c.saveBackup(c.nodes[0])
	c.stop(syscall.SIGTERM, c.nodes...)
	c.reencodeAndRestore()
	m.verify(t, c.nodes[2])
}

// reencodeAndRestore converts an unpacked cluster twice. It then destroys all metadata and the last
// node, and recovers from the release's backup.
func (c *testCluster) reencodeAndRestore() {
	t := c.t
	n1 := c.nodes[0]
	last := len(c.nodes) - 1
	c.setenv("OBJ_GARBAGE_GRACE=1s")
	c.restoreBackup() // unlike renewCertificates, this keeps the CA that signed the backup
	c.finishRecovery()
	for _, command := range [][]string{
		{"rebalance", "resume"},
		{"profile", "set", "1+1"}, {"profile", "retire", "2+2", "--wait"},
		{"profile", "set", "2+1"}, {"profile", "retire", "1+1", "--wait"},
	} {
		c.poll("admin "+command[0], func() error { return n1.succeeds(t, command...) })
	}
	c.stop(syscall.SIGKILL, c.nodes...)
	for _, n := range c.nodes {
		must.Succeed(t, os.RemoveAll(filepath.Join(n.Dirs[0], "meta")))
	}
	c.recover(c.nodes[:last], nil, "--lost", c.nodes[last].Name,
		"--backup", filepath.Join(c.dir, backupFile), "--key-file", filepath.Join(c.dir, backupKeyFile))
	c.restart(current, c.nodes[:last]...)
	if c.finishRecovery() == 0 {
		t.Error("no record was relinked")
	}
}

// finishRecovery runs the report and the finish, and returns the number of relinked records.
func (c *testCluster) finishRecovery() (relinked int64) {
	n1 := c.nodes[0]
	quiet := admin.RecoveryObserver{Finding: func(admin.RecoveryFinding) error { return nil }, Progress: func(admin.RecoveryProgress) {}}
	c.poll("the end of the recovery", func() error {
		summary, err := n1.admin.RecoveryReport(c.t.Context(), quiet)
		if err != nil {
			return err
		}
		relinked += summary.Relinked
		return n1.succeeds(c.t, "recovery", "finish", "--confirm", summary.Confirm)
	})
	return relinked
}
