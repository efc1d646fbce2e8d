package compat

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/metadata"
)

const (
	revokedKey    = "revoked" // a master key that was removed
	revokedBucket = "revoked" // its objects need that key
	largeKey      = sseKMS + "large"
)

// unpackEncrypted returns the four stopped nodes of release 0.3.
func unpackEncrypted(t *testing.T) (c *testCluster, m manifest, features level3) {
	c, m = unpack(t, release03, "encrypted")
	c.load(level3File, &features)
	c.useEncryption()
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	return c, m, features
}

// restoreRevokedKey checks that the removed master key is still removed, and adds it again.
func (c *testCluster) restoreRevokedKey(via *node) {
	_, err := via.s3.GetObject(c.t.Context(), &s3.GetObjectInput{Bucket: new(revokedBucket), Key: new("object")})
	wantCode(c.t, err, "KMS.DisabledException")
	must.Succeed(c.t, via.admin.AddMasterKey(c.t.Context(), revokedKey))
	for _, n := range c.running() {
		c.poll("the key to work again", func() error {
			out, err := n.s3.GetObject(c.t.Context(), &s3.GetObjectInput{Bucket: new(revokedBucket), Key: new("object")})
			if err != nil {
				return err
			}
			return out.Body.Close()
		})
	}
}

// awaitLargeRepaired waits for the shards that the archive leaves out. Asking for the report starts their repair.
func (c *testCluster) awaitLargeRepaired() {
	c.poll("the repair of "+largeKey, func() error {
		report, err := c.nodes[0].admin.Object(c.t.Context(), encryptedBucket, largeKey)
		if err == nil && slices.ContainsFunc(report.Shards, func(s admin.ShardReport) bool { return s.State != admin.ShardOK }) {
			err = fmt.Errorf("%+v", report.Shards)
		}
		return err
	})
}

func TestFoldersOfRelease03Open(t *testing.T) {
	c, m, features := unpackEncrypted(t)
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n4 := c.nodes[3]
	var frozen admin.KMSStatus
	c.load(kmsFile, &frozen)
	c.renewCertificates()
	c.open(release03, c.nodes...)
	c.awaitHealthy()
	status, err := n2.admin.KMSStatus(t.Context())
	must.Succeed(t, err)
	wantJSON(t, "the master keys", status.Keys, frozen.Keys)
	c.restoreRevokedKey(n2)
	m.verify(t, n4)
	m.verifyBatches(t, n2)
	features.verify(t, n1)

	c.awaitLargeRepaired()
	m.finishEncryptedUploads(t, n2)
	m.writeSmallEncrypted(t, n4, "new/")
	c.rotate(n1)
	c.awaitHealthy()
	c.verifyShards(m)
	c.compareReplicas()

	c.stop(syscall.SIGTERM, n1) // flushes its rows
	c.stop(syscall.SIGKILL, c.running()...)
	c.checkPebbleFormat()
	n1.expectIndexRows(t)
	c.restart(current, c.nodes[1:]...) // with only the newest master key, and without n1, so that reads also decode parity
	m.verify(t, n2)
	features.verify(t, n4)
}

func TestBackupOfRelease03Restores(t *testing.T) {
	c, m, features := unpackEncrypted(t)
	c.restoreBackup()
	c.restoreRevokedKey(c.nodes[0])
	m.verify(t, c.nodes[3])
	features.verify(t, c.nodes[1])
	m.writeSmallEncrypted(t, c.nodes[2], "new/")
}

func TestFoldersOfRelease03HaveEntriesToReplay(t *testing.T) {
	c, _ := unpack(t, release03, "encrypted")
	kinds := map[string]int{}
	for _, n := range c.nodes {
		n.unappliedEntries(t, kinds)
	}
	want := []string{"set_master_key", "mark_encrypted", "put_provider", "put_role", "set_ownership"}
	for op := metadata.OpIndexBlobs; op <= metadata.OpSetBucketKey; op++ {
		want = append(want, fmt.Sprintf("op %d", op))
	}
	for _, kind := range want {
		if kinds[kind] == 0 {
			t.Errorf("no node has %q to replay", kind)
		}
	}
	t.Log(kinds)
}
