package compat

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/metadata"
)

// unpackMoving returns the five stopped nodes of release 0.2.
func unpackMoving(t *testing.T) (c *testCluster, m manifest, features level2) {
	c, m = unpack(t, release02, "moving")
	c.addNode()
	c.load(level2File, &features)
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	return c, m, features
}

// awaitUnfinishedMoves waits until moves have started, and a pause keeps them from ending.
func (c *testCluster) awaitUnfinishedMoves() {
	c.t.Helper()
	c.awaitRebalance("unfinished moves", func(r *admin.Rebalance) bool {
		return r.Paused && slices.ContainsFunc(r.Moves, func(m admin.MoveCount) bool { return m.Started > 0 })
	})
}

func TestFoldersOfRelease02Open(t *testing.T) {
	c, m, features := unpackMoving(t)
	n1, n5 := c.nodes[0], c.nodes[4]
	c.renewCertificates()
	c.setenv("OBJ_LIFECYCLE_INTERVAL=1s")
	c.open(release02, c.nodes...)
	c.awaitUnfinishedMoves()
	c.awaitExpiry(m)
	m.verify(t, n5)
	features.verify(t, n1)

	before := c.shardsOn(n5.Name)
	n1.expectOutput(t, "", "rebalance", "resume")
	c.awaitRebalance("the moves to end", func(r *admin.Rebalance) bool { return r.State == admin.RebalanceIdle })
	if after := c.shardsOn(n5.Name); after <= before {
		t.Errorf("n5 had %d shards before the moves ended, and has %d now", before, after)
	}
	m.writer(t, n5, bucketName(0)).finishUploads()
	features.addVersions(m.writer(t, n5, historyBucket), "new/")
	c.awaitHealthy()
	c.verifyShards(m)
	c.compareReplicas()

	c.stop(syscall.SIGKILL, c.nodes...)
	c.checkPebbleFormat()
	c.restart(current, c.nodes[1:]...) // without n1, so that reads also decode parity
	m.verify(t, n5)
	features.verify(t, n5)
}

func TestBackupOfRelease02Restores(t *testing.T) {
	c, m, features := unpackMoving(t)
	c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	c.restoreBackup()
	m.verify(t, c.nodes[4])
	features.verify(t, c.nodes[1])
	m.writer(t, c.nodes[2], bucketName(1)).writeBasic("new/")
}

// The release had already flushed the other commands of level 2, which only internal/test/applylog replays.
func TestFoldersOfRelease02HaveEntriesToReplay(t *testing.T) {
	c, _, _ := unpackMoving(t)
	kinds := map[string]int{}
	for _, n := range c.nodes {
		n.unappliedEntries(t, kinds)
	}
	for _, kind := range []string{"start_moves", "finish_moves", "set_setting", "range check", fmt.Sprintf("op %d", metadata.OpDeleteVersion)} {
		if kinds[kind] == 0 {
			t.Errorf("no node has %q to replay", kind)
		}
	}
	t.Log(kinds)
}
