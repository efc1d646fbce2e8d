package lossreport

import (
	"fmt"
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestMissingPlacementGroupsAreRestoredAndBlockTheFinishUntilThen(t *testing.T) {
	w := newWorld(t)
	var b metadata.Blob
	var keys []string
	for b.PG < 2 { // leaves room for a group without records
		keys = append(keys, fmt.Sprint("key", len(keys)))
		b = w.put(w.saved, keys[len(keys)-1])
	}
	was := w.View().PGs[b.PG].Drives
	other := w.put(w.saved, "other")
	for other.PG != b.PG {
		w.must(w.remove("other"))
		other = w.put(w.saved, "other")
	}
	moved := w.misplace(other)
	w.restore(cluster.SourceBackup, ident.Node(was[3]))
	w.Edit(func(v *cluster.View) { v.PGs = v.PGs[:1:1] })
	if s, _ := w.run(8, "delete-0-unrecorded"); len(s.Blockers) != 1 || !s.Status.Open || w.commands != nil {
		t.Fatalf("a finish before the report: %+v", s)
	}
	w.groupErr = oerr.Errorf("test", oerr.Internal, "no leader")
	w.run(8)
	if w.commands != nil {
		t.Fatalf("with a group that is down: %+v", w.commands[0])
	}
	w.groupErr = nil
	s, got := w.run(8)
	if got != "" || len(s.Blockers) != 0 || len(w.commands) != 2 || len(w.commands[0].PGs) != int(b.PG) {
		t.Fatalf("the report: %+v\n%s", s, got)
	}
	w.Edit(func(v *cluster.View) {
		v.PGs = append(v.PGs, w.commands[0].PGs...)
		for _, m := range w.commands[1].Moves {
			v.PGs[m.PG].Moves = append(v.PGs[m.PG].Moves, cluster.Move{Slot: m.Slot, Sources: []ident.Drive{m.From}, Epoch: v.Epoch + 1})
		}
	})
	if p := w.View().PGs[b.PG]; p.Drives[3] != was[3] || !slices.Contains(p.Holders(1), moved) || !slices.Contains(p.Holders(1), was[1]) {
		t.Errorf("restored %+v, which was on %v and %d", p, was, moved)
	}
	if s, got := w.run(8, "delete-0-unrecorded"); got != "" || s.Status.Open || s.Readable != int64(len(keys))+1 {
		t.Errorf("the finish: %+v\n%s", s, got)
	}
}

func TestASlotOfARestoredGroupIsFilledWhenItsDriveIsUnknown(t *testing.T) {
	w := newWorld(t)
	var b metadata.Blob
	for b.PG == 0 {
		w.must(w.remove("key"))
		b = w.put(w.saved, "key")
	}
	w.drop(b, 3) // as if its drive had joined after the backup, and were lost
	w.restore(cluster.SourceBackup)
	w.Edit(func(v *cluster.View) { v.PGs = v.PGs[:1:1] })
	w.run(8)
	moves := w.commands[len(w.commands)-1].Moves
	if len(moves) != 1 || moves[0].PG != b.PG || moves[0].Slot != 3 {
		t.Errorf("the report started moves %+v, want one for slot 3 of group %d", moves, b.PG)
	}
}

func TestARestoredSlotGoesToANodeWithoutALabelOnlyAsALastResort(t *testing.T) {
	v := &cluster.View{Formed: true, Format: format.Newest,
		Nodes: map[ident.Node]*cluster.Node{}, Drives: map[ident.Drive]*cluster.Drive{}}
	for i, rack := range []string{"a", "", "b"} {
		node, drive := ident.Node(i+1), ident.Drive(i+1)
		v.Nodes[node] = &cluster.Node{ID: node, Rack: rack}
		v.Drives[drive] = &cluster.Drive{ID: drive, Node: node, Out: rack == ""}
	}
	for _, want := range [][]ident.Drive{{1, 3}, {1, 3, 2}} {
		x := &scan{}
		x.mu.missing = map[ident.PG]*missingPG{0: {found: make([][]ident.Drive, len(want))}}
		v.PGs = []cluster.PG{{State: cluster.PGRetired}}
		table, _, err := x.restoredTable(v)
		if err != nil || !slices.Equal(table[0].Drives, want) {
			t.Errorf("restored %+v, want drives %v: %v", table, want, err)
		}
	}
}
