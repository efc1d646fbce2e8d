package cluster

import (
	"reflect"
	"slices"
	"testing"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// withOldProfile returns a cluster whose default has changed to 2+1, on drives 5 to 7.
func withOldProfile(t *testing.T) (d *driver, old erasure.Profile) {
	d, next := movable(t), erasure.Profile{K: 2, M: 1}
	old = d.s.View().Profile
	d.ok(Command{Op: OpAddPGs, PGs: []PG{{ID: 4, Set: 4, Profile: next, Drives: []ident.Drive{5, 6, 7}}}})
	d.ok(Command{Op: OpSetProfile, Profile: next})
	d.refusedUnchanged("a released level", oerr.NotImplemented, Command{Op: OpRetireProfile, Profile: old})
	d.ok(raiseTo(format.Reencoding))
	d.refusedUnchanged("the default", oerr.PreconditionFailed, Command{Op: OpRetireProfile, Profile: next})
	return d, old
}

func TestAProfileRetiresWhenEveryGroupHasReportedOnItsLastClosing(t *testing.T) {
	d, old := withOldProfile(t)
	step := func(c Command, want PGState) uint64 {
		t.Helper()
		c.Profile = old
		d.ok(c)
		if v := d.s.View(); v.PGs[0].State != want || (v.Retirement(old) != nil) != (want == PGClosing) || v.PGs[4].State != PGOpen {
			t.Fatalf("after %s: %+v and %+v, want state %d", c.Op, v.PGs, v.Retirements, want)
		}
		return d.s.View().Epoch
	}
	report := func(g ident.Group, epoch uint64) Command {
		return Command{Op: OpFinishRetirement, Group: g, Epoch: epoch}
	}
	first := step(Command{Op: OpRetireProfile}, PGClosing)
	step(report(1, first), PGClosing)
	step(Command{Op: OpReopenProfile}, PGOpen)
	step(report(2, first), PGOpen)
	second := step(Command{Op: OpRetireProfile}, PGClosing)
	d.ok(d.startCommand(0, 0, 5, MoveBalance))
	step(report(1, first), PGClosing)
	step(report(2, second), PGClosing)
	step(report(2, second), PGClosing)
	step(Command{Op: OpRetireProfile}, PGClosing)

	loaded := NewState()
	for _, c := range d.s.takeChanges() {
		if c.key == keyRetirements && c.value != nil {
			if err := loaded.loadRow([]byte(c.key), c.value); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got, want := loaded.View().Retirements, d.s.View().Retirements; !reflect.DeepEqual(got, want) {
		t.Errorf("the row has %+v, want %+v", got, want)
	}

	step(report(1, second), PGRetired)
	step(Command{Op: OpReopenProfile}, PGRetired)
	if v := d.s.View(); len(v.Loads()) != 3 || len(slices.Collect(v.LivePGs())) != 1 || len(toleranceOf(v, unitNode).reads) != 1 {
		t.Errorf("retired PGs still count: %+v", v.PGs)
	}
}

func TestAClosedPGTakesNoBlobEvenIfItsProfileReturns(t *testing.T) {
	d, old := withOldProfile(t)
	add := Command{Op: OpAddPGs, PGs: []PG{{ID: 5, Set: 5, Profile: old, Drives: []ident.Drive{1, 2, 3, 4}}}}
	set, well := Command{Op: OpSetProfile, Profile: old}, func(*PG) int { return 0 }
	d.ok(Command{Op: OpRetireProfile, Profile: old})
	d.refusedUnchanged("more PGs", oerr.PreconditionFailed, add)
	d.refusedUnchanged("a closing profile", oerr.PreconditionFailed, set)
	late := *d.s.View() // of an upload that has chosen its profile earlier
	late.Profile = old
	if pg, err := late.ChoosePG(testID(1), well); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("placed in %+v: %v", pg, err)
	}
	for g := range ident.Group(2) {
		d.ok(Command{Op: OpFinishRetirement, Profile: old, Group: g + 1, Epoch: late.Epoch})
	}
	d.refusedUnchanged("a retired profile", oerr.PreconditionFailed, set)
	d.ok(add)
	d.ok(set)
	for i := range 100 {
		if pg, err := d.s.View().ChoosePG(ident.ID{byte(i)}, well); err != nil || pg.ID != 5 {
			t.Fatalf("placed in %+v: %v", pg, err)
		}
	}
}
