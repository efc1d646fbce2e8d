package compat

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/metadata"
)

// unpackRacks returns the nine stopped nodes that TestFreezeFolders archived, without their labels set.
func unpackRacks(t *testing.T, v version) (c *testCluster, m manifest, features *level5) {
	c, m = unpack(t, v, "racks")
	c.addRackNodes()
	c.load(level5File, &features)
	return c, m, features
}

// awaitNewPath waits until group 0 has recorded where a node's folder was unpacked. The status shows
// the recorded path only while the node is down, so this reads the logs.
func (c *testCluster) awaitNewPath(moved *node) {
	c.poll("the new path of "+moved.Name, func() error {
		for _, n := range c.nodes {
			for line := range strings.Lines(n.Process.Output()) {
				if strings.Contains(line, "a drive has a new path") && strings.Contains(line, moved.Dirs[0]) {
					return nil
				}
			}
		}
		return fmt.Errorf("no node has logged %s", moved.Dirs[0])
	})
}

func TestFoldersOfRelease05Open(t *testing.T) { openRacks(t, release05) }

// Release 0.6 writes the formats of 0.5, and the rolling upgrade opens its folders in every run.
func TestFoldersOfRelease06Open(t *testing.T) {
	testcluster.Soak(t)
	openRacks(t, release06)
}

// No node has OBJ_RACK, so the labels come from the frozen map. The second site is new, so it gets what
// the release had delivered only if the frozen identity of the destination shows that it was replaced.
func openRacks(t *testing.T, from version) {
	c, m, features := unpackRacks(t, from)
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n9 := c.unlabelled()
	r := startReceivers(t, current)
	c.renewCertificates()
	c.open(from, c.nodes...)
	c.awaitHealthy()
	var lastBackup time.Time
	c.load(lastBackupFile, &lastBackup)
	info, err := n2.admin.Info(t.Context())
	must.Succeed(t, err)
	if !info.LastBackup.Equal(lastBackup) {
		t.Errorf("the last backup is from %v, want %v", info.LastBackup, lastBackup)
	}
	features.verify(t, n1)
	m.verify(t, n9)
	c.allowRules(m, features, r)
	features.continueImport(t, n2, r)
	features.enableImportedKeys(t, n2)

	w := m.writer(t, n9, bucketName(0))
	w.finishUploads()
	w.copy("stamped", "new/stamped")
	c.awaitHealthy()
	c.verifyRacks()
	c.verifyShards(m)
	c.compareReplicas()

	n4 := c.nodes[3]
	c.awaitNewPath(n4)
	c.killRack()
	for i := range groupCount { // An inline object needs only a majority of the voters.
		m.writer(t, n9, bucketName(i)).put("new/inline", inlineSize)
	}
	m.verify(t, n1)
	info, err = n1.admin.Info(t.Context())
	must.Succeed(t, err)
	if !slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Path == n4.Dirs[0] }) {
		t.Errorf("no drive has the path %s: %+v", n4.Dirs[0], info.Drives)
	}
	c.stop(syscall.SIGKILL, c.running()...)
	c.checkPebbleFormat()
}

func TestBackupOfRelease05Restores(t *testing.T) { restoreRacks(t, release05) }

func TestBackupOfRelease06Restores(t *testing.T) {
	testcluster.Soak(t)
	restoreRacks(t, release06)
}

func restoreRacks(t *testing.T, from version) {
	c, m, features := unpackRacks(t, from)
	n1, n2 := c.nodes[0], c.nodes[1]
	r := startReceivers(t, current)
	c.restoreBackup()
	features.verify(t, n2)
	m.verify(t, c.unlabelled())
	n1.expectOutput(t, "", "replication", "resume", sourceBucket) // A recovery pauses it.
	c.allowRules(m, features, r)
	features.continueImport(t, n2, r)
	features.enableImportedKeys(t, n2)
	m.writer(t, n2, bucketName(1)).writeBasic("new/")
	c.verifyRacks()
}

func TestFoldersOfRelease05HaveEntriesToReplay(t *testing.T) {
	c, _, _ := unpackRacks(t, release05)
	kinds := map[string]int{}
	for _, n := range c.nodes {
		n.unappliedEntries(t, kinds)
	}
	want := []string{"create_key", "update_key", "put_policy", "set_bucket_policy", "set_replicas", "set_setting"}
	for _, op := range []metadata.Op{metadata.OpSetNotifications, metadata.OpSetReplication, metadata.OpControlReplication} {
		want = append(want, fmt.Sprintf("op %d", op))
	}
	for _, kind := range want {
		if kinds[kind] == 0 {
			t.Errorf("no node has %q to replay", kind)
		}
	}
	t.Log(kinds)
}
