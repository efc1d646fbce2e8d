package node

import (
	"maps"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

// viewOf has n nodes with one drive each, one placement group over all of them and one metadata group of three.
func viewOf(k, m uint8) *cluster.View {
	p := erasure.Profile{K: k, M: m}
	v := &cluster.View{Formed: true, Profile: p, Nodes: map[ident.Node]*cluster.Node{}, Drives: map[ident.Drive]*cluster.Drive{}, Groups: map[ident.Group]*cluster.Group{}}
	pg, g := cluster.PG{Profile: p}, &cluster.Group{ID: 1}
	for i := 1; i <= p.N(); i++ {
		v.Nodes[ident.Node(i)] = &cluster.Node{ID: ident.Node(i)}
		v.Drives[ident.Drive(i)] = &cluster.Drive{ID: ident.Drive(i), Node: ident.Node(i), Incarnation: 1}
		pg.Drives = append(pg.Drives, ident.Drive(i))
		if i <= 3 {
			g.Replicas = append(g.Replicas, cluster.Replica{ID: host.ReplicaID(ident.Drive(i), 1), Node: ident.Node(i), Drive: ident.Drive(i)})
		}
	}
	v.PGs, v.Groups[1] = []cluster.PG{pg}, g
	return v
}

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
		{"a learner is no loss", 2, 2, 3, 0, func(v *cluster.View) { v.Groups[1].Replicas[2].Learner = true }, "", nil},
	} {
		v := viewOf(c.k, c.m)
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
	v := viewOf(2, 2)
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

// A node may start with a new drive before it has heard that the old one was replaced.
func TestTheFenceOfADriveIsNotItsSuccessors(t *testing.T) {
	v := viewOf(2, 2)
	v.Drives[2].State = cluster.DriveFenced
	for incarnation, want := range map[ident.Incarnation]bool{1: true, 2: false} {
		if got := fencedIn(v, &drive{Identity: cluster.Identity{Drive: 2, Incarnation: incarnation}}); got != want {
			t.Errorf("incarnation %d, with 1 fenced: %t, expected %t", incarnation, got, want)
		}
	}
}

func TestAMetadataFailureConcernsItsIncarnationOnly(t *testing.T) {
	for _, c := range []struct {
		failed, now ident.Incarnation
		want        bool
	}{{1, 1, true}, {1, 2, false}, {2, 2, true}, {2, 3, false}, {2, 1, false}, {12, 2, false}} {
		dir := t.TempDir()
		if err := writeState(dir, fencedFile, map[ident.Drive]string{7: incarnationMark(c.failed) + "input/output error"}); err != nil {
			t.Fatal(err)
		}
		f := &folders{drives: []drive{{dir, cluster.Identity{Drive: 7, Incarnation: c.now}}}}
		if _, ok := f.fenced()[7]; ok != c.want {
			t.Errorf("a failure of incarnation %d, at incarnation %d: fenced %v, expected %v", c.failed, c.now, ok, c.want)
		}
	}
}

func TestAReplicaIsMadeOnlyInTheFolderOfItsIncarnation(t *testing.T) {
	r := newReplicas()
	r.byID[3], r.inc[3], r.dirs[3], r.made[3] = &host.Host{}, 2, t.TempDir(), map[string]uint64{}
	for _, inc := range []ident.Incarnation{1, 3} {
		if err := r.ensure(t.Context(), 5, host.ReplicaID(3, inc), 3, nil); !oerr.Is(err, oerr.WrongIncarnation) {
			t.Errorf("a replica of incarnation %d in a folder of incarnation 2: %v", inc, err)
		}
	}
}

func TestANodeThatJoinedAFormedClusterIsNamedAsIdle(t *testing.T) {
	v := viewOf(2, 2)
	if got := idleNodes(v); len(got) != 0 {
		t.Errorf("%q, expected none", got)
	}
	v.Nodes[5], v.Nodes[6] = &cluster.Node{ID: 5, Name: "n5"}, &cluster.Node{ID: 6, Name: "n6", Removed: true}
	v.Drives[5] = &cluster.Drive{ID: 5, Node: 5}
	if got := idleNodes(v); len(got) != 1 || !strings.Contains(got[0], "node n5 joined after") {
		t.Errorf("%q, expected n5", got)
	}
}

func TestAReplacementPathWithDotDotIsRefused(t *testing.T) {
	err := new(node).replaceDrive(t.Context(), &cluster.Drive{State: cluster.DriveRemoved}, "/mnt/link/../new")
	if !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), "symbolic links") {
		t.Errorf("got %v", err)
	}
}

func TestInfoMarksDrivesOutsideAllPlacementGroups(t *testing.T) {
	v := viewOf(1, 1)
	v.Drives[3] = &cluster.Drive{ID: 3, Node: 3}
	var info admin.Info
	addDrives(&info, v, nil, nil)
	if info.Drives[0].Unplaced || info.Drives[1].Unplaced || !info.Drives[2].Unplaced {
		t.Errorf("drives: %+v", info.Drives)
	}
}
