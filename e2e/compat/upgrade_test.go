package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/format"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// Nodes go to this version one by one, and then all go back. Each version uses the rules and the
// imported identities that the other has stored.
func TestRollingUpgradeFromRelease05AndBackUnderLoad(t *testing.T) {
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.bootstrap(release05, release05, release05, release05)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	r := startReceivers(t, release05)
	features := c.writeLevel5(m, n1, r)
	c.awaitHealthy()

	c.roll(m, current, n2, n4)
	features.verify(t, n2)
	features.addBacklog(m.writer(t, n2, sourceBucket), "mixed/")
	c.exerciseMixed(m)

	c.roll(m, current, n1, n3)
	c.allowRules(m, features, r)
	features.continueImport(t, n3, r)
	r.setRules(m, asAuthor(n3))
	c.denyRules(m, features, n3, "new/")
	m.writer(t, n3, bucketName(1)).putStamped("new/stamped")
	if current.level() == release05.level() { // Finalizing has nothing to do, and must not lock the release out.
		n3.expectOutput(t, "format level 5", "upgrade", "finalize")
	}

	c.roll(m, release05, c.nodes...)
	c.allowRules(m, features, r)
	c.verifyShards(m)
	features.verify(t, n4)
	m.verify(t, n1)
}

// The frozen cluster runs the release again, and its nine nodes go to this version and back.
func TestSevenVotersOfRelease05RollForwardAndBackUnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c, m, features := unpackRacks(t)
	c.labelRacks()
	c.renewCertificates()
	c.restart(release05, c.nodes...)
	c.awaitHealthy()
	for _, v := range []version{current, release05} {
		c.roll(m, v, c.nodes...)
		c.verifyRacks()
		c.verifyShards(m)
		features.verify(t, c.nodes[1])
		m.verify(t, c.unlabelled())
	}
}

// Nodes of a sealed cluster go to this version one by one, and one goes back halfway. The versions rotate the cluster's keys
// and retire a profile together. Both recognize the write IDs from before, and add to a backlog that is delivered at the end.
func TestRollingUpgradeFromRelease04UnderLoad(t *testing.T) {
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.useNodeKey()
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	c.bootstrap(release04, release04, release04, release04)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	r := startReceivers(t, release04)
	features := c.writeLevel4(m, n1, r)
	c.awaitHealthy()

	c.roll(m, current, n2, n4)
	features.repeatWrites(t, n2)
	features.addBacklog(m.writer(t, n2, sourceBucket), "mixed/")
	c.rotateClusterKeys(n2)
	c.writeAndRetire(m, n2)
	c.exerciseMixed(m)
	c.roll(m, release04, n2)
	features.repeatWrites(t, n2)
	features.verify(t, n2)
	c.awaitUndelivered(features.backlog)
	n4.expectFailure(t, "node n2 supports only level 4", "upgrade", "finalize")

	r.start(release04)
	c.roll(m, current, n1, n2, n3)
	n3.expectOutput(t, fmt.Sprint("format level ", format.Newest), "upgrade", "finalize")
	c.awaitDelivered(m, features.backlog, r)
	c.verifyShards(m)
	features.repeatWrites(t, n3)
	features.verify(t, n3)
	verifyRetired(t, n3)
	m.verify(t, n1)
	c.stop(syscall.SIGTERM, n1)
	c.start(n1, release04, "--existing")
	c.expectExit(n1, "run the newer objstore")
}

// Nodes go to this version one by one. Halfway, one goes back, so the release also opens what this version wrote. Each
// version reads the other's encrypted objects, completes its uploads and accepts its sessions.
func TestRollingUpgradeFromRelease03UnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.useEncryption()
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.bootstrap(release03, release03, release03, release03)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	features := c.writeLevel3(m, n1)
	m.writeLargeEncrypted(t, n1, "old/")
	m.writer(t, n1, loadBucket(0)).encryptByDefault("")
	m.writer(t, n1, loadBucket(1)).encryptByDefault(namedKey)
	oldSession, err := assumeRole(t, n1, features.Tokens["valid"])
	must.Succeed(t, err)
	c.awaitHealthy()

	c.roll(m, current, n2, n4)
	features.verify(t, n2)
	verifySession(t, n2, oldSession)
	newSession, err := assumeRole(t, n2, features.Tokens["valid"])
	must.Succeed(t, err)
	verifySession(t, n1, newSession)
	m.finishEncryptedUploads(t, n2)
	m.writeSmallEncrypted(t, n2, "new/")
	m.writeLargeEncrypted(t, n2, "new/")
	m.finishEncryptedUploads(t, n1)
	c.addKeyVersion()
	c.rotate(n2)
	c.exerciseMixed(m)
	features.addVersions(m.writer(t, n2, historyBucket), "mixed/")
	c.roll(m, release03, n2)
	m.verify(t, n2) // its cache of bucket keys is empty
	features.verify(t, n2)
	n4.expectFailure(t, "node n2 supports only level 3", "upgrade", "finalize")

	c.roll(m, current, n1, n2, n3)
	n3.expectOutput(t, fmt.Sprint("format level ", format.Newest), "upgrade", "finalize")
	c.verifyShards(m)
	m.verify(t, n1)
	features.verify(t, n3)
	c.stop(syscall.SIGTERM, n1)
	c.start(n1, release03, "--existing")
	c.expectExit(n1, "run the newer objstore")
}

