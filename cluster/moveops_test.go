package cluster

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// movable returns a cluster of 2+2 on drives 1 to 4 with two metadata groups. Drives 5 to 7, on further nodes, are empty.
func movable(t *testing.T) *driver {
	t.Helper()
	d := clusterOf(t, 4, 1)
	d.ok(raiseTo(format.Moves))
	d.ok(Command{Op: OpForm, PGCount: 4, GroupCount: 2})
	for i := 5; i <= 7; i++ {
		d.join(i, 1<<40)
	}
	return d
}

func (d *driver) startCommand(pg ident.PG, slot uint8, to ident.Drive, reason MoveReason) Command {
	v := d.s.View()
	return Command{Op: OpStartMoves, Epoch: v.Epoch, Moves: []SlotMove{{PG: pg, Slot: slot, From: v.PGs[pg].Drives[slot], To: to, Reason: reason}}}
}

func (d *driver) finishCommand(g ident.Group, pg ident.PG, slot uint8) Command {
	return Command{Op: OpFinishMoves, Group: g, Finished: []FinishedMove{{PG: pg, Slot: slot, Epoch: d.s.View().PGs[pg].Move(slot).Epoch}}}
}

// refusedUnchanged expects a refusal that leaves the map as it was.
func (d *driver) refusedUnchanged(what string, kind oerr.Kind, c Command) {
	d.t.Helper()
	before := mapOf(d.t, d.s.View())
	if err := d.apply(c).Err(); !oerr.Is(err, kind) {
		d.t.Errorf("%s: got %v, want %s", what, err, kind)
	}
	if mapOf(d.t, d.s.View()) != before {
		d.t.Errorf("%s changed the map", what)
	}
}

func mapOf(t *testing.T, v *View) string {
	t.Helper()
	text, err := json.Marshal([]any{v.Epoch, v.Profile, v.PGs, v.Drives, v.Nodes, v.Setting})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestAMoveEndsWhenEveryGroupHasFinished(t *testing.T) {
	d := movable(t)
	old := d.s.View()
	published, from := mapOf(t, old), old.PGs[0].Drives[1]
	d.ok(d.startCommand(0, 1, 5, MoveBalance))
	v := d.s.View()
	if p := v.PGs[0]; !slices.Equal(p.Holders(1), []ident.Drive{from, 5}) || v.Epoch != old.Epoch+1 || p.Epoch != old.PGs[0].Epoch {
		t.Fatalf("after the start: %+v at epoch %d", p, v.Epoch)
	}
	if v.Placed(0, 1, from, 1) || !v.Placed(0, 1, 5, 1) {
		t.Error("the slot must belong to the target alone")
	}
	if loads := v.Loads(); loads[5] != (DriveLoad{Slots: 1, Incoming: 1}) || loads[from] != (DriveLoad{Slots: 3, Outgoing: 1}) {
		t.Errorf("loads are %+v", loads)
	}
	d.ok(d.finishCommand(2, 0, 1))
	d.ok(d.finishCommand(2, 0, 1))
	half := d.s.View()
	if half.PGs[0].Move(1) == nil {
		t.Fatal("one group ended the move")
	}
	last := d.finishCommand(1, 0, 1)
	last.DriveIDs = []ident.Drive{from}
	index := d.ok(last).Index
	if v = d.s.View(); v.PGs[0].Moves != nil || v.Drives[from].Sweep != index {
		t.Errorf("after the end: %+v, source %+v", v.PGs[0], v.Drives[from])
	}
	if mapOf(t, old) != published || !slices.Equal(half.PGs[0].Move(1).Done, []ident.Group{2}) {
		t.Error("a published view changed")
	}
}

func TestProgressIsVoidWhenASlotMovesAgainOrItsTargetIsReplaced(t *testing.T) {
	for name, disturb := range map[string]func(*driver) Command{
		"moved": func(d *driver) Command { return d.startCommand(0, 1, 6, MoveRebuild) },
		"replaced": func(*driver) Command {
			return Command{Op: OpDriveState, Drive: &Drive{ID: 5, Incarnation: 2, UUID: testID(9)}}
		},
	} {
		d := movable(t)
		from := d.s.View().PGs[0].Drives[1]
		d.ok(d.startCommand(0, 1, 5, MoveBalance))
		d.ok(d.finishCommand(1, 0, 1))
		late := d.finishCommand(2, 0, 1)
		d.ok(disturb(d))
		d.ok(late)
		v := d.s.View()
		if m := v.PGs[0].Move(1); m == nil || len(m.Done) > 0 || m.Epoch != v.Epoch || m.Sources[0] != from || !slices.Contains(v.PGs[0].Holders(1), 5) {
			t.Errorf("%s: %+v", name, v.PGs[0])
		}
	}
}

func TestASlotThatMovesAgainStillRebuildsItsRemovedSource(t *testing.T) {
	d := movable(t)
	from := d.s.View().PGs[0].Drives[1]
	d.ok(Command{Op: OpDriveHealth, Drives: []Drive{{ID: from, Incarnation: 1, Out: true}}})
	for _, p := range d.s.View().PGs {
		d.ok(d.startCommand(p.ID, uint8(slices.Index(p.Drives, from)), 5, MoveRebuild))
	}
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: from, Incarnation: 1, State: DriveRemoved}})
	d.ok(d.startCommand(0, 1, 6, MoveDrain))
	if v := d.s.View(); !v.Rebuilds(v.PGs[0].Move(1)) {
		t.Errorf("shards are missing, but the move is %+v", v.PGs[0].Move(1))
	}
}

