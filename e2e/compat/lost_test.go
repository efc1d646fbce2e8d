package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/format"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// openWithout destroys a node of an unpacked cluster, and makes the others serve. Finalizing needs
// every member, so a cluster below the serving level gets there by a recovery.
func (c *testCluster) openWithout(from version, lost *node) {
	t := c.t
	t.Helper()
	c.renewCertificates()
	must.Succeed(t, os.RemoveAll(lost.Dirs[0]))
	c.nodes = slices.DeleteFunc(c.nodes, func(n *node) bool { return n == lost })
	c.startAll(current, c.nodes...)
	if from.level() >= format.Serving {
		c.awaitReady()
		return
	}
	c.expectGateClosed(from)
	c.awaitUpgradeStatus(from, 1)
	out, err := c.nodes[0].runAdmin(t, "upgrade", "finalize")
	if err == nil || !strings.Contains(out, "node "+lost.Name) || !strings.Contains(out, "objstore recover") || !strings.Contains(out, "--lost") {
		t.Fatalf("finalizing without %s: %v, want a refusal that names it and the recovery:\n%s", lost.Name, err, out)
	}
	c.expectGateClosed(from)

	c.stop(syscall.SIGTERM, c.nodes...)
	plan := c.recover(c.nodes, nil, "--lost", lost.Name)
	if !strings.Contains(plan, fmt.Sprintf("rises from %d to %d", from.level(), format.Newest)) {
		t.Errorf("the plan does not mention the format level:\n%s", plan)
	}
	c.restart(current, c.nodes...)
}

// The last writes of these clusters missed n4. Without n1, they have just enough shards.
func TestStoppedFoldersOfRelease01OpenWithoutANode(t *testing.T) {
	testcluster.Soak(t)
	openRelease01WithoutANode(t, "stopped")
}
func TestKilledFoldersOfRelease01OpenWithoutANode(t *testing.T) {
	openRelease01WithoutANode(t, "killed")
}

func openRelease01WithoutANode(t *testing.T, name string) {
	c, m := unpack(t, release01, name)
	c.openWithout(release01, c.nodes[0])
	m.verify(t, c.nodes[2])
	m.writer(t, c.nodes[0], bucketName(0)).finishUploads()
	m.writer(t, c.nodes[1], bucketName(1)).writeBasic("new/")
	m.verify(t, c.nodes[0])
}

// The lost node is the one whose drive the release had fenced.
func TestFoldersOfRelease01KilledSoonAfterFormationOpenWithoutANode(t *testing.T) {
	testcluster.Soak(t)
	c, m := unpack(t, release01, "killed-early")
	c.openWithout(release01, c.nodes[3])
	m.writer(t, c.nodes[0], bucketName(0)).writeBasic("new/")
	m.verify(t, c.nodes[1])
}

func TestFoldersOfRelease02OpenWithoutANode(t *testing.T) {
	testcluster.Soak(t)
	c, m, features := unpackMoving(t)
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.openWithout(release02, c.nodes[0])
	features.verify(t, c.nodes[0])
	m.writer(t, c.nodes[1], bucketName(1)).writeBasic("new/")
	m.verify(t, c.nodes[3])
}

// The archive has only the two data shards of largeKey, and the lost node has one of them. So that
// object must fail to be read, and no other.
func TestFoldersOfRelease03OpenWithoutANode(t *testing.T) {
	testcluster.Soak(t)
	c, m, features := unpackEncrypted(t)
	c.openWithout(release03, c.nodes[1])
	large := m[encryptedBucket].Objects[largeKey]
	large.Lost = true
	m[encryptedBucket].Objects[largeKey] = large
	c.restoreRevokedKey(c.nodes[0])
	features.verify(t, c.nodes[0])
	m.writeSmallEncrypted(t, c.nodes[1], "new/")
	m.verify(t, c.nodes[2])
}

func TestFoldersOfRelease04OpenWithoutANode(t *testing.T) {
	c, m, features := unpackSealed(t)
	r := startReceivers(t, current)
	c.useNodeKey()
	c.openWithout(release04, c.nodes[0])
	via := c.nodes[0]
	features.repeatWrites(t, via)
	features.verify(t, via)
	verifyRetired(t, via)
	m.verify(t, c.nodes[2])
	features.addBacklog(m.writer(t, via, sourceBucket), "new/")
	via.expectOutput(t, "", "replication", "resume", sourceBucket) // A recovery pauses it.
	c.awaitDelivered(m, features.backlog, r)
}

func TestFoldersOfRelease05OpenWithoutANode(t *testing.T) {
	testcluster.Soak(t)
	c, m, features := unpackRacks(t, release05)
	r := startReceivers(t, current)
	c.openWithout(release05, c.nodes[0])
	features.verify(t, c.nodes[0])
	m.writer(t, c.nodes[1], bucketName(1)).writeBasic("new/")
	m.verify(t, c.nodes[2])
	c.allowRules(m, features, r)
}
