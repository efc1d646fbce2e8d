package control

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/health/outlier"
)

// world is a real group 0 state with one drive on each node, a clock, and the nodes that are down.
type world struct {
	t          *testing.T
	state      *cluster.State
	now        time.Time
	down       map[ident.Node]bool
	space      placement.Space
	after      time.Duration
	controller *Rebalancer
}

func (w *world) View() *cluster.View                         { return w.state.View() }
func (w *world) Sync(context.Context) (*cluster.View, error) { return w.state.View(), nil }

func (w *world) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	cmd.RequestID = ident.New()
	data, err := cmd.Encode()
	if err == nil {
		err = w.View().CheckEntry(data)
	}
	if err != nil {
		return cluster.CommandResult{}, err
	}
	res := w.state.Apply(cmd)
	return res, res.Err()
}

func (w *world) exec(cmd cluster.Command) cluster.CommandResult {
	w.t.Helper()
	res, err := w.Exec(w.t.Context(), &cmd)
	if err != nil {
		w.t.Fatal(err)
	}
	return res
}

func newWorld(t *testing.T, nodes int) *world {
	w := &world{t: t, state: cluster.NewState(), now: time.Unix(1e9, 0), down: map[ident.Node]bool{}, space: placement.Space{Used: 1 << 30, Free: 1 << 40}, after: rebuildAfter}
	w.exec(cluster.Command{Op: cluster.OpInit, ClusterID: ident.ID{1}, Format: 1, Expect: nodes, AccessKey: "root-access", Secret: "root-secret-value",
		CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	w.exec(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	for range nodes {
		w.join()
	}
	w.exec(cluster.Command{Op: cluster.OpForm, GroupCount: 1})
	w.elect()
	return w
}

func (w *world) join() ident.Drive {
	i := len(w.View().Nodes) + 1
	token, address := fmt.Sprintf("%064x", i), fmt.Sprintf("127.0.0.1:%d", i)
	w.exec(cluster.Command{Op: cluster.OpAddToken, Token: token, Expires: 1 << 50})
	node := w.exec(cluster.Command{Op: cluster.OpAddNode, Token: token,
		Node: &cluster.Node{Name: fmt.Sprint("n", i), S3: address, Admin: address, Internode: address, Gossip: address}}).Node
	return w.exec(cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: node, UUID: ident.New(), Path: "/data", Capacity: 1 << 40}}).Drive
}

// elect replaces the controller by one that remembers nothing.
func (w *world) elect() {
	w.controller = NewRebalancer(newService(Deps{Source: w, RebuildAfter: w.after}, w.drive), func() time.Time { return w.now })
}

func (w *world) drive(d *cluster.Drive) *admin.DriveInfo {
	if w.down[d.Node] {
		return nil
	}
	return &admin.DriveInfo{State: "active", ShardBytes: w.space.Used, FreeBytes: w.space.Free}
}

// run makes a pass now and twenty more in the course of d.
func (w *world) run(d time.Duration) {
	w.t.Helper()
	for i := range 21 {
		if i > 0 {
			w.now = w.now.Add(d / 20)
		}
		if err := w.controller.Pass(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *world) finishMoves() {
	cmd := cluster.Command{Op: cluster.OpFinishMoves, Group: 1}
	for _, p := range w.View().PGs {
		for _, m := range p.Moves {
			cmd.Finished = append(cmd.Finished, cluster.FinishedMove{PG: p.ID, Slot: m.Slot, Epoch: m.Epoch})
		}
	}
	w.exec(cmd)
}

func (w *world) slots(id ident.Drive) int { return w.View().Loads()[id].Slots }

func (w *world) expectHold(kind condition.HoldKind, text string) {
	w.t.Helper()
	holds := condition.Assess(w.View(), w.controller.node.observe(w.t.Context(), w.View()).Survey(), w.after, w.now).Holds
	if !slices.ContainsFunc(holds, func(h condition.Hold) bool { return h.Kind == kind && h.Rebuild && strings.Contains(h.Message, text) }) {
		w.t.Errorf("no hold of kind %s with %q in %+v", kind, text, holds)
	}
}

func TestTheWaitForADeadNodeSurvivesChangesOfLeader(t *testing.T) {
	w := newWorld(t, 7)
	w.down[3] = true
	for range 3 {
		w.run(rebuildAfter/3 - time.Minute)
		w.elect()
	}
	if w.View().Drives[3].Out {
		t.Fatal("the drive is out early")
	}
	w.run(4 * time.Minute)
	if w.slots(3) != 0 {
		t.Errorf("the dead drive still has %d slots", w.slots(3))
	}
}

func TestANewLeaderSeesAnOutageForItself(t *testing.T) {
	w := newWorld(t, 7)
	w.down[3] = true
	w.run(time.Minute)
	w.now = w.now.Add(10 * rebuildAfter) // the whole cluster was off
	w.elect()
	w.run(confirmDelay / 2)
	w.down[3] = false
	w.run(time.Second)
	if d := w.View().Drives[3]; d.Out || d.DownSince != 0 || w.View().Epoch != 1 {
		t.Errorf("a node that started late is %+v at epoch %d", d, w.View().Epoch)
	}
}

func TestAFencedDriveIsRebuiltAtOnceAndGetsItsSlotsBack(t *testing.T) {
	w := newWorld(t, 7)
	had := w.slots(3)
	w.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 3, Incarnation: 1, State: cluster.DriveFenced}})
	w.run(0)
	if w.slots(3) != 0 {
		t.Fatalf("the fenced drive still has %d slots", w.slots(3))
	}
	w.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 3, Incarnation: 1}})
	w.run(returnDelay / 2)
	if !w.View().Drives[3].Out {
		t.Error("the drive is trusted again at once")
	}
	w.run(2 * returnDelay)
	if w.slots(3) != had {
		t.Errorf("the drive has %d of its %d slots", w.slots(3), had)
	}
}