func TestUnsafeMovesAreRefused(t *testing.T) {
	d := movable(t)
	d.ok(Command{Op: OpDriveMode, DriveIDs: []ident.Drive{6}, Mode: ModeDrain})
	d.ok(Command{Op: OpDriveHealth, Drives: []Drive{{ID: 7, Incarnation: 1, Out: true}}})
	for what, c := range map[string]struct {
		kind   oerr.Kind
		change func(*Command)
	}{
		"an old map":          {oerr.StaleEpoch, func(c *Command) { c.Epoch-- }},
		"a draining target":   {oerr.PreconditionFailed, func(c *Command) { c.Moves[0].To = 6 }},
		"a target that's out": {oerr.PreconditionFailed, func(c *Command) { c.Moves[0].To = 7 }},
		"an unknown target":   {oerr.PreconditionFailed, func(c *Command) { c.Moves[0].To = 70 }},
		"another source":      {oerr.InvalidArgument, func(c *Command) { c.Moves[0].From = 6 }},
		"an unknown slot":     {oerr.InvalidArgument, func(c *Command) { c.Moves[0].Slot = 4 }},
		"an unknown PG":       {oerr.InvalidArgument, func(c *Command) { c.Moves[0].PG = 4 }},
		"two slots on a drive": {oerr.InvalidArgument, func(c *Command) {
			c.Moves = append(c.Moves, d.startCommand(0, 2, 5, MoveBalance).Moves...)
		}},
	} {
		cmd := d.startCommand(0, 1, 5, MoveBalance)
		c.change(&cmd)
		d.refusedUnchanged(what, c.kind, cmd)
	}
}

func TestASourceCannotBeRemovedUntilItIsOut(t *testing.T) {
	d := movable(t)
	d.ok(d.startCommand(0, 1, 5, MoveBalance))
	d.ok(d.startCommand(0, 1, 6, MoveDrain))
	removeNode := Command{Op: OpUpdateNode, Node: &Node{ID: 5, Removed: true}}
	d.refusedUnchanged("the node", oerr.PreconditionFailed, removeNode)
	d.refusedUnchanged("the drive", oerr.PreconditionFailed, Command{Op: OpDriveState, Drive: &Drive{ID: 5, Incarnation: 1, State: DriveRemoved}})
	d.ok(Command{Op: OpDriveHealth, Drives: []Drive{{ID: 5, Incarnation: 1, Out: true}}})
	d.ok(removeNode)
}

