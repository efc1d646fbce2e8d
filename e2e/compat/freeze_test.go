package compat

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

var freeze = flag.Bool("freeze", false, "regenerate the archives in testdata with a release's binary")

func onlyToFreeze(t *testing.T) {
	if !*freeze {
		t.Skip("scripts/freeze-release runs this")
	}
}

// TestFreezeLevel5 archives a cluster that uses the features of level 5, with a backup. Its groups have
// seven voters in three racks, and a ninth node waits for a label.
func TestFreezeLevel5(t *testing.T) {
	onlyToFreeze(t)
	c, m := newCluster(t), manifest{}
	n1, n2 := c.nodes[0], c.nodes[1]
	c.addRackNodes()
	c.labelRacks()
	c.bootstrap(slices.Repeat([]version{release05}, labelledNodes)...)
	c.awaitVoters(7)
	c.join(c.unlabelled(), release05, "")
	c.awaitReady()
	c.awaitHealthy()
	for i := range groupCount {
		m.writer(t, n1, bucketName(i)).put("old/segment", segmentSize)
	}
	w := m.writer(t, c.unlabelled(), bucketName(0))
	w.writeBasic("old/")
	w.openUpload("old/open", types.ChecksumTypeFullObject, partSize)
	features := c.writeLevel5(m, n1, startReceivers(t, release05))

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
	c.archive(release05, "racks", m)
}

// TestFreezeLevel4 archives a sealed cluster that uses the features of level 4, with a backup and its node key. One rotation
// of the cluster's keys is complete, and the next waits for sessions to end. Neither target has received anything.
func TestFreezeLevel4(t *testing.T) {
	onlyToFreeze(t)
	c, m := newCluster(t), manifest{}
	n1, n2 := c.nodes[0], c.nodes[1]
	c.useNodeKey()
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	c.bootstrap(release04, release04, release04, release04)
	c.awaitHealthy()
	c.writeAndRetire(m, n1)
	features := c.writeLevel4(m, n1, startReceivers(t, release04))
	c.rotateClusterKeys(n1)
	c.poll("the next rotation to wait", func() error {
		keys, err := n1.admin.RotateClusterKeys(t.Context(), admin.RotateRequest{Start: true, From: 1})
		if err == nil && (keys.Generation != 2 || keys.SessionsEnd.IsZero()) {
			err = fmt.Errorf("%+v", keys)
		}
		return err
	})
	keys, err := n1.admin.ClusterKeys(t.Context())
	must.Succeed(t, err)

	c.awaitHealthy()
	m.verify(t, n2)
	features.verify(t, n2)
	verifyRetired(t, n2)
	c.awaitUndelivered(features.backlog)
	c.saveBackup(n1)
	c.stop(syscall.SIGTERM, n2)
	c.stop(syscall.SIGKILL, c.running()...)
	c.save(level4File, features)
	c.save(clusterKeysFile, keys)
	c.archive(release04, "sealed", m)
}

// TestFreezeLevel3 archives a cluster that uses the features of levels 2 and 3, with a backup and its key file. One rotation
// of the master keys is complete, the next has been prepared in the key file, and one master key has been removed.
func TestFreezeLevel3(t *testing.T) {
	onlyToFreeze(t)
	c, m := newCluster(t), manifest{}
	n1, n2 := c.nodes[0], c.nodes[1]
	c.useEncryption()
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.bootstrap(release03, release03, release03, release03)
	for i := range groupCount {
		m.writer(t, n1, bucketName(i)).put("plain", segmentSize)
	}
	features := c.writeLevel3(m, n1)
	m.writer(t, n2, encryptedBucket).put(largeKey, 2<<20+17) // just large enough for shards in files
	c.addKeyVersion()
	c.rotate(n1)

	must.Succeed(t, n1.admin.AddMasterKey(t.Context(), revokedKey))
	revoked := m.writer(t, n1, revokedBucket)
	revoked.encryptByDefault(revokedKey)
	revoked.put("object", 100)
	c.awaitHealthy()
	m.verify(t, n2)
	features.verify(t, n2)
	must.Succeed(t, n1.admin.RemoveMasterKey(t.Context(), revokedKey, true))
	c.addKeyVersion()
	status, err := n1.admin.KMSStatus(t.Context())
	must.Succeed(t, err)
	large, err := n1.admin.Object(t.Context(), encryptedBucket, largeKey)
	must.Succeed(t, err)
	c.saveBackup(n1)

	c.stop(syscall.SIGTERM, n2)
	c.stop(syscall.SIGKILL, c.running()...)
	for _, parity := range large.Shards[2:] { // they would double the size of the archive
		must.Succeed(t, os.Remove(parity.Path))
	}
	c.save(level3File, features)
	c.save(kmsFile, status)
	c.archive(release03, "encrypted", m)
}

