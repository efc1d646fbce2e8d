package placement

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
)

const (
	terabyte = 1 << 40
	slotSize = 1 << 20 // bytes in a slot, unless a test says otherwise
)

// testCluster drives the real group 0 state, and models how much data the drives hold.
type testCluster struct {
	testing.TB
	state  *cluster.State
	ids    uint64
	frozen map[ident.Drive]bool   // not working
	free   map[ident.Drive]uint64 // overrides the free space
	bytes  map[ident.PG]uint64    // of a slot, by set

	copied map[cluster.FinishedMove]uint64 // bytes of unfinished moves that are on their targets
}

func equal(n int) []uint64 { return slices.Repeat([]uint64{terabyte}, n) }

func profile(k, m uint8) erasure.Profile { return erasure.Profile{K: k, M: m} }

// newCluster forms a cluster of nodes with drives of the given capacities.
func newCluster(tb testing.TB, p erasure.Profile, pgs int, nodes ...[]uint64) *testCluster {
	c := &testCluster{
		TB: tb, state: cluster.NewState(),
		frozen: map[ident.Drive]bool{}, free: map[ident.Drive]uint64{}, bytes: map[ident.PG]uint64{0: slotSize},
		copied: map[cluster.FinishedMove]uint64{},
	}
	c.exec(cluster.Command{
		Op: cluster.OpInit, ClusterID: c.id(), Format: cluster.FormatVersion, Expect: len(nodes), AccessKey: "access", Secret: "secret-value",
		CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32),
	})
	c.exec(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	for _, drives := range nodes {
		c.addNode(drives...)
	}
	c.exec(cluster.Command{Op: cluster.OpForm, Profile: p, PGCount: pgs, GroupCount: 2})
	return c
}

func uniform(tb testing.TB, p erasure.Profile, nodes, drives int) *testCluster {
	return newCluster(tb, p, 0, slices.Repeat([][]uint64{equal(drives)}, nodes)...)
}

func (c *testCluster) id() (id ident.ID) {
	c.ids++
	binary.BigEndian.PutUint64(id[:], c.ids)
	return id
}

func (c *testCluster) view() *cluster.View { return c.state.View() }

func (c *testCluster) exec(cmd cluster.Command) cluster.CommandResult {
	c.Helper()
	cmd.RequestID, cmd.Now = c.id(), 1
	if _, err := cmd.Encode(); err != nil {
		c.Fatal(err)
	}
	res := c.state.Apply(&cmd)
	if res.Code != 0 {
		c.Fatalf("%s: %v", cmd.Op, res.Err())
	}
	return res
}

func (c *testCluster) addNode(capacities ...uint64) ident.Node {
	n := len(c.view().Nodes) + 1
	addr := func(port int) string { return fmt.Sprintf("node%d.test:%d", n, port) }
	cmd := cluster.Command{Op: cluster.OpAddNode, Node: &cluster.Node{
		Name: fmt.Sprint("n", n), S3: addr(1), Admin: addr(2), Internode: addr(3), Gossip: addr(4), StartID: c.id(),
	}}
	if n > 1 {
		cmd.Token = fmt.Sprintf("%064x", n)
		c.exec(cluster.Command{Op: cluster.OpAddToken, Token: cmd.Token, Expires: 2})
	}
	node := c.exec(cmd).Node
	for _, capacity := range capacities {
		c.addDrive(node, capacity)
	}
	return node
}

func (c *testCluster) addDrive(node ident.Node, capacity uint64) ident.Drive {
	d := &cluster.Drive{Node: node, UUID: c.id(), Path: fmt.Sprint("/d", c.ids), Capacity: capacity}
	return c.exec(cluster.Command{Op: cluster.OpAddDrive, Drive: d}).Drive
}

func (c *testCluster) setRack(node ident.Node, rack int) {
	c.exec(cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: node, Rack: fmt.Sprint("r", rack)}})
}

func (c *testCluster) drivesOf(nodes ...ident.Node) []ident.Drive {
	v := c.view()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Drives)), func(id ident.Drive) bool { return !slices.Contains(nodes, v.Drives[id].Node) })
}

func (c *testCluster) setOut(out bool, drives ...ident.Drive) {
	cmd := cluster.Command{Op: cluster.OpDriveHealth}
	for _, id := range drives {
		cmd.Drives = append(cmd.Drives, cluster.Drive{ID: id, Incarnation: 1, Out: out})
		c.frozen[id] = out
	}
	c.exec(cmd)
}

func (c *testCluster) setMode(mode cluster.DriveMode, drives ...ident.Drive) {
	c.exec(cluster.Command{Op: cluster.OpDriveMode, Mode: mode, DriveIDs: drives})
}

