package object

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/shard/shardtest"
)

// withSlowNode returns a 2+2 gateway with a node's default delays. Node 3 takes a second to commit or read.
func withSlowNode(t *testing.T) *harness {
	h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, func(c *Config) {
		c.GraceMin = 0
		c.GraceMax = 0
		c.GraceCold = 0
		c.LateMax = 0
		c.WriteIdle = 0
		c.ReadTimeout = 0
	})
	h.nodes.Node(3).SetFault(shardtest.Delay(time.Second, shardtest.OpCommit, shardtest.OpRead))
	return h
}

func simulatedTime(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func TestTheGraceDoesNotGrowWithOneSlowDrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withSlowNode(t), randomBody(1, oneSlab)
		for i := range 20 {
			if took := simulatedTime(func() { h.put("key", body) }); took > h.e.cfg.GraceCold {
				t.Fatalf("PUT %d took %s", i, took)
			}
			h.eventually("the late shard lands", func() bool { return h.pending() == 0 })
		}
	})
}

func TestADriveThatIsSetAsideIsAwaitedOnlyWhenItIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withSlowNode(t), randomBody(1, oneSlab)
		h.e.drives.Slow = func(node ident.Node, _ ident.Drive) bool { return node == 3 }
		for range 10 {
			put := simulatedTime(func() { h.put("key", body) })
			h.eventually("the late shard lands", func() bool { return h.pending() == 0 })
			if get := simulatedTime(func() { h.verify("key", 0, body) }); put+get > 0 {
				t.Fatalf("the PUT waited for %s, and the GET for %s", put, get)
			}
		}
		h.nodes.Node(2).SetFault(shardtest.Hang())
		h.put("needed", body)
		h.nodes.Node(4).SetFault(shardtest.Hang())
		h.verify("needed", 0, body)
	})
}

func TestARaisedGraceAlsoCoversADriveThatIsSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := withSlowNode(t)
		h.e.writer.GraceMin = 2 * time.Second
		h.e.drives.Slow = func(node ident.Node, _ ident.Drive) bool { return node == 3 }
		h.put("key", randomBody(1, oneSlab))
		if h.blob("key").Missing != 0 {
			t.Error("the PUT did not wait for its last shard")
		}
	})
}