func TestCancelReversesDrainsAndBalancingButNoRebuild(t *testing.T) {
	d := movable(t)
	before := d.s.View()
	draining := before.PGs[0].Drives[1]
	d.ok(Command{Op: OpDriveMode, DriveIDs: []ident.Drive{draining, 7}, Mode: ModeDrain})
	d.ok(d.startCommand(0, 1, 5, MoveDrain))
	d.ok(d.startCommand(1, 0, 6, MoveRebuild))
	d.ok(d.startCommand(3, 0, 6, MoveBalance)) // a drain may bring some with it
	d.ok(Command{Op: OpSetSetting, Settings: map[string]string{SettingRebalance: RebalancePaused}})
	d.ok(Command{Op: OpCancelMoves})
	v := d.s.View()
	if !slices.Equal(v.PGs[0].Holders(1), []ident.Drive{5, draining}) || v.PGs[1].Drives[0] != 6 {
		t.Errorf("the table is %+v", v.PGs)
	}
	if v.Drives[draining].Mode != ModeIn || v.Drives[7].Mode != ModeDrain || v.Setting[SettingRebalance] != "" {
		t.Errorf("modes %s and %s, state %q; only the unfinished drain must end", v.Drives[draining].Mode, v.Drives[7].Mode, v.Setting[SettingRebalance])
	}
	d.ok(Command{Op: OpCancelMoves})
	if !reflect.DeepEqual(d.s.View().PGs, v.PGs) {
		t.Error("a second cancel reversed the first")
	}

	d.ok(d.startCommand(2, 0, 5, MoveBalance))
	d.ok(d.startCommand(2, 3, 6, MoveBalance))
	d.ok(Command{Op: OpCancelMoves})
	if v = d.s.View(); !slices.Equal(v.PGs[2].Drives, before.PGs[2].Drives) || v.Setting[SettingRebalance] != RebalanceCancelled {
		t.Errorf("after cancelling balance moves: %+v, state %q", v.PGs[2], v.Setting[SettingRebalance])
	}
}

func TestCancelPutsNoTwoShardsOnOneNode(t *testing.T) {
	d := movable(t)
	source := d.s.View().Drives[d.s.View().PGs[0].Drives[0]]
	sibling := d.ok(Command{Op: OpAddDrive, Drive: &Drive{Node: source.Node, UUID: testID(7), Path: "/sibling", Capacity: 1 << 40}}).Drive
	d.ok(d.startCommand(0, 0, 5, MoveBalance))
	d.ok(d.startCommand(0, 1, sibling, MoveRebuild)) // as is planned while the source is out
	d.ok(Command{Op: OpCancelMoves})
	if d.s.View().PGs[0].Drives[0] != 5 {
		t.Errorf("drives %d and %d are on one node: %+v", source.ID, sibling, d.s.View().PGs[0])
	}
}

func TestTheReplacementOfADrainingDriveTakesData(t *testing.T) {
	d := movable(t)
	d.ok(Command{Op: OpDriveMode, DriveIDs: []ident.Drive{2}, Mode: ModeDrain})
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: 2, Incarnation: 2, UUID: testID(9)}})
	if drive := d.s.View().Drives[2]; !drive.TakesData() {
		t.Errorf("the replacement is %+v", drive)
	}
}

func TestTwoDrainsCannotPassOnOneCheck(t *testing.T) {
	d := movable(t)
	checked := d.s.View().Epoch
	d.ok(Command{Op: OpDriveMode, DriveIDs: []ident.Drive{1}, Mode: ModeDrain, Epoch: checked})
	d.refusedUnchanged("the second", oerr.StaleEpoch, Command{Op: OpDriveMode, DriveIDs: []ident.Drive{2}, Mode: ModeDrain, Epoch: checked})
}

