package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/test/testcluster"
)

// fillTo sizes all slots so that the data takes this percentage of the drives' capacity.
func (c *testCluster) fillTo(percent float64) {
	var capacity, slots float64
	for _, d := range c.view().Drives {
		capacity += float64(d.Capacity)
	}
	for _, pg := range c.view().PGs {
		slots += float64(len(pg.Drives))
	}
	for _, pg := range c.view().PGs {
		c.bytes[pg.Set] = uint64(capacity * percent / 100 / slots)
	}
}

// shardsByDomain counts the drives in each domain.
func shardsByDomain(v *cluster.View, drives []ident.Drive, domainOf func(*cluster.View, ident.Drive) string) map[string]int {
	held := map[string]int{}
	for _, id := range drives {
		held[domainOf(v, id)]++
	}
	return held
}

// exposed counts the placement groups that the loss of some rack makes unreadable, and unwritable.
func (c *testCluster) exposed() (unreadable, unwritable int) {
	v := c.view()
	for _, pg := range v.PGs {
		left := len(pg.Drives) - slices.Max(slices.Collect(maps.Values(shardsByDomain(v, pg.Drives, rackOf))))
		if left < int(pg.Profile.K) {
			unreadable++
		}
		if left < pg.Profile.WriteQuorum() {
			unwritable++
		}
	}
	return unreadable, unwritable
}

// rebuild runs the moves of a plan without balancing.
func (c *testCluster) rebuild() Result {
	in := c.input()
	in.Balance = false
	res := Plan(in)
	c.start(res.Moves)
	c.finish(all)
	return res
}

// crowdedByARebuild returns 24 nodes at 8+4 whose first node was rebuilt when its rack lacked room.
func crowdedByARebuild(t *testing.T, racks, drives int, percent float64) *testCluster {
	c := inRacks(t, profile(8, 4), racks, 24, drives)
	c.fillTo(percent)
	c.setOut(true, c.drivesOf(1)...)
	if res := c.rebuild(); len(res.Blocked) > 0 {
		t.Fatalf("the rebuild is blocked: %v", res.Blocked)
	}
	return c
}

//test:norace
func TestBalancingLeavesTheGroupsThatARebuildCrowdedAsTheyAre(t *testing.T) {
	c := crowdedByARebuild(t, 3, 12, 80)
	crowded, _ := c.exposed()
	if crowded == 0 {
		t.Fatal("the rebuild crowded no rack")
	}
	moves := c.converge().Moves
	if after, _ := c.exposed(); after > crowded || c.mostIn(rackOf, 0) != 5 {
		t.Fatalf("%d balance moves took the groups that need every rack from %d to %d of %d, with up to %d shards in a rack",
			len(moves), crowded, after, len(c.view().PGs), c.mostIn(rackOf, 0))
	}
}

func TestBalancingKeepsTheWriteQuorumThatSixRacksGive(t *testing.T) {
	c := crowdedByARebuild(t, 6, 2, 72)
	_, crowded := c.exposed()
	if crowded == 0 {
		t.Fatal("the rebuild crowded no rack")
	}
	c.converge()
	if unreadable, unwritable := c.exposed(); unreadable > 0 || unwritable > crowded {
		t.Fatalf("a rack's loss stops reads in %d groups, and writes in %d instead of %d", unreadable, unwritable, crowded)
	}
}

func TestProtectionReturnsWithTheNodeOrTheRoom(t *testing.T) {
	for name, relieve := range map[string]func(*testCluster){
		"the node returns":    func(c *testCluster) { c.setOut(false, c.drivesOf(1)...) },
		"a node joins":        func(c *testCluster) { c.setRack(c.addNode(equal(2)...), 0) },
		"objects are deleted": func(c *testCluster) { c.fillTo(65) },
	} {
		for racks, want := range map[int]int{3: 4, 6: 2} {
			c := crowdedByARebuild(t, racks, 2, 82)
			c.converge()
			if c.mostIn(rackOf, 0) <= want {
				t.Fatalf("%d racks: the rebuild crowded none", racks)
			}
			relieve(c)
			c.converge()
			if most := c.mostIn(rackOf, 0); most != want {
				t.Errorf("%d racks, %s: up to %d shards in a rack, want %d", racks, name, most, want)
			}
		}
	}
}

func TestARebuildCrowdsNoRackWhileItsOwnHasRoom(t *testing.T) {
	c := crowdedByARebuild(t, 3, 4, 80)
	crowded, _ := c.exposed()
	c.setOut(true, c.drivesOf(2)[0])
	c.rebuild()
	if after, _ := c.exposed(); after > crowded {
		t.Fatalf("%d groups need every rack, %d before", after, crowded)
	}
}

