package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

// With its port closed on every node, gossip calls all nodes dead, although they reach each other.
func TestAllWorkGoesOnWhileGossipCallsEveryNodeDead(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, env: []string{"OBJ_REBUILD_AFTER=15s"}})
	c.join(c.newMachine("n5"))
	l, via := c.newLedger(2), c.all[0]
	l.awaitServing(c.all...)
	seen := make([]int, len(c.all))
	for i, m := range c.all {
		seen[i] = len(readLog(m.server.Log))
		c.closePort(m, gossipPort)
	}
	c.await("gossip to lose most nodes", func() error {
		for i, m := range c.all {
			if n := bytes.Count(readLog(m.server.Log)[seen[i]:], []byte("alive=false")); n < len(c.all)-2 {
				return fmt.Errorf("%s has lost %d", m.Name, n)
			}
		}
		return nil
	})
	l.awaitServing(c.all...)

	// Moves, and the controller: n4 gives up its shards and its metadata replicas.
	c.run("admin", "node", "drain", "n4", "--wait=false", "--dir", c.dir)
	c.awaitStatus(via, "n4 to hold nothing", func(info *admin.Info) bool {
		id := nodeNamed(info, "n4").ID
		return shardsOn(info, "n4") == 0 && !slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool {
			return g.ID != 0 && slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Node == id })
		})
	})
	c.awaitRebalance(t, "the end of the moves", isIdle)

	// Repair: only the drive that has a corrupt block can tell when it is well again.
	makeRawBucket(t, l.rc, via.S3, "plain")
	mustAnswer(t, l.rc.settled(t, via.S3, http.MethodPut, "plain", "key", rawBody("key", shardedSize)), http.StatusOK)
	c.await("all shards", func() error { return c.allOK("plain", "key") })
	shards, err := c.shards("plain", "key")
	c.must(err)
	c.must(flip(shards[0].Path, shards[0].Offset+headerBytes))
	c.await("the repair of the shard", func() error {
		if _, err := l.rc.do(t.Context(), via.S3, http.MethodGet, "plain", "key", "", nil, "Range", "bytes=0-9"); err != nil {
			return err
		}
		return c.allOK("plain", "key")
	})

	// Garbage collection.
	mustAnswer(t, l.rc.settled(t, via.S3, http.MethodDelete, "plain", "key", nil), http.StatusNoContent)
	c.await("the collection of the deleted object", func() error {
		n, err := c.metric("objstore_repair_garbage_blobs_total")
		if err == nil && n == 0 {
			err = fmt.Errorf("%v blobs were collected", n)
		}
		return err
	})

	c.awaitStatus(via, "no drive that is out or due to go out", func(info *admin.Info) bool {
		return !slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Out || !d.RebuildAt.IsZero() })
	})
	l.verify(c.all...)
}
