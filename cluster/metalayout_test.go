package cluster

import (
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func (d *driver) setOut(out bool, drives ...ident.Drive) {
	d.t.Helper()
	for _, id := range drives {
		d.ok(Command{Op: OpDriveHealth, Drives: []Drive{{ID: id, Incarnation: d.s.View().Drives[id].Incarnation, Out: out}}})
	}
}

func TestADrainIsRefusedIfMetadataCannotDoWithoutTheDrives(t *testing.T) {
	type ids = []ident.Drive
	for name, tc := range map[string]struct {
		nodes, drives, joiners int
		out, draining, drain   ids
		refusal                string
	}{
		"five nodes to four":             {nodes: 5, drives: 1, drain: ids{5}},
		"four nodes to three":            {nodes: 4, drives: 2, drain: ids{1, 2}},
		"three nodes to two":             {nodes: 3, drives: 2, drain: ids{1, 2}, refusal: "needs 3 nodes, but 2 would remain"},
		"one drive of three nodes":       {nodes: 3, drives: 2, drain: ids{1}},
		"a second drain":                 {nodes: 4, drives: 1, draining: ids{1}, drain: ids{2}, refusal: "2 would remain"},
		"the same drain again":           {nodes: 4, drives: 1, draining: ids{1}, drain: ids{1}},
		"another node is out":            {nodes: 4, drives: 1, out: ids{1}, drain: ids{2}, refusal: "only 2 that work"},
		"one of two nodes that are out":  {nodes: 6, drives: 1, out: ids{1, 2}, drain: ids{2}},
		"the only drive":                 {nodes: 1, drives: 1, drain: ids{1}, refusal: "needs 1 drive, but 0"},
		"one node, four drives to three": {nodes: 1, drives: 4, drain: ids{1}},
		"one node, three drives to two":  {nodes: 1, drives: 3, drain: ids{1}, refusal: "add a drive"},
		"one node moves to another":      {nodes: 1, drives: 3, joiners: 1, drain: ids{1, 2, 3}},
		"a grown node, one is out":       {nodes: 1, drives: 2, joiners: 2, out: ids{6, 7, 8}, drain: ids{1}, refusal: "needs 3 nodes, but only 2 that work"},
		"the same with five voters":      {nodes: 1, drives: 3, joiners: 2, out: ids{7, 8, 9}, drain: ids{1}, refusal: "needs 5 drives, but only 4 that work"},
		"a grown node, three to two":     {nodes: 1, drives: 3, joiners: 2, drain: ids{1, 2, 3}, refusal: "survive the loss of one"},
	} {
		d := clusterOf(t, tc.nodes, tc.drives)
		d.ok(raiseTo(format.Serving))
		d.ok(Command{Op: OpForm, PGCount: 16})
		for i := range tc.joiners {
			d.join(tc.nodes+1+i, 1<<40, 1<<40, 1<<40)
		}
		d.setOut(true, tc.out...)
		d.ok(Command{Op: OpDriveMode, Mode: ModeDrain, DriveIDs: tc.draining})
		err := d.s.View().CheckMetadataDrain(tc.drain)
		if (err == nil) != (tc.refusal == "") || (err != nil && (!oerr.Is(err, oerr.PreconditionFailed) || !strings.Contains(err.Error(), tc.refusal))) {
			t.Errorf("%s: got %v, want %q", name, err, tc.refusal)
		}
	}
}

func TestALearnerOfGroupZeroDoesNotHoldUpARemoval(t *testing.T) {
	v := simulate(t, 1, 4, 1).s.View()
	if got, want := v.ReplicasOn([]ident.Drive{1, 2, 3, 4}), 3*len(v.Groups); got != want || len(v.Groups[0].Replicas) != 4 {
		t.Errorf("counted %d replicas, want %d; group 0 has %+v", got, want, v.Groups[0].Replicas)
	}
}
