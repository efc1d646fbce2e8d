package cluster

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

func raiseTo(level uint32) Command { return Command{Op: OpRaiseFormat, Format: level} }

func TestAnEntryOfANewerBinaryStopsTheReplicaAndIsNeverProposed(t *testing.T) {
	const id = `"request_id":"00000000000000000000000000000001"`
	for _, entry := range []string{
		`{"op":"drain",` + id + `}`,
		`{"op":"form",` + id + `,"color":"red"}`,
		`{"op":"update_node",` + id + `,"node":{"id":1,"room":"a"}}`,
		fmt.Sprintf(`{"op":"raise_format",%s,"format":%d}`, id, format.Newest+1),
	} {
		rows, last := formedRows(t)
		before := rows.Dump()
		_, err := NewMachine(MachineConfig{}).Apply(rows, 0, last+1, []byte(entry))
		if !oerr.Is(err, oerr.NotImplemented) || !strings.Contains(err.Error(), "run the newer objstore") {
			t.Errorf("%s: apply returned %v", entry, err)
		}
		if !maps.Equal(before, rows.Dump()) {
			t.Errorf("%s changed the rows", entry)
		}
		if (&View{Format: format.Newest}).CheckEntry([]byte(entry)) == nil {
			t.Errorf("%s may be proposed", entry)
		}
	}
}

func TestLevelTwoCommandsAreNotProposedAtLevelOne(t *testing.T) {
	for _, c := range []Command{
		{Op: OpRetireReplicas},
		{Op: OpForm, LastNode: 1},
		{Op: OpForm, Retire: []RetiredReplica{{}}},
		{Op: OpDriveState, Drive: &Drive{Generation: 1}},
		{Op: OpAddNode, Drives: []Drive{{Generation: 1}}},
		{Op: OpSetReplicas, Replicas: []Replica{{Retired: true}}},
	} {
		err := (&View{Format: 1}).CheckEntry(encoded(t, c))
		if err == nil || !strings.Contains(err.Error(), "objstore admin upgrade finalize") {
			t.Errorf("%s at level 1: %v", c.Op, err)
		}
		if err := (&View{Format: 2}).CheckEntry(encoded(t, c)); err != nil {
			t.Errorf("%s at level 2: %v", c.Op, err)
		}
	}
	if err := new(View).CheckEntry(encoded(t, initCommand(1))); err != nil {
		t.Errorf("the first command: %v", err)
	}
}

func TestRowsOfANewerBinaryAreNotMistakenForDamage(t *testing.T) {
	for name, rowsToSet := range map[string]map[string]string{
		"unknown field": {numKey(rowNode, 1): `{"id":1,"room":"a"}`},
		"newer level":   {keyHeader: fmt.Sprintf(`{"format":%d}`, format.Newest+1), "Z": "a new kind of row"},
	} {
		rows, _ := formedRows(t)
		for key, value := range rowsToSet {
			if err := rows.Set([]byte(key), []byte(value)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := LoadView(rows); !oerr.Is(err, oerr.NotImplemented) || oerr.IsCorrupt(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestTheFormatLevelOnlyRises(t *testing.T) {
	d := formed(t, 1, 1)
	for _, step := range [][2]uint32{{1, 1}, {2, 2}, {2, 2}, {1, 2}} {
		d.ok(raiseTo(step[0]))
		if d.s.View().Format != step[1] {
			t.Fatalf("after raising to %d the level is %d", step[0], d.s.View().Format)
		}
	}
	for _, level := range []uint32{0, format.Newest + 1} {
		if d.apply(raiseTo(level)).Code == 0 {
			t.Errorf("level %d was accepted", level)
		}
	}
}

func TestAJoinAndAFinalizeThatRaceCannotBothWin(t *testing.T) {
	checked := Command{Op: OpRaiseFormat, Format: 2, LastNode: 4}
	join := Command{Op: OpAddNode, Node: testNode(5), Token: testToken(5), Format: 1}
	for _, order := range [][2]Command{{checked, join}, {join, checked}} {
		d := formed(t, 4, 1)
		d.ok(Command{Op: OpAddToken, Token: join.Token, Expires: 1 << 50})
		d.ok(order[0])
		if d.apply(order[1]).Code == 0 {
			t.Fatalf("%s was accepted after %s", order[1].Op, order[0].Op)
		}
		if order[1].Op == OpAddNode { // the token is still good for a newer binary
			order[1].Format = 2
			d.ok(order[1])
		}
	}
}

func TestAnIdentityKeepsItsFormat(t *testing.T) {
	for given, want := range map[uint32]uint32{0: 1, 1: 1, format.Newest: format.Newest} {
		dir, id := t.TempDir(), testIdentity()
		id.Format = given
		if err := WriteIdentity(dir, id); err != nil {
			t.Fatal(err)
		}
		if _, got, err := CheckFolder(dir); err != nil || got.Format != want {
			t.Errorf("format %d was read as %d: %v", given, got.Format, err)
		}
	}
}
