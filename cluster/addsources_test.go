package cluster

import (
	"slices"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func TestAddedSourcesAreSearchedAndTheirMoveStartsAgain(t *testing.T) {
	d := movable(t)
	add := func(moves ...SlotMove) Command { return Command{Op: OpAddSources, Moves: moves} }
	old := d.s.View()
	published, home := mapOf(t, old), old.PGs[0].Drives[1]
	d.ok(add(SlotMove{PG: 0, Slot: 1, From: home}))
	if mapOf(t, d.s.View()) != published {
		t.Error("the slot's own drive became a source")
	}
	d.ok(add(SlotMove{PG: 0, Slot: 1, From: 5}))
	v := d.s.View()
	if !slices.Equal(v.PGs[0].Holders(1), []ident.Drive{5, home}) || v.PGs[0].Move(1).Epoch != v.Epoch || v.Epoch != old.Epoch+1 || mapOf(t, old) != published {
		t.Fatalf("after the first source: %+v at epoch %d", v.PGs[0], v.Epoch)
	}

	d.ok(d.finishCommand(1, 0, 1))
	late := d.finishCommand(2, 0, 1) // from a mover that has not looked at drive 6
	d.ok(add(SlotMove{PG: 0, Slot: 1, From: 6}, SlotMove{PG: 0, Slot: 1, From: 5}))
	d.ok(late)
	if p := d.s.View().PGs[0]; !slices.Equal(p.Holders(1), []ident.Drive{5, 6, home}) || len(p.Move(1).Done) != 0 {
		t.Fatalf("after the second source: %+v", p)
	}

	good := SlotMove{PG: 1, From: 7}
	d.refusedUnchanged("no moves", oerr.InvalidArgument, add())
	d.refusedUnchanged("an unknown group", oerr.InvalidArgument, add(good, SlotMove{PG: 4, From: 7}))
	d.refusedUnchanged("an unknown slot", oerr.InvalidArgument, add(good, SlotMove{Slot: 4, From: 7}))
	d.refusedUnchanged("an unknown drive", oerr.InvalidArgument, add(good, SlotMove{From: 99}))
	var many []SlotMove
	for i := range MaxMoveSources + 1 {
		d.join(8+i, 1<<40)
		many = append(many, SlotMove{PG: 2, From: ident.Drive(8 + i)})
	}
	d.refusedUnchanged("too many sources", oerr.Busy, add(many...))
}

func TestOnlyTheRecoveryAddsPlacementGroupsWhileItIsOpen(t *testing.T) {
	d := movable(t)
	v := d.s.View()
	next := v.PGs[0]
	next.ID, next.Set = ident.PG(len(v.PGs)), ident.PG(len(v.PGs))
	add, restore := Command{Op: OpAddPGs, PGs: []PG{next}}, Command{Op: OpRestorePGs, PGs: []PG{next}}
	d.refusedUnchanged("without a recovery", oerr.PreconditionFailed, restore)
	d.ok(Command{Op: OpSetSetting, Settings: map[string]string{SettingRecovery: "open"}})
	d.refusedUnchanged("a number that records may use", oerr.PreconditionFailed, add)
	d.ok(Command{Op: OpDriveHealth, Drives: []Drive{{ID: next.Drives[0], Incarnation: 1, Out: true}}})
	d.ok(restore)
	if v = d.s.View(); !slices.Equal(v.PGs[next.ID].Drives, next.Drives) || !v.Drives[next.Drives[0]].Out {
		t.Errorf("restored %+v", v.PGs[next.ID])
	}
}
