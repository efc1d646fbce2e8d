package host

import (
	"slices"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
)

// fullCluster is a group of three whose drives are as full as the test says.
type fullCluster struct {
	*cluster
	levels  [4]atomic.Uint32 // by node
	told    atomic.Uint32    // the level that Admit got last
	request uint64
}

func newFullCluster(t *testing.T) *fullCluster {
	c := &fullCluster{}
	c.cluster = newCluster(t, 3, func(n ident.Node, cfg *Config) {
		cfg.Full = func() uint8 { return uint8(c.levels[n].Load()) }
		cfg.Admit = func(_ ident.Group, _ []byte, full uint8) error { c.told.Store(uint32(full)); return nil }
	})
	c.bootstrap(1, 2, 3)
	return c
}

func (c *fullCluster) write() Applied {
	c.request++
	return c.set(c.request, c.request, "a")
}

// leaveBehind fills a follower's drive, and returns that follower once the group has applied an entry without it.
func (c *fullCluster) leaveBehind() *testHost {
	var h *testHost
	c.until("an entry that the full member lacks", func() bool {
		if h == nil || h == c.leader() {
			h = c.follower()
			for n := range c.levels {
				c.levels[n].Store(0)
			}
			c.levels[h.cfg.Node].Store(uint32(NoRoom))
		}
		index := c.write().Index
		s := c.leader().Status()[0]
		return slices.Contains(s.Paused, replicaOf(h.cfg.Node)) && h.Status()[0].Last+20 < index
	})
	return h
}

func TestProposalsAreAdmittedByTheLevelOfTheMajority(t *testing.T) {
	c := newFullCluster(t)
	reaches := func(want, one, two, three uint32) {
		t.Helper()
		c.levels[1].Store(one)
		c.levels[2].Store(two)
		c.levels[3].Store(three)
		c.until("the majority's level", func() bool { c.write(); return c.told.Load() == want })
	}
	reaches(2, 2, 2, 0)
	reaches(0, 2, 0, 0)
	reaches(1, 0, 1, 2)
	reaches(0, 0, 0, 1)
	c.close(1)
	reaches(1, 0, 0, 1) // a member that is down has no room to offer
}

func TestAMemberWithoutRoomFallsBehindAndCatchesUp(t *testing.T) {
	c := newFullCluster(t)
	h := c.leaveBehind()
	c.levels[h.cfg.Node].Store(1)
	c.settled("a", c.request, 1, 2, 3)
}

func TestAMemberWithoutRoomResumesWhenTheMajorityNeedsIt(t *testing.T) {
	c := newFullCluster(t)
	h := c.leaveBehind()
	c.close(h.cfg.Node%3 + 1)
	c.write()
	c.settled("a", c.request, h.cfg.Node)
}

func TestNobodyIsPausedWhenNoMajorityHasRoom(t *testing.T) {
	c := newFullCluster(t)
	h := c.leaveBehind()
	c.levels[h.cfg.Node%3+1].Store(uint32(NoRoom))
	c.write()
	c.settled("a", c.request, 1, 2, 3)
}
