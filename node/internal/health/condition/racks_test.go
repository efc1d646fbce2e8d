package condition_test

import (
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/format"
)

// inRacks returns six nodes at 4+2, whose votes are spread as well as their shards.
func inRacks(t *testing.T, level, racks int) *sim {
	s := newSim(t, layout{level: level, nodes: 6, drives: 1, racks: racks, k: 4, m: 2})
	s.voteOn(1, 2, 3, 4, 5)
	return s
}

func (s *sim) expectStatus(parts ...string) {
	s.t.Helper()
	text := s.text()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			s.t.Errorf("status lacks %q:\n%s", part, text)
		}
	}
}

func TestStatusNamesANodeWithoutALabelAndTheFix(t *testing.T) {
	const fix = "set OBJ_RACK on node n7 and restart it"
	s := inRacks(t, format.SafeGrowth-1, 3)
	s.join("", 1)
	s.expectStatus("racks are ignored because node n7 is without a rack label", fix)

	s.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	s.expectStatus("node n7 is unused for lack of a rack label", fix, "with any 1 rack down, all reads work")
	if _, err := s.run(t.Context(), "objstore admin node drain n6"); err == nil || !strings.Contains(err.Error(), fix) {
		t.Errorf("the drain's answer: %v", err)
	}

	s.apply(cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: 7, Rack: "r2"}})
	s.expectStatus("No action needed")
}

func TestARebuildThatNeedsANodeWithoutALabelSaysSo(t *testing.T) {
	s := inRacks(t, format.Newest, 3)
	s.join("", 1)
	s.kill(6)
	s.startMoves()
	if holds := s.info().Holds; len(holds) != 1 || !strings.Contains(holds[0].Message, "Set OBJ_RACK on node n7") {
		t.Fatalf("holds: %+v", holds)
	}
}

func TestStatusSaysWhetherReadsAndWritesSurviveARack(t *testing.T) {
	inRacks(t, format.Newest, 1).expectStatus("No action needed", "with 1 rack down, all reads and writes fail")
	inRacks(t, format.Newest, 2).expectStatus("reads do not survive the loss of rack r", "it needs 3 racks")
	inRacks(t, format.Newest, 3).expectStatus("No action needed", "all reads work; with 1 rack down, all writes above 8 KiB fail")
	inRacks(t, format.Newest, 6).expectStatus("No action needed", "with any 1 rack down, all writes work")

	s := inRacks(t, format.Newest, 3)
	s.join("r0", 1)
	s.voteOn(1, 2, 3, 4, 7)
	s.expectStatus("reads do not survive the loss of rack r0", "Metadata needs", "4+2 survive the loss of any 1 rack")
}

func TestStatusNamesALabelThatLooksLikeAnother(t *testing.T) {
	s := inRacks(t, format.Newest, 3)
	s.join("r1", 1)
	for label, alike := range map[string]bool{"R1": true, "r-01": true, "r_1": true, "r1": false, "r10": false, "r0_1": false} {
		s.apply(cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: 7, Rack: label}})
		if alike {
			s.expectStatus("the labels "+label+" and r1 look alike", "set OBJ_RACK on node n7")
		} else {
			s.expectStatus("No action needed")
		}
	}
}