func TestARebuildIsHeldAndSaysWhy(t *testing.T) {
	for _, c := range []struct {
		kind    condition.HoldKind
		nodes   int
		text    string
		prepare func(*world)
	}{
		{condition.HoldOff, 7, "OBJ_REBUILD_AFTER", func(w *world) {
			w.after = 0
			w.elect()
		}},
		{condition.HoldMaintenance, 7, "drive 3 (n3)", func(w *world) {
			w.exec(cluster.Command{Op: cluster.OpSetMaintenance, Node: &cluster.Node{ID: 3, Maintenance: true}})
		}},
		{condition.HoldTooMany, 7, "3 nodes vanished", func(w *world) { w.down[1], w.down[2] = true, true }},
		{condition.HoldDomains, 6, "failure domain", func(*world) {}},
		{condition.HoldSpace, 7, "lack space", func(w *world) { w.space = placement.Space{Used: 95 << 30, Free: 5 << 30} }},
	} {
		t.Run(string(c.kind), func(t *testing.T) {
			w := newWorld(t, c.nodes)
			w.down[3] = true
			c.prepare(w)
			w.run(2 * rebuildAfter)
			if w.View().Loads()[3].Outgoing != 0 {
				t.Error("data moves")
			}
			w.expectHold(c.kind, c.text)
		})
	}
}

func TestNodesThatDieOneAfterAnotherAreAllRebuilt(t *testing.T) {
	w := newWorld(t, 7)
	for range 3 {
		w.join()
	}
	for node := range ident.Node(4) {
		w.down[node+1] = true
		w.run(rebuildAfter + time.Minute)
		w.finishMoves()
		w.run(time.Minute)
		if w.slots(ident.Drive(node+1)) != 0 {
			t.Fatalf("node %d was not rebuilt", node+1)
		}
	}
}

func TestGrowthWaitsForOtherJoinersAndForTheOperator(t *testing.T) {
	for name, setting := range map[string]map[string]string{
		"paused":     {cluster.SettingRebalance: cluster.RebalancePaused},
		"cancelled":  {cluster.SettingRebalance: cluster.RebalanceCancelled},
		"recovering": {cluster.SettingRecovery: "open"},
	} {
		w := newWorld(t, 4)
		w.run(time.Minute)
		w.exec(cluster.Command{Op: cluster.OpSetSetting, Settings: setting})
		first := w.join()
		w.run(time.Minute)
		if w.slots(first) != 0 {
			t.Errorf("data moves while %s", name)
		}
		w.exec(cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRebalance: "", cluster.SettingRecovery: ""}})
		second := w.join()
		w.run(settleDelay / 2)
		if w.slots(first) != 0 {
			t.Error("data moves while drives are still joining")
		}
		w.run(settleDelay)
		if w.slots(first) == 0 || w.slots(second) == 0 {
			t.Errorf("the new drives have %d and %d slots", w.slots(first), w.slots(second))
		}
	}
}

func TestARebuildLeavesATargetThatStaysSlow(t *testing.T) {
	for _, part := range []outlier.Part{{Node: 1}, {Node: 1, Drive: 1}} {
		w := newWorld(t, 15)
		var slow []outlier.Slow
		w.controller.node.deps.Slow = func() []outlier.Slow { return slow }
		w.exec(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: 3, Incarnation: 1, State: cluster.DriveFenced}})
		w.run(time.Minute)
		had := w.slots(1)
		for _, slow = range [][]outlier.Slow{{{Part: part}}, nil, {{Part: part}}} {
			w.run(slowDelay * 3 / 4)
		}
		if w.slots(1) != had {
			t.Fatalf("%+v: short spells moved slots", part)
		}
		w.run(slowDelay / 2)
		if w.slots(1) >= had {
			t.Fatalf("%+v: the slow drive keeps its rebuilds", part)
		}
	}
}

func TestTheLeaderRecordsHowManyRacksTheClusterSurvives(t *testing.T) {
	w := newWorld(t, 6)
	for id := range w.View().Nodes {
		w.exec(cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: id, Rack: fmt.Sprint("r", id)}})
	}
	w.run(0)
	if settings := w.View().Setting; settings["placement.rack_losses.4_2"] != "2" {
		t.Fatal(settings)
	}
}
