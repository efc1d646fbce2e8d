package compat

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// Nodes go to this version one by one, all go back, and all go forward again. Each version uses the
// rules and the imported identities that the other has stored. Then the upgrade is finalized.
func TestRollingUpgradeAndRollbackUnderLoad(t *testing.T) {
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.bootstrap(previous, previous, previous, previous)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	r := startReceivers(t, previous)
	m.storeRefusedPolicies(t, n1)
	features := c.writeLevel5(m, n1, r)
	c.awaitHealthy()

	c.roll(m, current, n2, n4)
	verifyRefusedPolicies(t, n2)
	features.verify(t, n2)
	features.addBacklog(m.writer(t, n2, sourceBucket), "mixed/")
	c.exerciseMixed(m)
	n2.expectFailure(t, fmt.Sprint("node n1 supports only level ", previous.level()), "upgrade", "finalize")

	c.roll(m, current, n1, n3)
	verifyRefusedPolicies(t, n1)
	c.allowRules(m, features, r)
	features.continueImport(t, n3, r)
	r.setRules(m, asAuthor(n3))
	c.denyRules(m, features, n3, "new/")
	m.writer(t, n3, bucketName(1)).putStamped("new/stamped")
	m.writer(t, n3, bucketName(1)).put("new/mib", mibShards)
	n3.expectOutput(t, "Every node can be rolled back", "upgrade", "status")

	c.roll(m, previous, c.nodes...)
	c.allowRules(m, features, r)
	c.verifyShards(m)
	features.verify(t, n4)
	verifyRefusedPolicies(t, n4)
	m.verify(t, n1)

	c.roll(m, current, c.nodes...)
	c.underLoad(m, func(l *load) {
		l.awaitProgress()
		n3.expectOutput(t, fmt.Sprint("FINALIZED: the cluster is at format level ", current.level()), "upgrade", "finalize")
		for _, n := range c.nodes {
			n.expectRefusalByGroup0(t)
			m.writer(t, n, bucketName(1)).put("finalized/"+n.Name, mibShards)
			l.awaitProgress()
		}
	})
	c.compareReplicas()
	c.stop(syscall.SIGTERM, c.nodes...)
	c.expectLockedOut(c.nodes...)
	c.restart(current, c.nodes...)
	c.verifyShards(m)
	features.verify(t, n2)
	m.verify(t, n4)
}

// expectLockedOut checks that the last release refuses the folders of stopped nodes.
func (c *testCluster) expectLockedOut(nodes ...*node) {
	for _, n := range nodes {
		c.start(n, previous, "--existing")
		c.expectExit(n, fmt.Sprint("format level ", current.level()))
	}
}

// expectRefusalByGroup0 sends a command that only apply refuses.
func (n *node) expectRefusalByGroup0(t *testing.T) {
	n.expectFailure(t, "nobody", "user", "disable", "nobody")
}

// The frozen cluster runs the release again, and its nine nodes go to this version and back.
func TestSevenVotersRollForwardAndBackUnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c, m, features := unpackRacks(t, previous)
	c.labelRacks()
	c.renewCertificates()
	c.restart(previous, c.nodes...)
	c.awaitHealthy()
	for _, v := range []version{current, previous} {
		c.roll(m, v, c.nodes...)
		c.verifyRacks()
		c.verifyShards(m)
		features.verify(t, c.nodes[1])
		m.verify(t, c.unlabelled())
	}
}

// Half the nodes of a sealed cluster go to this version, and one goes back. The versions rotate the cluster's keys
// and retire a profile together. Both recognize the write IDs from before, and add to a backlog that is delivered at the end.
func TestASealedClusterRollsForwardAndBackUnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.useNodeKey()
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	c.bootstrap(previous, previous, previous, previous)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i))
	}
	r := startReceivers(t, previous)
	features := c.writeLevel4(m, n1, r)
	c.awaitHealthy()

	c.roll(m, current, n2, n4)
	features.repeatWrites(t, n2)
	features.addBacklog(m.writer(t, n2, sourceBucket), "mixed/")
	c.rotateClusterKeys(n2)
	c.writeAndRetire(m, n2)
	c.roll(m, previous, n2)
	features.repeatWrites(t, n2)
	features.verify(t, n2)
	c.awaitUndelivered(features.backlog)

	r.start(previous)
	c.awaitDelivered(m, features.backlog, r)
	c.verifyShards(m)
	features.repeatWrites(t, n3)
	features.verify(t, n3)
	verifyRetired(t, n3)
	m.verify(t, n1)
}

// Nodes go to this version one by one. Halfway, one goes back, so the release also opens what this version wrote. Each
// version reads the other's encrypted objects, completes its uploads and accepts its sessions.
func TestAnEncryptedClusterRollsForwardAndBackUnderLoad(t *testing.T) {
	testcluster.Soak(t)
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.useEncryption()
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.bootstrap(previous, previous, previous, previous)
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
	c.roll(m, previous, n2)
	m.verify(t, n2) // its cache of bucket keys is empty
	features.verify(t, n2)

	c.roll(m, current, n1, n2, n3)
	c.verifyShards(m)
	m.verify(t, n1)
	features.verify(t, n3)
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
			n.expectRefusalByGroup0(c.t)
		}
	})
	c.compareReplicas()
}

// runAdmin runs an admin command of the current version against the node. A node of a release
// before the last gets the command of its own version.
func (n *node) runAdmin(t *testing.T, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	binary := current.binary()
	if n.version != previous {
		binary = n.Binary
	}
	cmd := exec.CommandContext(ctx, binary, slices.Concat([]string{"admin"}, args, []string{"--endpoint", n.Admin()})...)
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