func (c *testCluster) addPGs(p erasure.Profile) []cluster.PG {
	c.Helper()
	pgs, err := NewPGs(c.input(), p)
	if err != nil {
		c.Fatal(err)
	}
	for chunk := range slices.Chunk(pgs, 512) {
		c.exec(cluster.Command{Op: cluster.OpAddPGs, PGs: chunk})
	}
	return pgs
}

// used returns the bytes on each drive. The shards of an unfinished move are on its first source until they are copied.
func (c *testCluster) used() map[ident.Drive]uint64 {
	used := map[ident.Drive]uint64{}
	for _, pg := range c.view().PGs {
		for slot := range pg.Drives {
			used[pg.Holders(uint8(slot))[0]] += c.bytes[pg.Set]
		}
		for _, m := range pg.Moves {
			copied := c.copied[cluster.FinishedMove{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch}]
			used[m.Sources[0]] -= copied
			used[pg.Drives[m.Slot]] += copied
		}
	}
	return used
}

func (c *testCluster) input() Input {
	in, used := Input{View: c.view(), Working: map[ident.Drive]Space{}, Drain: true, Balance: true}, c.used()
	for id, d := range in.View.Drives {
		if !c.frozen[id] {
			free, ok := c.free[id]
			if !ok {
				free = d.Capacity - min(used[id], d.Capacity)
			}
			in.Working[id] = Space{Used: used[id], Free: free}
		}
	}
	return in
}

func (c *testCluster) plan() Result { return Plan(c.input()) }

func (c *testCluster) start(moves []Move) {
	c.Helper()
	for chunk := range slices.Chunk(moves, cluster.MaxMovesPerCommand) {
		cmd := cluster.Command{Op: cluster.OpStartMoves, Epoch: c.view().Epoch}
		for _, m := range chunk {
			cmd.Moves = append(cmd.Moves, m.SlotMove)
		}
		c.exec(cmd)
	}
}

// finish ends the unfinished moves that match, and returns how many there were in all.
func (c *testCluster) finish(match func() bool) (unfinished int) {
	var moves []cluster.FinishedMove
	for _, pg := range c.view().PGs {
		for _, m := range pg.Moves {
			unfinished++
			if match() {
				moves = append(moves, cluster.FinishedMove{PG: pg.ID, Slot: m.Slot, Epoch: m.Epoch})
			}
		}
	}
	for chunk := range slices.Chunk(moves, cluster.MaxMovesPerCommand) {
		c.exec(cluster.Command{Op: cluster.OpFinishMoves, Group: 1, Finished: chunk})
		c.exec(cluster.Command{Op: cluster.OpFinishMoves, Group: 2, Finished: chunk})
	}
	return unfinished
}

func all() bool { return true }

// converge plans, starts and ends moves until none is left.
func (c *testCluster) converge() Result {
	c.Helper()
	var moves []Move
	for range 24 {
		if goals := RackGoals(c.view()); len(goals) > 0 {
			c.exec(cluster.Command{Op: cluster.OpSetSetting, Settings: goals})
		}
		res := c.plan()
		c.start(res.Moves)
		moves = append(moves, res.Moves...)
		if c.finish(all) == 0 {
			return Result{Moves: moves, Blocked: res.Blocked}
		}
	}
	c.Fatalf("still moving after %d moves", len(moves))
	return Result{}
}

// worstShare returns the largest distance of a drive from its share, in slots and as a fraction of the share.
func (c *testCluster) worstShare() (slots, fraction float64) {
	v, total := c.view(), 0
	loads := v.Loads()
	for _, l := range loads {
		total += l.Slots
	}
	for id, share := range Shares(c.input()) {
		off := math.Abs(float64(loads[id].Slots) - share*float64(total))
		slots, fraction = max(slots, off), max(fraction, off/(share*float64(total)))
	}
	return slots, fraction
}

func nodeOf(v *cluster.View, id ident.Drive) string { return fmt.Sprint(v.Drives[id].Node) }
func rackOf(v *cluster.View, id ident.Drive) string { return v.Nodes[v.Drives[id].Node].Rack }

// mostIn returns the most shards that any placement group from first on has in one domain.
func (c *testCluster) mostIn(domainOf func(*cluster.View, ident.Drive) string, first ident.PG) (most int) {
	v := c.view()
	for _, pg := range v.PGs[first:] {
		in := map[string]int{}
		for _, id := range pg.Drives {
			in[domainOf(v, id)]++
			most = max(most, in[domainOf(v, id)])
		}
	}
	return most
}

func blockedBy(res Result, cause Cause) (slots int) {
	for _, b := range res.Blocked {
		if b.Cause == cause {
			slots += b.Slots
		}
	}
	return slots
}

func (c *testCluster) slotsOn(drives ...ident.Drive) (slots int) {
	loads := c.view().Loads()
	for _, id := range drives {
		slots += loads[id].Slots
	}
	return slots
}