func TestADrainWarnsIfAndOnlyIfItCrowdsARack(t *testing.T) {
	for node, crowds := range map[ident.Node]bool{2: false, 4: true} { // Node 4 is in the full rack.
		c := crowdedByARebuild(t, 3, 4, 80)
		before, _ := c.exposed()
		drive := c.drivesOf(node)[:1]
		check := CheckDrain(c.input(), drive)
		c.setMode(cluster.ModeDrain, drive...)
		c.converge()
		after, _ := c.exposed()
		if len(check.Blocked) > 0 || (check.Crowded > 0) != crowds || (after > before) != crowds {
			t.Errorf("node %d: blocked %v, %d moves warn; %d groups need every rack, %d before", node, check.Blocked, check.Crowded, after, before)
		}
	}
}

// protectionOf returns how many nodes and racks the shards on these drives can lose for reads and
// for writes. It is independent of the planner's arithmetic.
func protectionOf(v *cluster.View, pg *cluster.PG, drives []ident.Drive) (losses [4]int) {
	for i, domainOf := range []func(*cluster.View, ident.Drive) string{nodeOf, rackOf} {
		sizes := slices.Sorted(maps.Values(shardsByDomain(v, drives, domainOf)))
		for j, need := range []int{int(pg.Profile.K), pg.Profile.WriteQuorum()} {
			up := 0
			for ; need > 0 && up < len(sizes); up++ {
				need -= sizes[up]
			}
			losses[2*i+j] = len(sizes) - up
		}
	}
	return losses
}

func anyLower(after, before [4]int) bool {
	for i := range after {
		if after[i] < before[i] {
			return true
		}
	}
	return false
}

// layouts returns where a placement group's shards can be while its moves end in any order.
func layouts(v *cluster.View, pg *cluster.PG) [][]ident.Drive {
	list := [][]ident.Drive{pg.Drives}
	for _, m := range pg.Moves {
		for _, layout := range list {
			for _, id := range m.Sources {
				if !v.Drives[id].Failed() {
					list = append(list, slices.Replace(slices.Clone(layout), int(m.Slot), int(m.Slot)+1, id))
				}
			}
		}
	}
	return list
}

// worstProtection returns the lowest protection among the layouts, without the shards of some slots.
func worstProtection(v *cluster.View, pg *cluster.PG, without map[int]bool) (worst [4]int) {
	for i, layout := range layouts(v, pg) {
		var drives []ident.Drive
		for slot, id := range layout {
			if !without[slot] {
				drives = append(drives, id)
			}
		}
		for j, losses := range protectionOf(v, pg, drives) {
			if i == 0 || losses < worst[j] {
				worst[j] = losses
			}
		}
	}
	return worst
}

// startAndCheck starts moves, and fails if a placement group that got only optional ones is less
// protected: when they have ended, meanwhile, or while the dead drives stay dead.
func (c *testCluster) startAndCheck(moves []Move) {
	c.Helper()
	before := c.view()
	c.start(moves)
	after := c.view()
	optional := map[ident.PG]bool{}
	for _, m := range moves {
		others, seen := optional[m.PG]
		optional[m.PG] = (others || !seen) && m.Reason == cluster.MoveBalance && before.PGs[m.PG].Move(m.Slot) == nil
	}
	for id, only := range optional {
		if !only {
			continue
		}
		old, pg := &before.PGs[id], &after.PGs[id]
		dead := map[int]bool{}
		for slot := range old.Drives {
			dead[slot] = slices.ContainsFunc(old.Holders(uint8(slot)), func(id ident.Drive) bool { return c.frozen[id] })
		}
		if anyLower(protectionOf(after, pg, pg.Drives), protectionOf(before, old, old.Drives)) ||
			anyLower(worstProtection(after, pg, nil), worstProtection(before, old, nil)) ||
			anyLower(worstProtection(after, pg, dead), worstProtection(before, old, dead)) {
			c.Fatalf("%s is less protected: from %s to %s", pg.Profile, c.describe(old), c.describe(pg))
		}
	}
}

func (c *testCluster) describe(pg *cluster.PG) (text string) {
	v := c.view()
	for slot := range pg.Drives {
		text += "["
		for _, id := range pg.Holders(uint8(slot)) {
			text += fmt.Sprintf("(%s n%s dead=%t)", rackOf(v, id), nodeOf(v, id), c.frozen[id])
		}
		text += "]"
	}
	return text
}

// fullCluster returns a cluster in three to seven racks that is 60 to 90 % full. It may have an older profile.
func fullCluster(t *testing.T, r *rand.Rand) (c *testCluster, racks int) {
	p := randomProfile(r)
	racks = 3 + r.IntN(5)
	nodes := slices.Repeat([][]uint64{equal(1 + r.IntN(2))}, max(p.N()+1, racks)+r.IntN(p.N()+1))
	c = newCluster(t, p, 128, nodes...)
	for i := range nodes {
		c.setRack(ident.Node(i+1), i%racks)
	}
	c.converge()
	if other := randomProfile(r); other.N() <= len(nodes) && r.IntN(3) == 0 {
		c.addPGs(other)
	}
	c.fillTo(60 + 30*r.Float64())
	return c, racks
}

