package adminsvc

import (
	"maps"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/viewtest"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestADriveIsSparedOnlyWhenOthersMakeUpForIt(t *testing.T) {
	for _, c := range []struct {
		name string
		k, m uint8
		d    ident.Drive
		dead ident.Node
		edit func(*cluster.View)
		want string // in the refusal

		refilling []ident.Drive
	}{
		{"all is well", 2, 2, 1, 0, nil, "", nil},
		{"a drive without a replica, one node dead", 2, 2, 4, 1, nil, "", nil},
		{"a replica's drive, another replica dead", 2, 2, 1, 2, nil, "metadata group 1 has 3 voters, and 1 would be left", nil},
		{"a replica's drive, a node without one dead", 2, 2, 1, 4, nil, "", nil},
		{"two others fenced", 2, 2, 4, 0, func(v *cluster.View) { v.Drives[1].State, v.Drives[2].State = cluster.DriveFenced, cluster.DriveFenced }, "placement group 0 has only 1 shard available on other drives", nil},
		{"no redundancy", 1, 0, 1, 0, nil, "only 0 shards", nil},
		{"a mirror of two", 1, 1, 1, 0, nil, "metadata group 1 has 2 voters, and 1 would be left", nil},
		{"two others are being refilled", 2, 2, 4, 0, nil, "placement group 0 has only 1 shard available on other drives", []ident.Drive{1, 2}},
		{"another was replaced, and its replicas are not back", 2, 2, 1, 0, func(v *cluster.View) { v.Drives[2].Incarnation = 2 }, "metadata group 1 has 3 voters, and 1 would be left", nil},
		{"another replica is retired", 2, 2, 1, 0, func(v *cluster.View) { v.Groups[1].Replicas[1].Retired = true }, "metadata group 1 has 3 voters, and 1 would be left", nil},
		{"a learner is no loss", 2, 2, 3, 0, func(v *cluster.View) { v.Groups[1].Replicas[2].Learner = true }, "", nil},
	} {
		v := viewtest.New(c.k, c.m)
		if c.edit != nil {
			c.edit(v)
		}
		has := map[ident.Drive]held{}
		for id, d := range v.Drives {
			if d.Node != c.dead {
				has[id] = held{metadata: true, shards: d.State == cluster.DriveActive && !slices.Contains(c.refilling, id)}
			}
		}
		err := canSpare(v, "it", map[ident.Drive]bool{c.d: true}, has)
		if c.want == "" && err != nil || c.want != "" && (!oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, expected %q", c.name, err, c.want)
		}
	}
}

// What is known to be missing counts for each blob: all drives may be up, and one of them be needed all the same.
func TestADriveIsNotGivenUpThatARebuildNeeds(t *testing.T) {
	v := viewtest.New(2, 2)
	has := map[ident.Drive]held{}
	for id := range v.Drives {
		has[id] = held{metadata: true, shards: true}
	}
	for _, c := range []struct {
		name    string
		missing uint32
		down    ident.Drive
		want    bool
	}{
		{"one shard missing", 0b0001, 0, false},
		{"two, of which the lost one is one", 0b1001, 0, false},
		{"two others", 0b0011, 0, true},
		{"one other, and another drive is down", 0b0001, 2, true},
		{"lost already", 0b0111, 0, false},
	} {
		now := maps.Clone(has)
		delete(now, c.down)
		lost := map[ident.Drive]bool{4: true}
		got := endangered(v, &metadata.Blob{Missing: c.missing}, lost, now)
		if got != c.want {
			t.Errorf("%s: endangered %t, expected %t", c.name, got, c.want)
		}
		if left := 2 - bits.OnesCount32(c.missing); got && left >= mostAway(v, lost, now) {
			t.Errorf("%s: it would not be looked at, with %d shards left above what is needed", c.name, left)
		}
	}
}

func TestInfoMarksDrivesOutsideAllPlacementGroups(t *testing.T) {
	v := viewtest.New(1, 1)
	v.Drives[3] = &cluster.Drive{ID: 3, Node: 3}
	var info admin.Info
	addDrives(&info, v, nil, nil)
	if info.Drives[0].Unplaced || info.Drives[1].Unplaced || !info.Drives[2].Unplaced {
		t.Errorf("drives: %+v", info.Drives)
	}
}

func TestAGivenUpDriveDoesNotExemptTheOtherDrivesOfItsNode(t *testing.T) {
	v := viewtest.New(2, 2)
	v.Nodes, v.Drives[3].UUID = nil, ident.New() // no node answers
	v.Recovery = &cluster.Recovery{Exclusion: cluster.Exclusion{LostDrives: []ident.ID{v.Drives[3].UUID}}}
	if err := new(Service).canSpare(t.Context(), v, "it", map[ident.Drive]bool{3: true}); err != nil {
		t.Errorf("the given-up drive alone: %v", err)
	}
	if err := new(Service).canSpare(t.Context(), v, "it", map[ident.Drive]bool{3: true, 4: true}); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("with a drive that is needed: %v", err)
	}
}
