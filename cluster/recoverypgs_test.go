package cluster

import (
	"slices"
	"testing"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func TestARecoveryRestartsARetirement(t *testing.T) {
	c := newEditedCluster(t)
	recovery := func(e *RecoveryEditor, _ *Recovery) { e.MatchBuckets(nil, time.Now()) }
	v := c.edit(recovery) // raises the format level
	finish := Command{Op: OpSetSetting, Settings: map[string]string{SettingRecovery: ""}}
	c.apply(finish)
	second := c.apply(Command{Op: OpAddDrive, Drive: &Drive{Node: 1, UUID: testID(8), Path: "/f"}}).Drive
	id, mirror := ident.PG(len(v.PGs)), erasure.Profile{K: 1, M: 1}
	c.apply(Command{Op: OpAddPGs, PGs: []PG{{ID: id, Set: id, Profile: mirror, Drives: []ident.Drive{1, second}}}})
	c.apply(Command{Op: OpRetireProfile, Profile: mirror})
	report := Command{Op: OpFinishRetirement, Profile: mirror, Epoch: c.view().Epoch, Group: 1}
	c.apply(report)
	if len(c.view().Retirement(mirror).Done) != 1 {
		t.Fatal("the group's report was not recorded")
	}
	v = c.edit(recovery)
	c.apply(Command{Op: OpRestorePGs, PGs: []PG{{ID: id + 1, Set: id, Profile: mirror, Drives: []ident.Drive{1, second}}}})
	if p := c.view().PGs[id+1]; p.State != PGClosing {
		t.Errorf("a restored group has not joined the retirement: %+v", p)
	}
	c.apply(finish)
	c.apply(report) // from before the recovery
	if r := c.view().Retirement(mirror); r.Done != nil || r.Epoch != v.Epoch {
		t.Errorf("at epoch %d, the retirement is %+v", v.Epoch, r)
	}
}

func TestARecoveryRestoresAndReopensRetiredPGs(t *testing.T) {
	c := newEditedCluster(t)
	v := c.edit(func(*RecoveryEditor, *Recovery) {})
	id := ident.PG(len(v.PGs))
	c.apply(Command{Op: OpRestorePGs, PGs: []PG{{ID: id, Set: id, Profile: erasure.Profile{K: 4, M: 2}, State: PGRetired}}})
	good := PG{ID: id, Profile: v.Profile, Drives: []ident.Drive{1}}
	for kind, pgs := range map[oerr.Kind][]PG{
		oerr.StaleEpoch:         {good, v.PGs[0]},
		oerr.InvalidArgument:    {{ID: id, Profile: v.Profile}},
		oerr.PreconditionFailed: {{ID: id, Profile: v.Profile, Drives: []ident.Drive{9}}},
	} {
		s, _, err := loadState(c.rows)
		if err == nil {
			err = s.dispatch(&Command{Op: OpRestorePGs, PGs: pgs}).Err()
		}
		if !oerr.Is(err, kind) || s.View().PGs[id].State != PGRetired {
			t.Errorf("%+v: got %v, want %s and no change", pgs, err, kind)
		}
	}
	c.apply(Command{Op: OpRestorePGs, PGs: []PG{good}})
	if p := c.view().PGs[id]; !p.Takes(v.Profile) || !slices.Equal(p.Drives, good.Drives) {
		t.Errorf("reopened as %+v", p)
	}
}