func TestMaintenanceAndReplacementOverrideALateVerdict(t *testing.T) {
	d := movable(t)
	d.ok(Command{Op: OpSetMaintenance, Node: &Node{ID: 1, Maintenance: true}})
	d.ok(Command{Op: OpDriveState, Drive: &Drive{ID: 2, Incarnation: 2, UUID: testID(9)}})
	d.ok(Command{Op: OpDriveHealth, Drives: []Drive{{ID: 1, Incarnation: 1, Out: true}, {ID: 2, Incarnation: 1, Out: true}, {ID: 3, Incarnation: 1, Out: true}}})
	if v := d.s.View(); v.Drives[1].Out || v.Drives[2].Out || !v.Drives[3].Out {
		t.Errorf("out: %t, %t, %t; want only the third", v.Drives[1].Out, v.Drives[2].Out, v.Drives[3].Out)
	}
}

func TestADriveIsAskedToSweepWhenItIsNoLongerOut(t *testing.T) {
	d := movable(t)
	d.setOut(true, 1)
	d.setOut(false, 2)
	if v := d.s.View(); v.Drives[1].Sweep != 0 || v.Drives[2].Sweep != 0 {
		t.Fatalf("sweeps %d and %d before any drive returned", v.Drives[1].Sweep, v.Drives[2].Sweep)
	}
	d.setOut(false, 1)
	if v := d.s.View(); v.Drives[1].Sweep != v.Index {
		t.Errorf("sweep %d, expected %d", v.Drives[1].Sweep, v.Index)
	}
}

func TestANewProfileNeedsItsPlacementGroups(t *testing.T) {
	d := movable(t)
	wide := erasure.Profile{K: 4, M: 2}
	add := func(id, set ident.PG, drives ...ident.Drive) Command {
		return Command{Op: OpAddPGs, PGs: []PG{{ID: id, Set: set, Profile: wide, Drives: drives}}}
	}
	d.refusedUnchanged("no PGs", oerr.PreconditionFailed, Command{Op: OpSetProfile, Profile: wide})
	d.refusedUnchanged("a gap", oerr.StaleEpoch, add(5, 5, 1, 2, 3, 4, 5, 6))
	d.refusedUnchanged("another profile's set", oerr.InvalidArgument, add(4, 0, 1, 2, 3, 4, 5, 6))
	d.refusedUnchanged("too few drives", oerr.InvalidArgument, add(4, 4, 1, 2, 3, 4, 5))
	d.refusedUnchanged("a drive twice", oerr.PreconditionFailed, add(4, 4, 1, 2, 3, 4, 5, 5))
	d.ok(add(4, 4, 1, 2, 3, 4, 5, 6))
	d.ok(add(5, 4, 2, 3, 4, 5, 6, 7))
	d.ok(Command{Op: OpSetProfile, Profile: wide})
	if d.s.View().Profile != wide {
		t.Errorf("the profile is %s", d.s.View().Profile)
	}
}

func TestAnUpgradeLeavesEmptyDrivesEmpty(t *testing.T) {
	d := formed(t, 4, 1)
	d.join(5, 1<<40)
	start := d.startCommand(0, 0, 5, MoveBalance)
	d.refusedUnchanged("a move at level 1", oerr.NotImplemented, start)
	for _, c := range []Command{start, {Op: OpUpdateNode, Node: &Node{ID: 1, Rack: "a"}}, {Op: OpAddDrive, Drive: &Drive{Mode: ModeStandby}}, {Op: OpForm, Epoch: 1}} {
		data, err := json.Marshal(c)
		if err != nil || !oerr.Is(d.s.View().CheckEntry(data), oerr.NotImplemented) {
			t.Errorf("%s may be proposed at level 1 (%v)", data, err)
		}
	}
	d.ok(raiseTo(format.Moves))
	d.join(6, 1<<40)
	if v := d.s.View(); v.Drives[4].Mode != ModeIn || v.Drives[5].Mode != ModeStandby || v.Drives[6].Mode != ModeIn {
		t.Errorf("modes %s, %s, %s", v.Drives[4].Mode, v.Drives[5].Mode, v.Drives[6].Mode)
	}
}
