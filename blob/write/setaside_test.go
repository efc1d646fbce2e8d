package write_test

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/object"
	"objstore/shard/shardtest"
)

// withSlowNode returns a 2+2 gateway with a node's default delays. Node 3 takes a second to commit or read.
func withSlowNode(t *testing.T) *blobtest.Harness {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, func(c *object.Config) {
		c.GraceMin = 0
		c.GraceMax = 0
		c.GraceCold = 0
		c.LateMax = 0
		c.WriteIdle = 0
		c.ReadTimeout = 0
	})
	h.Nodes.Node(3).SetFault(shardtest.Delay(time.Second, shardtest.OpCommit, shardtest.OpRead))
	return h
}

func TestTheGraceDoesNotGrowWithOneSlowDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withSlowNode(t), blobtest.RandomBody(1, blobtest.OneSlab)
		for i := range 20 {
			if took := blobtest.SimulatedTime(func() { h.Put("key", body) }); took > h.Writer.GraceCold {
				t.Fatalf("PUT %d took %s", i, took)
			}
			h.Eventually("the late shard lands", func() bool { return h.RepairRows() == 0 })
		}
	})
}

func TestADriveThatIsSetAsideIsAwaitedOnlyWhenItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withSlowNode(t), blobtest.RandomBody(1, blobtest.OneSlab)
		h.Drives.Slow = func(node ident.Node, _ ident.Drive) bool { return node == 3 }
		for range 10 {
			put := blobtest.SimulatedTime(func() { h.Put("key", body) })
			h.Eventually("the late shard lands", func() bool { return h.RepairRows() == 0 })
			if get := blobtest.SimulatedTime(func() { h.Verify("key", 0, body) }); put+get > 0 {
				t.Fatalf("the PUT waited for %s, and the GET for %s", put, get)
			}
		}
		h.Nodes.Node(2).SetFault(shardtest.Hang())
		h.Put("needed", body)
		h.Nodes.Node(4).SetFault(shardtest.Hang())
		h.Verify("needed", 0, body)
	})
}

func TestARaisedGraceAlsoCoversADriveThatIsSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := withSlowNode(t)
		h.Writer.GraceMin = 2 * time.Second
		h.Drives.Slow = func(node ident.Node, _ ident.Drive) bool { return node == 3 }
		h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab))
		if h.Blob("key").Missing != 0 {
			t.Error("the PUT did not wait for its last shard")
		}
	})
}
