package compat

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// awaitGoodShards waits until every shard of an object has been verified. That also starts the
// repair of a bad one.
func (c *testCluster) awaitGoodShards(key string) (shards []admin.ShardReport) {
	c.t.Helper()
	c.poll("good shards of "+key, func() error {
		report, err := c.nodes[0].admin.Object(c.t.Context(), bucketName(0), key)
		shards = report.Shards
		if err == nil && slices.ContainsFunc(shards, func(s admin.ShardReport) bool { return s.State != admin.ShardOK }) {
			err = fmt.Errorf("it has %+v", shards)
		}
		return err
	})
	return shards
}

func isRecord(s admin.ShardReport) bool { return s.Offset > 0 }

func TestShardsOfOneMiBBecomeRecordsOnlyAfterFinalizing(t *testing.T) {
	const size = 2 << 20 // at 2+2
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	c.bootstrap(release06, release06, release06, release06)
	w := m.writer(t, n1, bucketName(0))
	w.put("old", size)
	c.stop(syscall.SIGTERM, c.running()...)
	c.restart(current, c.nodes...)
	w.put("unfinalized", size)
	if shards := c.awaitGoodShards("unfinalized"); slices.ContainsFunc(shards, isRecord) {
		t.Fatalf("at level 5 the shards are %+v", shards)
	}

	c.poll("finalizing", func() error { return n1.succeeds(t, "upgrade", "finalize") })
	c.poll("every node to write records", func() error { // a slow upload makes files too
		w.put("new", size)
		if slices.ContainsFunc(c.awaitGoodShards("new"), func(s admin.ShardReport) bool { return !isRecord(s) }) {
			return errors.New("a shard is a file")
		}
		return nil
	})

	for _, key := range []string{"old", "new"} {
		damaged := c.awaitGoodShards(key)[0]
		f, err := os.OpenFile(damaged.Path, os.O_WRONLY, 0)
		must.Succeed(t, err)
		_, err = f.WriteAt(make([]byte, 4096), damaged.Offset+damaged.Length/2)
		must.Succeed(t, errors.Join(err, f.Close()))
		if repaired := c.awaitGoodShards(key)[0]; isRecord(repaired) != isRecord(damaged) {
			t.Errorf("%+v was repaired as %+v", damaged, repaired)
		}
	}

	if testcluster.SoakSize(false, true) {
		c.expectMovesToWriteRecords("old", "unfinalized", "new")
	}
	m.verify(t, n1)
}

func (c *testCluster) expectMovesToWriteRecords(keys ...string) {
	t, n1 := c.t, c.nodes[0]
	c.join(c.addNode(), current, "")
	c.awaitReady()
	c.poll("n5 to be active", func() error { return n1.succeeds(t, "node", "activate", "n5") })
	c.poll("the drain to start", func() error { return n1.succeeds(t, "node", "drain", "n4") })
	for _, key := range keys {
		c.poll(key+" to have a record on n5", func() error {
			shards := c.awaitGoodShards(key)
			if !slices.ContainsFunc(shards, func(s admin.ShardReport) bool { return s.Node == "n5" && isRecord(s) }) {
				return fmt.Errorf("it has %+v", shards)
			}
			return nil
		})
	}
}
