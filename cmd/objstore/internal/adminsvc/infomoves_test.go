package adminsvc

import (
	"testing"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/rebalance"
	"objstore/cmd/objstore/internal/viewtest"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/placement"
	"objstore/metadata"
)

// withFifthNode returns a 2+2 cluster with a spare node.
func withFifthNode() *cluster.View {
	v := viewtest.New(2, 2)
	v.Format, v.Nodes[5], v.Drives[5] = format.Newest, &cluster.Node{ID: 5}, &cluster.Drive{ID: 5, Node: 5, Incarnation: 1}
	for _, d := range v.Drives {
		d.Capacity = 1 << 40
	}
	return v
}

// moving returns a cluster whose last slot moves from drive 4 to drive 5.
func moving() *cluster.View {
	v := withFifthNode()
	v.PGs[0].Drives[3], v.PGs[0].Moves = 5, []cluster.Move{{Slot: 3, Sources: []ident.Drive{4}, Reason: cluster.MoveBalance}}
	return v
}

// infoWithout describes v when the nodes in down do not answer.
func infoWithout(v *cluster.View, down ...ident.Node) (*admin.Info, rebalance.Survey) {
	drives, survey := map[uint32]admin.DriveInfo{}, rebalance.Survey{}
	for id := range v.Drives {
		drives[uint32(id)], survey[id] = admin.DriveInfo{State: "active", Incarnation: 1}, placement.Space{Free: 1 << 40}
	}
	for _, id := range down {
		delete(drives, uint32(id))
		delete(survey, ident.Drive(id))
	}
	info := &admin.Info{Time: time.UnixMilli(1e12)}
	addDrives(info, v, nil, drives)
	return info, survey
}

func TestAMovingSlotNeedsAllItsHolders(t *testing.T) {
	for name, tc := range map[string]struct {
		source cluster.DriveState
		down   []ident.Node
		want   admin.Redundancy
	}{
		"all are up":              {},
		"the source is down":      {down: []ident.Node{4}, want: admin.Redundancy{UnavailableDrives: 1, DegradedPGs: 1}},
		"the source is fenced":    {source: cluster.DriveFenced, want: admin.Redundancy{DegradedPGs: 1}},
		"the source is removed":   {source: cluster.DriveRemoved, want: admin.Redundancy{UnavailableDrives: 1, DegradedPGs: 1}},
		"both ends and one more":  {down: []ident.Node{1, 4, 5}, want: admin.Redundancy{UnavailableDrives: 3, DegradedPGs: 1, UnwritablePGs: 1}},
		"the source and one more": {down: []ident.Node{1, 4}, want: admin.Redundancy{UnavailableDrives: 2, DegradedPGs: 1}},
		"the source and two more": {down: []ident.Node{1, 2, 4}, want: admin.Redundancy{UnavailableDrives: 3, DegradedPGs: 1, UnreadablePGs: 1, UnwritablePGs: 1}},
	} {
		v := moving()
		v.Drives[4].State = tc.source
		info, _ := infoWithout(v, tc.down...)
		if got := *redundancy(v, info.Drives); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
		if got := unfinishedMoves(v); got.ByReason["balance"] != 1 || got.Rebuilding > 0 != (tc.source != cluster.DriveActive) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestARebuildIsPromisedOnlyIfItHasSomewhereToGo(t *testing.T) {
	for hold, edit := range map[string]func(*cluster.View){
		"":                func(*cluster.View) {},
		"failure_domains": func(v *cluster.View) { v.Drives[5].Mode = cluster.ModeStandby },
		"maintenance":     func(v *cluster.View) { v.Nodes[4].Maintenance = true },
	} {
		v := withFifthNode()
		edit(v)
		info, survey := infoWithout(v, 4)
		v.Drives[4].DownSince = info.Time.Add(-time.Minute).UnixMilli()
		addRebuilds(info, v, survey, time.Hour)
		if hold == "" && (len(info.Holds) > 0 || info.Drives[3].RebuildAt.Sub(info.Time) != 59*time.Minute) ||
			hold != "" && (len(info.Holds) != 1 || info.Holds[0].Kind != hold) || v.Drives[4].Out {
			t.Errorf("want the hold %q: got %+v for %+v", hold, info.Holds, info.Drives[3])
		}
	}
}

func TestADriveIsNotSparedAtTheCostOfAMovingSlot(t *testing.T) {
	v := moving()
	v.Groups = nil
	for name, tc := range map[string]struct {
		lost ident.Drive
		up   []ident.Drive
		safe bool
	}{
		"the source, with two others":   {4, []ident.Drive{1, 2, 5}, true},
		"the source, with one other":    {4, []ident.Drive{1, 5}, false},
		"another, with both ends":       {2, []ident.Drive{1, 4, 5}, true},
		"another, with only the target": {2, []ident.Drive{1, 5}, false},
	} {
		lost, has := map[ident.Drive]bool{tc.lost: true}, map[ident.Drive]held{}
		for _, id := range tc.up {
			has[id] = held{shards: true}
		}
		if err := canSpare(v, "it", lost, has); err == nil != tc.safe || endangered(v, &metadata.Blob{}, lost, has) == tc.safe {
			t.Errorf("%s: %v; endangered: %t", name, err, endangered(v, &metadata.Blob{}, lost, has))
		}
	}
}

func TestARefillingSourceLacksItsShards(t *testing.T) {
	v, drives := moving(), map[uint32]admin.DriveInfo{}
	for id := range v.Drives {
		drives[uint32(id)] = admin.DriveInfo{State: "active", Incarnation: 1, Refilling: id == 4}
	}
	var info admin.Info
	addDrives(&info, v, nil, drives)
	if got, want := *redundancy(v, info.Drives), (admin.Redundancy{UnavailableDrives: 1, DegradedPGs: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	v.Groups = nil
	has := map[ident.Drive]held{1: {shards: true}, 4: {metadata: true}, 5: {shards: true}}
	if canSpare(v, "it", map[ident.Drive]bool{2: true}, has) == nil {
		t.Error("a drive may be replaced although only one other slot has its shards")
	}
}