// As from release 0.3, one node goes back halfway.
func TestRollingUpgradeFromRelease02UnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.bootstrap(release02, release02, release02, release02)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	features := c.writeLevel2(m, n1)
	c.awaitHealthy()

	c.roll(m, current, n2, n4)
	features.verify(t, n2)
	c.exerciseMixed(m)
	features.addVersions(m.writer(t, n2, historyBucket), "mixed/")
	c.roll(m, release02, n2)
	features.verify(t, n2)
	n4.expectFailure(t, "node n2 supports only level 2", "upgrade", "finalize")

	c.roll(m, current, n1, n2, n3)
	n3.expectOutput(t, fmt.Sprint("format level ", format.Newest), "upgrade", "finalize")
	c.verifyShards(m)
	m.verify(t, n1)
	features.verify(t, n3)
	c.stop(syscall.SIGTERM, n1)
	c.start(n1, release02, "--existing")
	c.expectExit(n1, "run the newer objstore")
}

func TestUpgradeFromRelease01(t *testing.T) {
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	c.bootstrap(release01, release01, release01, release01)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	old := m.writer(t, n1, versionedBucket)
	old.writeAll("")
	old.put("open", segmentSize)
	c.awaitHealthy()
	c.roll(m, current, c.nodes...)
	old.expectNoVersioning()
	n1.expectOutput(t, "FINALIZED", "upgrade", "finalize")
	c.expectNullVersions(old)
	m.verify(t, c.nodes[1])
	c.stop(syscall.SIGTERM, n1)
	c.expectRefusal(n1, newestFormatRefused)
}

func TestRollingUpgradeRollbackAndFinalizeFromRelease01UnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c := newCluster(t)
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.bootstrap(release01, release01, release01, release01)
	c.awaitHealthy()
	m := manifest{}
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	old := m.writer(t, n1, versionedBucket)
	old.writeAll("")
	old.put("open", segmentSize)
	c.roll(m, current, n2, n4)
	c.exerciseMixed(m)
	n1.expectFailure(t, "older objstore", "upgrade", "status")
	n2.expectFailure(t, "node n1 supports only level 1; node n3 supports only level 1", "upgrade", "finalize")
	key, file := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "backup")
	must.Succeed(t, exec.Command(current.binary(), "admin", "backup", "keygen", key).Run())
	n1.expectFailure(t, "upgrade every node first", "backup", file, "--key-file", key)
	c.roll(m, current, n1, n3)
	n1.expectOutput(t, "format level 1", "backup", file, "--key-file", key)
	n1.expectOutput(t, "Every node can be rolled back", "upgrade", "status")
	n1.expectOutput(t, "not finalized", "info")
	old.expectNoVersioning()

	c.roll(m, release01, c.nodes...)
	c.verifyShards(m)
	m.verify(t, n1)

	c.roll(m, current, c.nodes...)
	c.underLoad(m, func(l *load) {
		l.awaitProgress()
		n3.expectOutput(t, fmt.Sprint("FINALIZED: the cluster is at format level ", format.Newest), "upgrade", "finalize")
	})
	var u admin.Upgrade
	must.Succeed(t, json.Unmarshal([]byte(n4.expectOutput(t, "", "upgrade", "finalize", "--json")), &u))
	if u.Format != format.Newest || len(u.Nodes) != nodeCount {
		t.Fatalf("a repeated finalize reports %+v", u)
	}
	c.expectNullVersions(old)
	c.compareReplicas()
	c.verifyShards(m)

	c.stop(syscall.SIGTERM, c.running()...)
	for _, n := range c.nodes {
		c.expectRefusal(n, newestFormatRefused)
	}
	c.restart(current, c.nodes...)
	m.verify(t, n2)
}

// roll restarts the nodes with another binary, one at a time and under load, and then compares the replicas.
func (c *testCluster) roll(m manifest, to version, nodes ...*node) {
	c.underLoad(m, func(l *load) {
		for _, n := range nodes {
			l.awaitProgress()
			c.stop(syscall.SIGTERM, n)
			l.awaitProgress()
			c.restart(to, n)
			c.awaitHealthy()
		}
	})
	c.compareReplicas()
}

// newestFormatRefused is what release 0.1 says about a finalized folder.
var newestFormatRefused = fmt.Sprintf("read format %d, expected 1", format.Newest)

// expectRefusal starts release 0.1 and waits for it to fail with a message.
func (c *testCluster) expectRefusal(n *node, message string) {
	c.t.Helper()
	c.start(n, release01, "--existing")
	c.expectExit(n, message)
}

// runAdmin runs an admin command of the current version against the node.
func (n *node) runAdmin(t *testing.T, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, current.binary(), slices.Concat([]string{"admin"}, args, []string{"--endpoint", n.Admin()})...)
	cmd.Env = []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}
	if n.TLS != nil {
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+n.TLS.File)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (n *node) expectOutput(t *testing.T, text string, args ...string) string {
	t.Helper()
	out, err := n.runAdmin(t, args...)
	if err != nil || !strings.Contains(out, text) {
		t.Fatalf("admin %v at %s: %v, expected success and %q in:\n%s", args, n.Name, err, text, out)
	}
	return out
}

func (n *node) expectFailure(t *testing.T, text string, args ...string) {
	t.Helper()
	if out, err := n.runAdmin(t, args...); err == nil || !strings.Contains(out, text) {
		t.Fatalf("admin %v at %s: %v, expected a failure and %q in:\n%s", args, n.Name, err, text, out)
	}
}