// TestFreezeLevel2 archives a cluster that uses the features of level 2, in the middle of its growth to five nodes. The
// archive includes a backup.
func TestFreezeLevel2(t *testing.T) {
	onlyToFreeze(t)
	c, m := newCluster(t), manifest{}
	n1, n5 := c.nodes[0], c.addNode()
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off", "OBJ_MOVE_RATE_BYTES=64KiB")
	c.bootstrap(release02, release02, release02, release02)
	m.writer(t, n1, bucketName(0)).writeAll("old/")
	for i := 1; i < groupCount; i++ {
		m.writer(t, c.nodes[i], bucketName(i)).writeBasic("old/")
	}
	features := c.writeLevel2(m, n1)
	c.awaitHealthy()

	c.join(n5, release02, "")
	c.awaitReady()
	c.poll("a shard to move", func() error {
		if c.shardsOn(n5.Name) == 0 {
			return errors.New("n5 has none")
		}
		return nil
	})
	_, err := n1.Run(t.Context(), "admin", "rebalance", "pause", "--dir", n1.Dirs[0])
	must.Succeed(t, err)
	c.awaitUnfinishedMoves()
	features.addVersions(m.writer(t, n5, historyBucket), "moving/")
	c.awaitHealthy()

	c.saveBackup(n1)
	m.verify(t, n5)
	features.verify(t, n5)
	c.stop(syscall.SIGTERM, c.nodes[1])
	c.stop(syscall.SIGKILL, c.running()...)
	c.save(level2File, features)
	c.archive(release02, "moving", m)
}

func TestFreezeLevel1(t *testing.T) {
	onlyToFreeze(t)
	t.Run("stopped", func(t *testing.T) { freezeUsed(t, "stopped", syscall.SIGTERM) })
	t.Run("killed", func(t *testing.T) { freezeUsed(t, "killed", syscall.SIGKILL) })
	t.Run("killed-early", freezeEarly)
}

// freezeUsed archives a cluster with a long history. It ends with n4 down, so that shards are missing and garbage is pending.
func freezeUsed(t *testing.T, name string, signal syscall.Signal) {
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	n2.Env = append(n2.Env, "OBJ_S3_ETAG=fast")
	c.bootstrap(release01, release01, release01, release01)
	m.writer(t, n1, bucketName(0)).writeAll("old/")
	for i := 1; i < groupCount; i++ {
		m.writer(t, c.nodes[i], bucketName(i)).writeBasic("old/")
	}
	m.writer(t, n1, "deleted").put("object", segmentSize)
	m.deleteBucket(t, n1, "deleted")
	m.writer(t, n1, "empty")

	// A clean restart moves n3's log from the write-ahead log into tables.
	c.awaitHealthy()
	c.stop(syscall.SIGTERM, n3)
	c.restart(release01, n3)
	c.awaitHealthy()
	c.replaceNode(n4)
	c.loseObject(m.writer(t, n1, bucketName(1)), "lost")

	c.stop(signal, n4)
	m.writer(t, n1, bucketName(2)).writeAll("degraded/")
	c.compareReplicas()
	m.verify(t, n3)
	m.writer(t, n2, bucketName(3)).put("last", segmentSize)
	c.stop(signal, n1, n2, n3)
	c.archive(release01, name, m)
}

// freezeEarly kills a new cluster, so that the creation and removal of buckets and a fence are left to replay.
func freezeEarly(t *testing.T) {
	c, m := newCluster(t), manifest{}
	c.bootstrap(release01, release01, release01, release01)
	for i := range groupCount {
		m.writer(t, c.nodes[0], bucketName(i)).put("object", segmentSize)
	}
	c.awaitHealthy()
	m.deleteBucket(t, c.nodes[0], "deleted")
	c.fence(c.nodes[3])
	c.stop(syscall.SIGKILL, c.nodes...)
	c.archive(release01, "killed-early", m)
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

func (c *testCluster) fence(n *node) {
	c.poll("the fence", func() error {
		_, err := c.nodes[0].admin.Drive(c.t.Context(), admin.DriveRequest{Op: admin.DriveFence, Drive: uint32(1 + slices.Index(c.nodes, n))})
		return err
	})
}

// replaceNode loses a node for good, fences its drive and joins an empty node in its place.
func (c *testCluster) replaceNode(n *node) {
	c.stop(syscall.SIGKILL, n)
	must.Succeed(c.t, os.RemoveAll(n.Dirs[0]))
	c.fence(n)
	c.join(n, n.version, n.Name)
	c.awaitReady()
	c.awaitHealthy()
}

// loseObject stores an object, removes three of its four shards and waits until repair gives up.
func (c *testCluster) loseObject(w writer, key string) {
	w.put(key, fileSize)
	c.awaitHealthy()
	report, err := c.nodes[0].admin.Object(c.t.Context(), *w.bucket, key)
	must.Succeed(c.t, err)
	for _, s := range report.Shards[1:] {
		must.Succeed(c.t, os.Remove(s.Path))
	}
	_, err = c.nodes[0].admin.Object(c.t.Context(), *w.bucket, key) // reports the damage
	must.Succeed(c.t, err)
	c.awaitInfo("lost shards", func(_ *node, info admin.Info) bool { return info.Repair.Lost == 3 })
	w.Objects[key] = object{Headers: w.Objects[key].Headers, Lost: true}
}
