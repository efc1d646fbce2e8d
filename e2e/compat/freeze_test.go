package compat

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

var freeze = flag.Bool("freeze", false, "write the last release's archive in testdata")

// TestFreezeFolders archives a cluster of the last release, with a backup. Its groups have
// seven voters in three racks, and a ninth node waits for a label.
func TestFreezeFolders(t *testing.T) {
	if !*freeze {
		t.Skip("scripts/freeze-release runs this")
	}
	c, m := newCluster(t), manifest{}
	n1, n2 := c.nodes[0], c.nodes[1]
	c.addRackNodes()
	c.labelRacks()
	c.bootstrap(slices.Repeat([]version{previous}, labelledNodes)...)
	c.awaitVoters(7)
	c.join(c.unlabelled(), previous, "")
	c.awaitReady()
	c.awaitHealthy()
	for i := range groupCount {
		m.writer(t, n1, bucketName(i)).put("old/segment", segmentSize)
	}
	w := m.writer(t, c.unlabelled(), bucketName(0))
	w.writeBasic("old/")
	w.openUpload("old/open", types.ChecksumTypeFullObject, partSize)
	features := c.writeLevel5(m, n1, startReceivers(t, previous))

	c.awaitHealthy()
	m.verify(t, n2)
	features.verify(t, n2)
	c.verifyRacks()
	c.saveBackup(n1)
	info, err := n1.admin.Info(t.Context())
	must.Succeed(t, err)
	if info.LastBackup.IsZero() {
		t.Fatal("the release has not recorded the backup")
	}
	c.stop(syscall.SIGTERM, n2)
	c.stop(syscall.SIGKILL, c.running()...)
	c.save(level5File, features)
	c.save(lastBackupFile, info.LastBackup)
	c.archive(previous, "racks", m)
}

// saveBackup has the node's binary take a backup for the archive.
func (c *testCluster) saveBackup(via *node) {
	key := filepath.Join(c.dir, backupKeyFile)
	testcluster.MustRun(c.t, exec.Command(via.Binary, "admin", "backup", "keygen", key))
	_, err := via.Run(c.t.Context(), "admin", "backup", filepath.Join(c.dir, backupFile), "--key-file", key, "--dir", via.Dirs[0])
	must.Succeed(c.t, err)
}

// save writes a JSON file for the archive.
func (c *testCluster) save(file string, value any) {
	data, err := json.MarshalIndent(value, "", " ")
	must.Succeed(c.t, err)
	must.Succeed(c.t, os.WriteFile(filepath.Join(c.dir, file), data, 0o600))
}

func (c *testCluster) archive(v version, name string, m manifest) {
	c.save(manifestFile, m)
	testcluster.MustRun(c.t, exec.Command("tar", "--sort=name", "--owner=0", "--group=0", "-I", "gzip -9", "-cf", archivePath(v, name), "-C", c.dir, "."))
}
