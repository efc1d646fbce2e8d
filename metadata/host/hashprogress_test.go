package host

import (
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
)

// awaitRest waits until every replica has passed a check, and none is due or missed.
func (c *cluster) awaitRest() {
	c.tb.Helper()
	c.until("the checks to rest", func() bool {
		for _, h := range c.hosts {
			if s := h.Status()[0]; s.HashChecks == 0 || s.MissedHashChecks != 0 || c.onLoop(h, (*replica).hashDue) {
				return false
			}
		}
		return true
	})
}

// missedAfterTicks returns how many checks a replica counts as missed after many more intervals.
func (c *cluster) missedAfterTicks(h *testHost) (missed int) {
	c.onLoop(h, func(r *replica) bool {
		for range 100 {
			h.core.tickHashProgress(r)
		}
		missed = r.hashProgress.missed
		return true
	})
	return missed
}

func TestChecksAreMissedOnlyWhileTheyAreDue(t *testing.T) {
	for _, nodes := range [][]ident.Node{{1}, {1, 2, 3}} {
		var stopped atomic.Bool
		c := newCluster(t, len(nodes), func(_ ident.Node, cfg *Config) {
			cfg.HashTicks = 3
			cfg.HashChecks = func() bool { return !stopped.Load() }
		})
		c.bootstrap(nodes...)
		c.set(1, 1, "key")
		c.awaitRest()
		for n, h := range c.hosts {
			if missed := c.missedAfterTicks(h); missed != 0 {
				t.Errorf("node %d of an idle group has missed %d checks", n, missed)
			}
		}
		stopped.Store(true)
		c.set(1, 1, "later")
		for _, h := range c.hosts {
			c.until("missed checks", func() bool { return h.Status()[0].MissedHashChecks >= 3 })
		}
		stopped.Store(false)
		c.awaitRest()
	}
}

func TestNoCheckIsMissedWhenTheyAreOff(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	c.set(1, 1, "key")
	if missed := c.missedAfterTicks(c.leader()); missed != 0 {
		t.Errorf("%d checks were missed", missed)
	}
}

func TestARestartedFollowerOfAnIdleGroupMissesNoCheck(t *testing.T) {
	c := newCluster(t, 3, func(_ ident.Node, cfg *Config) { cfg.HashTicks = 3 })
	c.bootstrap(1, 2, 3)
	c.set(1, 1, "key")
	c.awaitRest()
	follower := c.leader().cfg.Node%3 + 1
	c.close(follower)
	c.open(follower)
	h := c.hosts[follower]
	c.until("the follower to rest", func() bool { return h.Status()[0].Leader != 0 && c.missedAfterTicks(h) == 0 })
}

// Reports are sent once. If they are lost, no write may come to start the next check.
func TestAnIdleGroupRepeatsACheckThatWasNotVerified(t *testing.T) {
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) { cfg.HashTicks = 3 })
	c.bootstrap(1)
	c.set(1, 1, "key")
	c.awaitRest()
	h := c.leader()
	before := h.Status()[0].HashChecks
	c.onLoop(h, func(r *replica) bool {
		r.hashProgress.settled -= 2
		return true
	})
	c.until("another check", func() bool { return h.Status()[0].HashChecks > before })
}
