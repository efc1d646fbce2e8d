package placement

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/test/testcluster"
)

// survives counts, independently of the planner, how many drives, nodes and racks may be down with
// enough shards left for reads and for writes.
func (c *testCluster) survives() (least [3][2]int) {
	v := c.view()
	racks := map[string]int{}
	domains := make([][3]int, len(v.Drives)+1)
	for id, d := range v.Drives {
		if racks[rackOf(v, id)] == 0 {
			racks[rackOf(v, id)] = int(d.Node)
		}
		domains[id] = [3]int{int(id), int(d.Node), racks[rackOf(v, id)]}
	}
	held := map[int]int{}
	for _, pg := range v.PGs {
		for level := range least {
			clear(held)
			for _, id := range pg.Drives {
				held[domains[id][level]]++
			}
			sizes := slices.Sorted(maps.Values(held))
			for i, need := range []int{int(pg.Profile.K), pg.Profile.WriteQuorum()} {
				up := 0
				for ; need > 0; up++ {
					need -= sizes[up]
				}
				if down := len(sizes) - up; pg.ID == 0 || down < least[level][i] {
					least[level][i] = down
				}
			}
		}
	}
	return least
}

func (c *testCluster) usable() float64 { return float64(UsableSpace(c.input()).Bytes) }

// rebalance does what the rebalancer does after a change.
func (c *testCluster) rebalance() {
	c.converge()
	if c.addPGs(c.view().Profile) != nil {
		c.converge()
	}
}

// inRacks returns a balanced cluster of equal nodes, which are dealt to the racks in turn.
func inRacks(t *testing.T, p erasure.Profile, racks, nodes, drives int) *testCluster {
	c := newCluster(t, p, 0, slices.Repeat([][]uint64{equal(drives)}, nodes)...)
	for i := range nodes {
		c.setRack(ident.Node(i+1), i%racks)
	}
	c.converge()
	return c
}

// randomNode returns the drives of an ordinary, a mixed, a tiny or a huge node.
func randomNode(r *rand.Rand, drives int) []uint64 {
	switch r.IntN(8) {
	case 0:
		return slices.Repeat([]uint64{terabyte >> (1 + r.IntN(9))}, 1+r.IntN(drives))
	case 1:
		return slices.Repeat([]uint64{terabyte << (1 + r.IntN(5))}, 1+r.IntN(2*drives))
	case 2, 3:
		return randomDrives(r, 1+r.IntN(drives))
	}
	return equal(drives)
}

func randomProfile(r *rand.Rand) erasure.Profile {
	km := [][2]uint8{{1, 1}, {1, 2}, {2, 2}, {3, 2}, {4, 2}, {3, 3}, {5, 3}, {4, 4}, {8, 4}}[r.IntN(9)]
	return profile(km[0], km[1])
}