// stress kills or revives a node, fills a drive, or adds a node.
func (c *testCluster) stress(r *rand.Rand, racks int) {
	drives := c.drivesOf(ident.Node(1 + r.IntN(len(c.view().Nodes))))
	switch r.IntN(8) {
	case 0, 1, 2:
		c.setOut(true, drives...)
	case 3:
		c.frozen[drives[0]] = true
	case 4:
		c.free[drives[0]] = 0
	case 5:
		c.setOut(false, slices.Sorted(maps.Keys(c.frozen))...)
	default:
		c.setRack(c.addNode(randomNode(r, 2)...), r.IntN(racks+1))
	}
}

//test:norace
func TestOnFullDrivesWithDeadNodesBalancingWeakensNoGroup(t *testing.T) {
	seeds(t, testcluster.SoakSize(40, 2000), func(t *testing.T, r *rand.Rand) {
		c, racks := fullCluster(t, r)
		for range 8 {
			c.stress(r, racks)
			c.startAndCheck(c.plan().Moves)
			c.finish(func() bool { return r.IntN(2) == 0 })
			if r.IntN(2) == 0 {
				continue // The next change meets unfinished moves.
			}
			c.finish(all)
			for len(c.rebuild().Moves) > 0 {
				continue
			}
			unreadable, unwritable := c.exposed()
			moves := c.plan().Moves
			c.startAndCheck(moves)
			if reads, writes := c.exposed(); reads > unreadable || writes > unwritable {
				t.Fatalf("a rack's loss stops reads in %d groups and writes in %d; before balancing, in %d and %d", reads, writes, unreadable, unwritable)
			}
		}
	})
}

//test:norace
func TestADrainThatDoesNotWarnWeakensNoGroup(t *testing.T) {
	seeds(t, testcluster.SoakSize(40, 2000), func(t *testing.T, r *rand.Rand) {
		c, racks := fullCluster(t, r)
		for range 1 + r.IntN(3) {
			c.stress(r, racks)
		}
		clear(c.free)
		c.converge()
		before := c.view()
		drives := c.drivesOf(ident.Node(1 + r.IntN(len(before.Nodes))))
		check := CheckDrain(c.input(), drives)
		if len(check.Blocked) > 0 || check.Crowded > 0 {
			return
		}
		c.setMode(cluster.ModeDrain, drives...)
		c.converge()
		if left := c.slotsOn(drives...); left > 0 {
			t.Fatalf("%d slots stay", left)
		}
		for i, pg := range c.view().PGs {
			old := &before.PGs[i]
			restored := slices.ContainsFunc(old.Drives, func(id ident.Drive) bool { return before.Drives[id].Out && !slices.Contains(drives, id) })
			if !restored && anyLower(protectionOf(before, &pg, pg.Drives), protectionOf(before, old, old.Drives)) {
				t.Fatalf("%s is less protected: from %s to %s", pg.Profile, c.describe(old), c.describe(&pg))
			}
		}
	})
}

func TestNewGroupsAreAsProtectedAsTheOldOnes(t *testing.T) {
	c := newCluster(t, profile(8, 4), 32, slices.Repeat([][]uint64{equal(2)}, 24)...)
	for i := range 24 {
		c.setRack(ident.Node(i+1), i%3)
	}
	c.converge()
	c.setOut(true, c.drivesOf(1)...)
	c.fillTo(80)
	c.converge()
	before, _ := c.exposed()
	old := len(c.view().PGs)
	added := len(c.addPGs(profile(8, 4)))
	after, _ := c.exposed()
	if before == 0 || added == 0 || after-before > before*(added/old+1) {
		t.Fatalf("%d of %d groups needed every rack, and %d of %d new ones do", before, old, after-before, added)
	}
}

func TestAProfileThatIsSetWhileARackIsDownSpreadsOverTheOthers(t *testing.T) {
	for _, nodes := range []int{12, 24} {
		c := inRacks(t, profile(8, 4), 3, nodes, 2)
		c.fillTo(50)
		for node := 1; node <= nodes; node += 3 {
			for _, id := range c.drivesOf(ident.Node(node)) {
				c.frozen[id] = true
			}
		}
		first := c.addPGs(profile(4, 4))[0].ID
		if most := c.mostIn(rackOf, first); most != 4 {
			t.Errorf("%d nodes: up to %d shards in a rack", nodes, most)
		}
	}
}
