package compat

import (
	"bytes"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/test/must"
	"objstore/metadata"
	"objstore/metadata/host/hosttest"
)

// unpackSealed returns the four stopped nodes of release 0.4, without their node key set.
func unpackSealed(t *testing.T) (c *testCluster, m manifest, features *level4) {
	c, m = unpack(t, release04, "sealed")
	c.load(level4File, &features)
	return c, m, features
}

func TestFoldersOfRelease04Open(t *testing.T) {
	c, m, features := unpackSealed(t)
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n4 := c.nodes[3]
	c.start(n1, current, "--existing")
	c.expectExit(n1, "OBJ_NODE_KEY_FILE is not set")

	r := startReceivers(t, current)
	c.useNodeKey()
	c.renewCertificates()
	c.open(release04, c.nodes...)
	c.awaitHealthy()
	var frozen admin.ClusterKeys
	c.load(clusterKeysFile, &frozen)
	keys, err := n2.admin.ClusterKeys(t.Context())
	must.Succeed(t, err)
	wantJSON(t, "the cluster's keys", keys, frozen)
	c.poll("a command to use the sealed root key", func() error { // once the node has noted where its key now is
		_, err := n1.Run(t.Context(), "admin", "target", "list", "--dir", n1.Dirs[0])
		return err
	})
	features.repeatWrites(t, n2)
	features.verify(t, n1)
	verifyRetired(t, n2)
	m.verify(t, n4)
	c.awaitDelivered(m, features.backlog, r)

	c.rotateClusterKeys(n2)
	m.writer(t, n4, bucketName(0)).finishUploads()
	c.awaitHealthy()
	c.verifyShards(m)
	c.compareReplicas()

	c.stop(syscall.SIGKILL, c.nodes...)
	c.checkPebbleFormat()
	c.restart(current, c.nodes[1:]...) // without n1, so that reads also decode parity
	features.addBacklog(m.writer(t, n4, sourceBucket), "new/")
	c.awaitDelivered(m, features.backlog, r)
	m.verify(t, n2)
	features.verify(t, n4)
}

func TestBackupOfRelease04Restores(t *testing.T) {
	c, m, features := unpackSealed(t)
	n1, n2 := c.nodes[0], c.nodes[1]
	r := startReceivers(t, current)
	c.useNodeKey()
	c.restoreBackup()
	features.repeatWrites(t, n1)
	features.verify(t, n2)
	verifyRetired(t, n2)
	m.verify(t, c.nodes[3])
	features.addBacklog(m.writer(t, n2, sourceBucket), "new/")
	n1.expectOutput(t, "", "replication", "resume", sourceBucket) // a recovery pauses it
	c.awaitDelivered(m, features.backlog, r)
}

// The frozen deadline has passed, so a running leader may remove the outcomes at any time. This test
// therefore repeats the writes on the rows of the node that stopped cleanly, at a time before it.
func TestWriteIDsOfRelease04AreRecognized(t *testing.T) {
	const stateRow = 1
	c, _, features := unpackSealed(t)
	groups := map[uint32]*hosttest.Rows{}
	scanStore(t, filepath.Join(c.nodes[1].Dirs[0], "meta/state"), stateRow, func(group uint32, key, value []byte) {
		if groups[group] == nil {
			groups[group] = hosttest.NewRows()
		}
		must.Succeed(t, groups[group].Set(bytes.Clone(key), bytes.Clone(value)))
	})
	view, err := cluster.LoadView(groups[0])
	must.Succeed(t, err)
	id, err := ident.Parse(writeID)
	must.Succeed(t, err)

	repeated := 0
	for i := range groupCount {
		bucket := view.Buckets[bucketName(i)]
		span := bucket.Spans[0]
		rows := groups[uint32(span.Group)]
		if rows == nil { // the node has no replica of this group
			continue
		}
		put := metadata.Command{Op: metadata.OpPut, RequestID: ident.New(), Bucket: bucket.ID, Generation: span.Generation,
			Epoch: view.Epoch, Now: time.Unix(features.Deadline, 0).Add(-time.Minute).UnixMilli(),
			Key: onceKey, Body: body(onceKey, 100), Version: &metadata.Version{ID: ident.New(), Size: 100, ETag: "second"},
			WriteID: metadata.WriteID{ID: id, Deadline: features.Deadline}}
		const laterIndex = 10_000
		data, err := metadata.NewMachine().Apply(rows, span.Group, laterIndex, put.Append(nil))
		must.Succeed(t, err)
		res, err := metadata.DecodeResult(data)
		must.Succeed(t, err)
		if !res.Repeated || fmt.Sprintf("%q", res.ETag) != features.FirstETag {
			t.Errorf("the write in %s got %+v, want the first outcome", bucketName(i), res)
		}
		repeated++
	}
	if repeated == 0 {
		t.Fatal("the node has none of the buckets")
	}
}

func TestFoldersOfRelease04HaveEntriesToReplay(t *testing.T) {
	c, _, _ := unpackSealed(t)
	kinds := map[string]int{}
	for _, n := range c.nodes {
		n.unappliedEntries(t, kinds)
	}
	want := []string{"rotate_keys", "reseal_keys", "put_target", "retire_profile", "finish_retirement"}
	for _, op := range []metadata.Op{
		metadata.OpReplaceBlob, metadata.OpSetNotifications, metadata.OpSetReplication, metadata.OpReplicationProgress,
	} {
		want = append(want, fmt.Sprintf("op %d", op))
	}
	for _, kind := range want {
		if kinds[kind] == 0 {
			t.Errorf("no node has %q to replay", kind)
		}
	}
	t.Log(kinds)
}