// Package cluster has the same test for the voters of metadata groups.
//
//test:norace
func TestAddingANodeLowersNeitherProtectionNorUsableSpace(t *testing.T) {
	seeds(t, testcluster.SoakSize(10, 500), growRandomly(testcluster.SoakSize(2, 12)))
	for name, seed := range map[string]uint64{"a group shares a node to survive a rack": 142, "protection keeps a small drive full": 236} {
		t.Run(name, func(t *testing.T) { growRandomly(12)(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func growRandomly(mostDrives int) func(*testing.T, *rand.Rand) {
	return func(t *testing.T, r *rand.Rand) {
		p := randomProfile(r)
		drives, racks := 1+r.IntN(1+r.IntN(mostDrives)), r.IntN(7)
		founders := slices.Repeat([][]uint64{equal(drives)}, p.N()+r.IntN(p.N()+1))
		if r.IntN(3) == 0 {
			founders = [][]uint64{equal(p.N())}
		}
		c := newCluster(t, p, 0, founders...)
		for i := 0; racks > 0 && i < len(founders); i++ {
			c.setRack(ident.Node(i+1), i%racks)
		}
		c.rebalance()
		survived, space := c.survives(), c.usable()
		for len(c.view().Nodes) < 48 {
			before := c.view()
			node := c.addNode(randomNode(r, drives)...)
			switch choice := r.IntN(10); {
			case racks == 0 || (choice == 0 && before.RequiresRack()):
			case choice == 1:
				c.setRack(node, racks)
				racks++
			default:
				c.setRack(node, r.IntN(racks))
			}
			c.rebalance()
			survives, usable := c.survives(), c.usable()
			change := fmt.Sprintf("%s, node %d: from %v to %v, with %.3f of the space", p, node, survived, survives, usable/space)
			for level, now := range survives {
				if now[0] < survived[level][0] || now[1] < survived[level][1] {
					t.Fatal("less protection:", change)
				}
			}
			if usable < 0.98*space && (survives == survived || slices.Equal(claims(before), claims(c.view()))) {
				t.Fatal("less space, and status shows no more protection:", change)
			}
			survived, space = survives, usable
		}
	}
}

// claims returns what status says that the cluster survives.
func claims(v *cluster.View) []string {
	return regexp.MustCompile(`any \d+ \w+`).FindAllString(fmt.Sprint(cluster.DescribeLayout(v)), -1)
}

//test:norace
func TestEqualNodesInEveryRackTakeTheirShare(t *testing.T) {
	mostDrives := testcluster.SoakSize(2, 12)
	seeds(t, testcluster.SoakSize(5, 100), func(t *testing.T, r *rand.Rand) {
		p := randomProfile(r)
		drives, racks := 1+r.IntN(mostDrives), 2+r.IntN(5)
		c := inRacks(t, p, racks, (p.N()+racks-1)/racks*racks, drives)
		for len(c.view().Nodes)+racks <= 48 {
			for rack := range racks {
				c.setRack(c.addNode(equal(drives)...), rack)
			}
			c.rebalance()
			v := c.view()
			share := float64(len(v.PGs)*p.N()) / float64(len(v.Drives))
			rounding := 2 * float64(len(newPlanner(c.input()).sets))
			loads := v.Loads()
			for id := range v.Drives {
				if math.Abs(float64(loads[id].Slots)-share) > rounding {
					t.Fatalf("%s, %d nodes in %d racks: drive %d has %d slots, want %.1f", p, len(v.Nodes), racks, id, loads[id].Slots, share)
				}
			}
		}
	})
}

func TestASmallNewRackAddsItsSpace(t *testing.T) {
	for _, tc := range []struct {
		p                    erasure.Profile
		nodes, drives, added int
	}{{profile(2, 2), 6, 1, 1}, {profile(8, 4), 24, 12, 3}} {
		c := inRacks(t, tc.p, 3, tc.nodes, tc.drives)
		survived, perNode := c.survives(), c.usable()/float64(tc.nodes)
		for range tc.added {
			c.setRack(c.addNode(equal(tc.drives)...), 3)
		}
		c.rebalance()
		if worth := c.usable() / perNode; worth < 0.98*float64(tc.nodes+tc.added) || c.survives() != survived {
			t.Errorf("%s: the space of %.1f nodes; survives %v, was %v", tc.p, worth, c.survives(), survived)
		}
	}
}

func TestANodeWithoutALabelTakesNoDataUntilItHasOne(t *testing.T) {
	c := racked(t, 2, 2, 2)
	node := c.addNode(equal(2)...)
	if moves := c.plan().Moves; len(moves) > 0 {
		t.Fatalf("%d moves", len(moves))
	}
	if res := CheckDrain(c.input(), c.drivesOf(6)); blockedBy(res, NoDomain) == 0 {
		t.Fatal("a drain may use the node")
	}
	c.setOut(true, c.drivesOf(6)...)
	if res := c.plan(); len(res.Moves) > 0 || blockedBy(res, NoDomain) == 0 {
		t.Fatal("a rebuild may use the node")
	}
	c.setRack(node, 2)
	if res := c.converge(); len(res.Blocked) > 0 || c.mostIn(rackOf, 0) != 2 {
		t.Fatalf("with a label: blocked %v, up to %d shards in a rack", res.Blocked, c.mostIn(rackOf, 0))
	}
}

// Below level 5, the planner gave each rack an equal part of every group, however small the rack was.
func TestALayoutWithTheLowestLimitsRegainsItsSpace(t *testing.T) {
	p := profile(8, 4)
	c := inRacks(t, p, 3, 24, 1)
	for range 3 {
		c.setRack(c.addNode(terabyte), 3)
	}
	in := c.input()
	in.fixed = map[erasure.Profile]policy{p: {limits: limits{1, 1, 3, 12}, lowest: [levelRoot]int{levelNode: 1, levelRack: 3},
		spreads: [levelRoot]bool{levelNode: true, levelRack: true}}}
	c.start(Plan(in).Moves)
	c.finish(all)
	if most := c.mostIn(rackOf, 0); most != 3 {
		t.Fatalf("up to %d shards in a rack, but the test needs 3", most)
	}
	survived, space := c.survives(), c.usable()
	c.converge()
	if c.usable() < 2*space || c.survives() != survived {
		t.Fatalf("%.2f times the space; survives %v, was %v", c.usable()/space, c.survives(), survived)
	}
}

func TestASmallThirdRackGetsAShardOfEverythingOnlyIfThatFits(t *testing.T) {
	c := inRacks(t, profile(2, 1), 2, 4, 1)
	c.bytes[0] = terabyte / 4 / uint64(len(c.view().PGs))
	space := c.usable()
	c.setRack(c.addNode(terabyte/5), 2)
	c.converge()
	if c.usable() < space {
		t.Fatalf("%.2f of the space is left", c.usable()/space)
	}
	c.bytes[0] /= 2
	c.converge()
	if most := c.mostIn(rackOf, 0); most != 1 {
		t.Fatalf("with half the data: up to %d shards in a rack", most)
	}
}

func TestSurvivingASecondRackIsWorthAFifthOfTheSpace(t *testing.T) {
	for nodes, want := range map[int]int{7: 1, 8: 2} {
		c := inRacks(t, profile(4, 2), 6, nodes, 1)
		if most := c.mostIn(rackOf, 0); most != want {
			t.Errorf("%d nodes in 6 racks: up to %d shards in a rack, want %d", nodes, most, want)
		}
	}
}

func TestARebuildAvoidsADriveThatIsTooSmallForASlot(t *testing.T) {
	c := uniform(t, profile(2, 2), 5, 1)
	tiny := c.drivesOf(c.addNode(terabyte / 1000))
	c.setOut(true, 1)
	res := c.plan()
	c.start(res.Moves)
	c.finish(all)
	if len(res.Blocked) > 0 || c.slotsOn(tiny...) > 0 {
		t.Fatalf("blocked %v, %d slots on the tiny drive", res.Blocked, c.slotsOn(tiny...))
	}
	c.setOut(true, 2)
	if res := c.converge(); len(res.Blocked) > 0 {
		t.Fatalf("with no other target: blocked %v", res.Blocked)
	}
}

func TestATinyDriveDoesNotKeepLaterNodesFromAddingSpace(t *testing.T) {
	c := uniform(t, profile(2, 2), 5, 1)
	tiny := c.drivesOf(c.addNode(terabyte / 40))
	c.converge()
	if c.slotsOn(tiny...) == 0 {
		t.Fatal("the tiny drive has no slot")
	}
	space := c.usable()
	for range 5 {
		c.addNode(4 * terabyte)
	}
	c.converge()
	if gain := c.usable() / space; gain < 4.5 {
		t.Fatalf("five times the capacity gives %.1f times the space", gain)
	}
}

func TestGrowthKeepsWhatSmallRacksSurviveBeyondTheirLimit(t *testing.T) {
	c := inRacks(t, profile(3, 3), 5, 6, 1) // 2+1+1+1+1 shards survive two racks
	survived := c.survives()
	c.setRack(c.addNode(equal(24)...), 1)
	c.rebalance()
	if c.survives() != survived {
		t.Fatalf("survives %v, was %v", c.survives(), survived)
	}
}

func TestShardsShareNodesRatherThanCrowdARack(t *testing.T) {
	c := inRacks(t, profile(4, 2), 1, 1, 6)
	for i, rack := range []int{1, 2, 0, 0, 0, 1, 2} {
		c.setRack(c.addNode(equal(2)...), rack)
		c.converge()
		if most := c.mostIn(rackOf, 0); i > 0 && most != 2 {
			t.Fatalf("%d nodes: up to %d shards in a rack", i+2, most)
		}
	}
	if most := c.mostIn(nodeOf, 0); most != 1 {
		t.Fatalf("with two nodes in every rack: up to %d shards on a node", most)
	}
}
