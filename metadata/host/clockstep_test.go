package host

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const tenYearsMS = 10 * 365 * 24 * 3600 * 1000

// stampChecker counts the entries that get a time more than an hour from the real one.
type stampChecker struct {
	register
	wrong *atomic.Int64
}

func (m *stampChecker) Stamp(data []byte, nowMS int64) []byte {
	if time.Since(time.UnixMilli(nowMS)).Abs() > time.Hour {
		m.wrong.Add(1)
	}
	return data
}

// newStampCluster starts a group on all nodes, and fails the test if an entry gets a wrong time.
func newStampCluster(t *testing.T, nodes int) *cluster {
	var wrong atomic.Int64
	c := newCluster(t, nodes, func(_ ident.Node, cfg *Config) {
		cfg.StateMachines = func(ident.Group) StateMachine { return &stampChecker{wrong: &wrong} }
	})
	t.Cleanup(func() {
		if n := wrong.Load(); n > 0 {
			t.Errorf("%d entries were stamped with a wrong time", n)
		}
	})
	c.bootstrap([]ident.Node{1, 2, 3}[:nodes]...)
	c.set(1, 1, "a")
	return c
}

// bothWays runs f with a clock error of ten years in each direction.
func bothWays(t *testing.T, f func(t *testing.T, errorMS int64)) {
	for name, errorMS := range map[string]int64{"ahead": tenYearsMS, "behind": -tenYearsMS} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f(t, errorMS)
		})
	}
}

func TestAClockStepOnTheLeaderReachesNoEntry(t *testing.T) {
	for _, tt := range []struct{ nodes, down int }{{3, 0}, {3, 1}, {2, 0}} {
		t.Run(fmt.Sprintf("%d nodes, %d down", tt.nodes, tt.down), func(t *testing.T) {
			bothWays(t, func(t *testing.T, errorMS int64) {
				c := newStampCluster(t, tt.nodes)
				if tt.down > 0 {
					c.close(3)
				}
				c.until("all nodes to have compared clocks", c.clocksConfirmed)
				l := c.leader()
				l.offset.Store(errorMS)
				if _, err := l.Propose(c.ctx(), c.group, command(opSet, 2, 0, 2, "a")); isClockError(err) {
					t.Errorf("the leader refused a write right after the step: %v", err)
				}
				c.set(3, 3, "a")
			})
		})
	}
}

func (c *cluster) clocksConfirmed() bool {
	for _, h := range c.hosts {
		confirmed := make(chan bool, 1)
		if !h.down.Load() && h.Host.in.control(func() { confirmed <- h.core.clock.last.Agreed }) == nil && !<-confirmed {
			return false
		}
	}
	return true
}

func TestANodeThatRestartsWithAWrongClockStampsNothing(t *testing.T) {
	bothWays(t, func(t *testing.T, errorMS int64) {
		c := newStampCluster(t, 2)
		c.until("all nodes to have compared clocks", c.clocksConfirmed)
		c.close(2)
		wrong := c.hosts[2]
		wrong.offset.Store(errorMS)
		c.open(2)
		c.until("node 2 to refuse a write as the leader", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = c.hosts[1].TransferLeadership(ctx, c.group, replicaOf(2)) // fails if node 1 does not lead
			_, err := wrong.Propose(ctx, c.group, command(opSet, 2, 0, 2, "a"))
			return err == nil || isClockError(err)
		})
		c.until("node 2 to tell of its clock", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = c.hosts[1].TransferLeadership(ctx, c.group, replicaOf(2)) // fails if node 1 does not lead
			return wrong.saw(EventClock)
		})
		c.set(3, 3, "a")
	})
}

func isClockError(err error) bool {
	return oerr.Is(err, oerr.Unavailable) && strings.Contains(err.Error(), "clock")
}

func TestTwoNodesThatStartWithDifferentClocksWaitForTheCorrection(t *testing.T) {
	bothWays(t, func(t *testing.T, errorMS int64) {
		c := newStampCluster(t, 2)
		c.close(1)
		c.close(2)
		c.hosts[2].offset.Store(errorMS)
		c.open(1)
		c.open(2)
		refused := map[*testHost]bool{}
		c.until("both nodes to refuse a write", func() bool {
			l := c.leader()
			_, err := l.Propose(c.ctx(), c.group, command(opSet, 2, 0, 2, "a"))
			if err == nil {
				t.Fatal("a write was accepted")
			}
			refused[l] = refused[l] || isClockError(err)
			return refused[c.hosts[1]] && refused[c.hosts[2]]
		})
		c.hosts[2].offset.Store(0)
		c.set(3, 3, "a")
	})
}

func TestClocksThatAllDifferRefuseNoWrite(t *testing.T) {
	c := newStampCluster(t, 3)
	for n, h := range c.hosts {
		h.offset.Store(int64(n) * 30_000)
	}
	for n, h := range c.hosts {
		c.until("a write with each leader", func() bool {
			_ = c.leader().TransferLeadership(c.ctx(), c.group, replicaOf(n)) // tried again if it fails
			_, err := h.Propose(c.ctx(), c.group, command(opSet, 2, 0, 2, "a"))
			return err == nil
		})
	}
}
