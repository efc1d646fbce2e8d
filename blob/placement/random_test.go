package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
)

// seeds runs a test for each of n seeds, or a fifth of them under -short.
func seeds(t *testing.T, n int, test func(*testing.T, *rand.Rand)) {
	if testing.Short() {
		n /= 5
	}
	for seed := range uint64(n) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { test(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func randomDrives(r *rand.Rand, n int) []uint64 {
	drives := equal(n)
	if r.IntN(2) == 0 {
		for i := range drives {
			drives[i] = terabyte + r.Uint64N(4*terabyte)
		}
	}
	return drives
}

func randomCluster(t *testing.T, r *rand.Rand) *testCluster {
	p := profile(uint8(1+r.IntN(4)), uint8(r.IntN(3)))
	if r.IntN(5) == 0 {
		return newCluster(t, p, 0, randomDrives(r, p.N()+r.IntN(3)))
	}
	nodes := make([][]uint64, max(2, p.N()+r.IntN(5)))
	for i := range nodes {
		nodes[i] = randomDrives(r, 1+r.IntN(3))
	}
	return newCluster(t, p, 128+r.IntN(128), nodes...)
}

func TestANewTableIsLeftAlone(t *testing.T) {
	seeds(t, 400, func(t *testing.T, r *rand.Rand) {
		if res := randomCluster(t, r).plan(); len(res.Moves)+len(res.Blocked) > 0 {
			t.Fatalf("plan %+v", res)
		}
	})
}

// change makes one random change to the cluster.
func (c *testCluster) change(r *rand.Rand, racks int) {
	v := c.view()
	node := ident.Node(1 + r.IntN(len(v.Nodes)))
	drives := c.drivesOf(node)
	if r.IntN(2) == 0 {
		drives = drives[r.IntN(len(drives)):][:1]
	}
	switch r.IntN(10) {
	case 0:
		c.addNode(randomDrives(r, 1+r.IntN(3))...)
	case 1:
		c.addDrive(node, randomDrives(r, 1)[0])
	case 2, 3:
		c.setOut(true, drives...)
	case 4:
		c.setOut(false, slices.Sorted(maps.Keys(c.frozen))...)
	case 5:
		c.setMode(cluster.ModeDrain, drives...)
	case 6:
		c.frozen[drives[0]] = true
	case 7:
		c.exec(cluster.Command{Op: cluster.OpCancelMoves})
	case 8:
		p := profile(uint8(1+r.IntN(3)), 1)
		if _, err := NewPGs(c.input(), p); err == nil {
			c.addPGs(p)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(c.view().Nodes)) {
		if racks > 0 && c.view().Nodes[id].Rack == "" && r.IntN(2) == 0 {
			c.setRack(id, r.IntN(racks))
		}
	}
}

// rule returns the highest limits that the planner may use. They need only
// survive as many nodes as the lowest ones, and one rack if those do.
func rule(v *cluster.View, p erasure.Profile) (perNode, perRack int) {
	perNode, perRack = lowestLimits(v, p.N())
	m := int(p.M)
	switch {
	case perNode > m:
		return p.N(), p.N()
	case perRack <= m:
		return m / (m / perNode), m
	case v.Expect == 1 && v.RequiresRack(): // shards may keep sharing nodes for the sake of racks
		return m, p.N()
	}
	return m / (m / perNode), p.N()
}

// lowestLimits computes the limits for n shards independently of the planner, by dealing shards to the emptiest node, and then
// to the emptiest rack. Without racks, their limit is n.
func lowestLimits(v *cluster.View, n int) (perNode, perRack int) {
	deal := func(room map[string]int) (rounds int) {
		for left := n; left > 0 && rounds < n; rounds++ {
			for _, size := range room {
				if size > rounds {
					left--
				}
			}
		}
		return rounds
	}
	nodes := map[string]int{}
	racks := map[string]int{}
	rack := map[string]string{}
	loads, requiresRack := v.Loads(), v.RequiresRack()
	for id, d := range v.Drives {
		if (d.TakesData() && (!requiresRack || rackOf(v, id) != "")) || loads[id].Slots > 0 {
			nodes[nodeOf(v, id)]++
			rack[nodeOf(v, id)] = rackOf(v, id)
		}
	}
	perNode = deal(nodes)
	for node, drives := range nodes {
		racks[rack[node]] += min(drives, perNode)
	}
	if racks[""] > 0 {
		return perNode, n
	}
	return perNode, deal(racks)
}

// checkMoves checks each move against the table that the moves before it leave.
func (c *testCluster) checkMoves(in Input, moves []Move) {
	v := in.View
	rules := map[erasure.Profile][2]int{}
	pgs := map[ident.PG][][]ident.Drive{}
	for _, m := range moves {
		pg := &v.PGs[m.PG]
		n := len(pg.Drives)
		if _, ok := rules[pg.Profile]; !ok {
			perNode, perRack := rule(v, pg.Profile)
			rules[pg.Profile] = [2]int{perNode, perRack}
		}
		for slot := len(pgs[m.PG]); slot < n; slot++ {
			pgs[m.PG] = append(pgs[m.PG], pg.Holders(uint8(slot)))
		}
		holders, from := pgs[m.PG], v.Drives[m.From]
		others := func(domainOf func(*cluster.View, ident.Drive) string) (count int) {
			if domainOf(v, m.From) == domainOf(v, m.To) {
				return 0
			}
			for slot, ids := range holders {
				if slot != int(m.Slot) && slices.ContainsFunc(ids, func(id ident.Drive) bool {
					return domainOf(v, id) == domainOf(v, m.To) && (id == ids[len(ids)-1] || !v.Drives[id].Failed())
				}) {
					count++
				}
			}
			return count
		}
		_, fromWorks := in.Working[m.From]
		_, toWorks := in.Working[m.To]
		mayCrowd := m.Reason == cluster.MoveRebuild || slices.ContainsFunc(holders[m.Slot], func(id ident.Drive) bool {
			_, works := in.Working[id]
			return !works && v.Drives[id].Mode == cluster.ModeDrain
		})
		switch {
		case !toWorks:
			c.Fatalf("%+v: the target does not work", m)
		case others(func(_ *cluster.View, id ident.Drive) string { return fmt.Sprint(id) }) > 0:
			c.Fatalf("%+v: the target holds another shard of %v", m, holders)
		case others(nodeOf) >= rules[pg.Profile][0] || (others(rackOf) >= rules[pg.Profile][1] && !mayCrowd):
			c.Fatalf("%+v: exceeds the limits %v in %v", m, rules[pg.Profile], holders)
		case m.Reason == cluster.MoveBalance && (!fromWorks || !from.TakesData() || len(holders[m.Slot]) > 1),
			m.Reason == cluster.MoveRebuild && !from.Out,
			m.Reason == cluster.MoveDrain && from.Mode == cluster.ModeIn,
			m.Reason == cluster.MoveRevert && !slices.Contains(holders[m.Slot], m.To):
			c.Fatalf("%+v: no reason to leave %+v", m, from)
		}
		holders[m.Slot] = append(slices.DeleteFunc(slices.Clone(holders[m.Slot]), func(id ident.Drive) bool { return id == m.To }), m.To)
	}
}

func TestRandomChangesAreHandledSafelyAndConverge(t *testing.T) {
	seeds(t, 60, func(t *testing.T, r *rand.Rand) {
		c, racks := randomCluster(t, r), r.IntN(2)*(2+r.IntN(3))
		for range 12 {
			c.change(r, racks)
			in := c.input()
			res := Plan(in)
			if !reflect.DeepEqual(res, Plan(in)) {
				t.Fatal("two plans for one input differ")
			}
			c.checkMoves(in, res.Moves)
			c.start(res.Moves[:r.IntN(len(res.Moves)+1)])
			c.finish(func() bool { return r.IntN(3) == 0 })
		}

		blocked := 0
		for _, b := range c.converge().Blocked {
			blocked += b.Slots
		}
		drives := slices.Sorted(maps.Keys(c.view().Drives))
		if left := c.slotsOn(slices.DeleteFunc(slices.Clone(drives), func(id ident.Drive) bool { return c.view().Drives[id].TakesData() })...); left != blocked {
			t.Fatalf("%d slots should move, but %d are reported as blocked", left, blocked)
		}

		c.setOut(false, drives...)
		c.setMode(cluster.ModeIn, drives...)
		c.converge()
		c.checkEven()
	})
}

// checkEven checks a cluster in which every drive takes data.
func (c *testCluster) checkEven() {
	v, sets := c.view(), 0
	var perNode, perRack int
	for _, pg := range v.PGs {
		if pg.Set == pg.ID {
			sets++
			perNode, perRack = rule(v, pg.Profile)
		}
		nodes, racks := map[string]int{}, map[string]int{}
		for _, id := range pg.Drives {
			nodes[nodeOf(v, id)]++
			racks[rackOf(v, id)]++
			if nodes[nodeOf(v, id)] > perNode || racks[rackOf(v, id)] > perRack {
				c.Fatalf("group %d on %v exceeds %d shards on a node or %d in a rack", pg.ID, pg.Drives, perNode, perRack)
			}
		}
	}
	if slots, _ := c.worstShare(); slots > 2.05*float64(sets) && !c.protectionKeepsExcess(2.05*float64(sets)) {
		c.Fatalf("a drive is %.1f slots off its share with %d sets", slots, sets)
	}
}

// protectionKeepsExcess reports whether a drive is above its share by more than tolerance slots, but only
// through groups that survive more racks than the table does. No balance move may weaken those.
func (c *testCluster) protectionKeepsExcess(tolerance float64) bool {
	v, total := c.view(), 0
	t, floor := newTopology(v), c.survives()[levelRack][0]
	protected := map[ident.Drive]float64{}
	for i := range v.PGs {
		s, _ := t.survivalOf(&v.PGs[i], levelRack)
		for _, id := range v.PGs[i].Drives {
			total++
			if s.reads > floor {
				protected[id]++
			}
		}
	}
	loads := v.Loads()
	for id, share := range Shares(c.input()) {
		if excess := float64(loads[id].Slots) - share*float64(total); excess > tolerance && excess <= tolerance+protected[id] {
			return true
		}
	}
	return false
}
