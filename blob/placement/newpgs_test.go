package placement

import (
	"math"
	"slices"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

func TestAProfileThatDoesNotFitIsRefused(t *testing.T) {
	degraded := uniform(t, profile(2, 2), 6, 2)
	degraded.setOut(true, degraded.drivesOf(1)...)
	for _, tc := range []struct {
		c    *testCluster
		p    erasure.Profile
		want string
	}{
		{uniform(t, profile(2, 2), 5, 4), profile(4, 2), "needs 6 working nodes that take data, but the cluster has 5"},
		{uniform(t, profile(2, 2), 1, 4), profile(4, 2), "needs 6 working drives that take data, but the cluster has 4"},
		{degraded, profile(4, 2), "needs 6 working nodes that take data, but the cluster has 5"},
		{degraded, profile(0, 2), "at least one data shard"},
	} {
		if _, err := NewPGs(tc.c.input(), tc.p); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("error %v, want %q", err, tc.want)
		}
	}
}

func TestANewProfileGetsABalancedSetThatRespectsRacks(t *testing.T) {
	c := racked(t, 3, 4, 5)
	if pgs := c.addPGs(profile(4, 2)); pgs != nil {
		t.Fatalf("%d more groups of the profile that the cluster was formed with", len(pgs))
	}
	first := c.addPGs(profile(6, 3))[0].ID
	if c.mostIn(rackOf, first) != 3 || c.mostIn(nodeOf, first) != 1 {
		t.Fatalf("up to %d shards in a rack and %d on a node", c.mostIn(rackOf, first), c.mostIn(nodeOf, first))
	}
	if moves, again := c.plan().Moves, c.addPGs(profile(6, 3)); len(moves) > 0 || again != nil {
		t.Fatalf("%d moves and %d more groups afterwards", len(moves), len(again))
	}
}

func TestAGrownClusterGetsMoreGroups(t *testing.T) {
	for _, nodes := range []int{2, 10} { // 2 nodes hold two shards each
		c := uniform(t, profile(2, 2), 1, 4)
		for range nodes - 1 {
			c.addNode(equal(24)...)
		}
		for range 20 {
			c.addDrive(1, terabyte)
		}
		pgs := c.addPGs(profile(2, 2))
		if want := cluster.DefaultPGCount(24*nodes, 4); len(c.view().PGs) != want || c.addPGs(profile(2, 2)) != nil {
			t.Fatalf("%d nodes: %d groups, want %d", nodes, len(c.view().PGs), want)
		}
		if slices.ContainsFunc(c.converge().Moves, func(m Move) bool { return m.PG >= pgs[0].ID }) {
			t.Fatalf("%d nodes: the new groups moved", nodes)
		}
		if _, off := c.worstShare(); off > 0.1 || c.mostIn(nodeOf, 0) != (4+nodes-1)/nodes {
			t.Fatalf("%d nodes: a drive is %.0f %% off, up to %d shards on a node", nodes, 100*off, c.mostIn(nodeOf, 0))
		}
		for id, used := range c.used() { // only the first set has data
			if ideal := 128 * 4 / float64(24*nodes); math.Abs(float64(used)/slotSize-ideal) > 2 {
				t.Fatalf("%d nodes: drive %d has %d slots of the first set, want %.1f", nodes, id, used/slotSize, ideal)
			}
		}
	}
}

func TestTheTableIsBounded(t *testing.T) {
	in := uniform(t, profile(1, 1), 4, 1).input()
	for len(in.View.PGs) < cluster.MaxTablePGs {
		pg := in.View.PGs[len(in.View.PGs)%128]
		pg.ID = ident.PG(len(in.View.PGs))
		in.View.PGs = append(in.View.PGs, pg)
	}
	if _, err := NewPGs(in, profile(2, 2)); err == nil || !strings.Contains(err.Error(), "the table is full") {
		t.Fatalf("error %v", err)
	}
	in.View.PGs = in.View.PGs[:cluster.MaxTablePGs-10]
	if pgs, err := NewPGs(in, profile(2, 2)); err != nil || len(pgs) != 10 {
		t.Fatalf("%d groups, %v; want the last 10", len(pgs), err)
	}
}

func TestSlotSizesAreEstimatedForEachSet(t *testing.T) {
	c := uniform(t, profile(2, 2), 4, 1)
	for range 8 {
		c.addNode(equal(4)...)
	}
	first := c.addPGs(profile(2, 2))[0].ID
	c.bytes[first] = slotSize / 8
	c.setOut(true, 1)
	for round := range 2 { // the second has unfinished moves
		moves := c.plan().Moves
		for _, m := range moves {
			if want := float64(c.bytes[c.view().PGs[m.PG].Set]); math.Abs(float64(m.Bytes)-want) > want/20 {
				t.Fatalf("round %d: move %+v, want about %.0f bytes", round, m, want)
			}
		}
		c.start(moves[:len(moves)/2])
	}
}
