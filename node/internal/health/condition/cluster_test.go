package condition_test

import (
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/viewtest"
)

// observed judges a map whose nodes all answer, except those in down. edit changes a drive's report.
func observed(v *cluster.View, edit func(*admin.DriveInfo), down ...ident.Node) *condition.Cluster {
	in := condition.Input{View: v, Reports: map[ident.Node]condition.Report{}}
	for id, d := range v.Drives {
		info := admin.DriveInfo{ID: uint32(id), Incarnation: uint32(d.Incarnation), State: "active"}
		if edit != nil {
			edit(&info)
		}
		if !slices.Contains(down, d.Node) {
			in.Reports[d.Node] = condition.Report{Drives: []admin.DriveInfo{info}}
		}
	}
	return condition.New(in)
}

func TestWhatEachStateOfADriveIsGoodFor(t *testing.T) {
	type report = admin.DriveInfo
	for name, tc := range map[string]struct {
		mapped cluster.Drive
		report *report // nil: its node does not answer
		want   string  // Readable, Complete, Trusted, Writable, Metadata, room (S), and in the planner's survey (P)
	}{
		"active":                   {report: &report{State: "active"}, want: "RCTWMSP"},
		"draining":                 {cluster.Drive{Mode: cluster.ModeDrain}, &report{State: "active"}, "RCTWMSP"},
		"not yet verified":         {report: &report{State: "active", Unverified: true}, want: "RC-WMSP"},
		"full":                     {report: &report{State: "full"}, want: "RCT-M-P"},
		"full, metadata closed":    {report: &report{State: "full", MetadataFault: "no space"}, want: "RCT---P"},
		"under inventory":          {report: &report{State: "active", Refilling: true}, want: "R--WMSP"},
		"out, but back":            {cluster.Drive{Out: true}, &report{State: "active"}, "RC-WMSP"},
		"fenced":                   {cluster.Drive{State: cluster.DriveFenced}, &report{State: "active"}, "RC--MS-"},
		"fenced only by its node":  {report: &report{State: "fenced"}, want: "RC--MS-"},
		"fenced and closed":        {cluster.Drive{State: cluster.DriveFenced}, &report{State: "failed", Unreadable: true, MetadataFault: "EIO"}, "-------"},
		"without metadata":         {report: &report{State: "active", MetadataFault: "corrupt"}, want: "RCTW--P"},
		"without shards":           {report: &report{State: "failed", Unreadable: true}, want: "----MS-"},
		"opening":                  {report: &report{State: "opening", Unreadable: true, MetadataFault: "not open"}, want: "-------"},
		"of a later release":       {report: &report{State: "novel"}, want: "----MS-"},
		"missing":                  {report: &report{ID: 9}, want: "-------"},
		"its node is silent":       {want: "-------"},
		"an old incarnation":       {cluster.Drive{Incarnation: 2}, &report{State: "active"}, "-------"},
		"newer than the map knows": {report: &report{State: "active", Incarnation: 2}, want: "-------"},
		"removed":                  {cluster.Drive{State: cluster.DriveRemoved}, &report{State: "active"}, "-------"},
	} {
		v, in := viewtest.New(2, 2), condition.Input{}
		tc.mapped.ID = 1
		tc.mapped.Node = 1
		tc.mapped.Incarnation = max(1, tc.mapped.Incarnation)
		v.Drives[1], in.View = &tc.mapped, v
		if r := tc.report; r != nil {
			r.ID, r.Incarnation = max(1, r.ID), max(1, r.Incarnation)
			in.Reports = map[ident.Node]condition.Report{1: {Drives: []report{*r}}}
		}
		c := condition.New(in)
		d, got := c.Drive(1), []byte("RCTWMSP")
		_, surveyed := c.Survey()[1]
		for i, is := range []bool{d.Readable, d.Complete, d.Trusted, d.Writable, d.Metadata, d.Room, surveyed} {
			if !is {
				got[i] = '-'
			}
		}
		if string(got) != tc.want {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
		if shown := c.Info().Drives[0]; shown.AcceptsShards() != d.Writable || (shown.LacksShards() == d.Complete && shown.State != "novel") {
			t.Errorf("%s: the methods of %+v disagree with %+v", name, shown, d)
		}
	}
}

// moving returns a 2+2 cluster whose last slot moves from drive 4 to drive 5.
func moving() *cluster.View {
	v := viewtest.New(2, 2)
	v.Nodes[5], v.Drives[5] = &cluster.Node{ID: 5}, &cluster.Drive{ID: 5, Node: 5, Incarnation: 1}
	v.PGs[0].Drives[3], v.PGs[0].Moves = 5, []cluster.Move{{Slot: 3, Sources: []ident.Drive{4}, Reason: cluster.MoveBalance}}
	return v
}

func refilling(ids ...uint32) func(*admin.DriveInfo) {
	return func(d *admin.DriveInfo) { d.Refilling = slices.Contains(ids, d.ID) }
}

func TestAMovingSlotNeedsAllItsHolders(t *testing.T) {
	for name, tc := range map[string]struct {
		source cluster.DriveState
		edit   func(*admin.DriveInfo)
		down   []ident.Node
		want   admin.Redundancy
		gone   int
	}{
		"all are up":              {},
		"the source is down":      {down: []ident.Node{4}, want: admin.Redundancy{UnavailableDrives: 1, DegradedPGs: 1}},
		"the source is refilling": {edit: refilling(4), want: admin.Redundancy{UnavailableDrives: 1, DegradedPGs: 1}},
		"the source is fenced":    {source: cluster.DriveFenced, want: admin.Redundancy{DegradedPGs: 1}},
		"the source is removed":   {source: cluster.DriveRemoved, want: admin.Redundancy{UnavailableDrives: 1, DegradedPGs: 1}},
		"both ends and one more":  {down: []ident.Node{1, 4, 5}, want: admin.Redundancy{UnavailableDrives: 3, DegradedPGs: 1, UnwritablePGs: 1}, gone: 2},
		"the source and one more": {down: []ident.Node{1, 4}, want: admin.Redundancy{UnavailableDrives: 2, DegradedPGs: 1}, gone: 1},
		"the source and two more": {down: []ident.Node{1, 2, 4}, want: admin.Redundancy{UnavailableDrives: 3, DegradedPGs: 1, UnreadablePGs: 1, UnwritablePGs: 1}, gone: 2},
	} {
		v := moving()
		v.Drives[4].State = tc.source
		c := observed(v, tc.edit, tc.down...)
		info := c.Info()
		if *info.Redundancy != tc.want || c.Gone(&v.PGs[0]) != tc.gone {
			t.Errorf("%s: got %+v with %d slots gone, want %+v and %d", name, info.Redundancy, c.Gone(&v.PGs[0]), tc.want, tc.gone)
		}
		if info.Moves.ByReason["balance"] != 1 || info.Moves.Rebuilding > 0 != (tc.source != cluster.DriveActive) {
			t.Errorf("%s: %+v", name, info.Moves)
		}
	}
}

func TestOnlyPlacementGroupsOfTheDefaultProfileMakeAClusterWritable(t *testing.T) {
	v := viewtest.New(2, 2)
	v.Profile.K = 4
	if writable, of := observed(v, nil).Writable(); writable+of != 0 {
		t.Errorf("%d of %d", writable, of)
	}
}

func TestADriveIsGivenUpOnlyWhenOthersMakeUpForIt(t *testing.T) {
	const tooFewVotes, tooFewShards = "metadata group 1 has 3 voters, and 1 would be left", "placement group 0 has only 1 shard available on other drives"
	withMove := func(v *cluster.View) {
		*v = *moving()
		v.Groups = nil
	}
	for name, tc := range map[string]struct {
		k, m  uint8
		drive ident.Drive
		down  []ident.Node
		view  func(*cluster.View)
		edit  func(*admin.DriveInfo)
		want  string // in the refusal
	}{
		"all is well":                           {k: 2, m: 2, drive: 1},
		"no replica on it, one node dead":       {k: 2, m: 2, drive: 4, down: []ident.Node{1}},
		"a replica, another replica dead":       {k: 2, m: 2, drive: 1, down: []ident.Node{2}, want: tooFewVotes},
		"a replica, a node without one dead":    {k: 2, m: 2, drive: 1, down: []ident.Node{4}},
		"the majority is gone already":          {k: 2, m: 2, drive: 1, down: []ident.Node{1, 2}, want: "objstore recover"},
		"two others fenced":                     {k: 2, m: 2, drive: 4, view: func(v *cluster.View) { v.Drives[1].State, v.Drives[2].State = cluster.DriveFenced, cluster.DriveFenced }, want: tooFewShards},
		"two others full":                       {k: 2, m: 2, drive: 4, edit: func(d *admin.DriveInfo) { d.State = "full" }},
		"no redundancy":                         {k: 1, drive: 1, view: func(v *cluster.View) { v.Groups = nil }, want: "only 0 shards"},
		"a mirror of two":                       {k: 1, m: 1, drive: 1, want: "metadata group 1 has 2 voters, and 1 would be left"},
		"two others are being refilled":         {k: 2, m: 2, drive: 4, edit: refilling(1, 2), want: tooFewShards},
		"two others may be old copies":          {k: 2, m: 2, drive: 4, edit: func(d *admin.DriveInfo) { d.Unverified = d.ID <= 2 }, want: tooFewShards},
		"one other may be an old copy":          {k: 2, m: 2, drive: 4, edit: func(d *admin.DriveInfo) { d.Unverified = d.ID == 1 }},
		"another's replicas are not back":       {k: 2, m: 2, drive: 1, view: func(v *cluster.View) { v.Drives[2].Incarnation = 2 }, want: tooFewVotes},
		"another replica is retired":            {k: 2, m: 2, drive: 1, view: func(v *cluster.View) { v.Groups[1].Replicas[1].Retired = true }, want: tooFewVotes},
		"a learner is no loss":                  {k: 2, m: 2, drive: 3, view: func(v *cluster.View) { v.Groups[1].Replicas[2].Learner = true }},
		"a move's source, with two others":      {k: 2, m: 2, drive: 4, view: withMove, down: []ident.Node{3}},
		"a move's source, with one other":       {k: 2, m: 2, drive: 4, view: withMove, down: []ident.Node{2, 3}, want: tooFewShards},
		"another, with both ends of a move":     {k: 2, m: 2, drive: 2, view: withMove, down: []ident.Node{3}},
		"another, with only the target":         {k: 2, m: 2, drive: 2, view: withMove, down: []ident.Node{3, 4}, want: tooFewShards},
		"another, with a source that is filled": {k: 2, m: 2, drive: 2, view: withMove, down: []ident.Node{3}, edit: refilling(4), want: tooFewShards},
	} {
		v := viewtest.New(tc.k, tc.m)
		if tc.view != nil {
			tc.view(v)
		}
		_, err := observed(v, tc.edit, tc.down...).ReplaceDrive(tc.drive)
		if (tc.want == "" && err != nil) || (tc.want != "" && (!oerr.Is(err, oerr.Unavailable) || !strings.Contains(err.Error(), tc.want))) {
			t.Errorf("%s: %v, expected %q", name, err, tc.want)
		}
	}
}

// What is known to be missing counts for each blob: all drives may be up, and one of them be needed all the same.
func TestADriveIsNotGivenUpThatARebuildNeeds(t *testing.T) {
	for name, tc := range map[string]struct {
		missing uint32
		spare   uint8
		down    ident.Node
		refused bool
	}{
		"one shard missing":                    {0b0001, 1, 0, false},
		"two, of which the lost one is one":    {0b1001, 0, 0, false},
		"two others":                           {0b0011, 0, 0, true},
		"one other, and another drive is down": {0b0001, 1, 2, true},
		"lost already":                         {0b0111, 0, 0, false},
	} {
		loss, err := observed(viewtest.New(2, 2), nil, tc.down).ReplaceDrive(4)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := loss.CheckRepairs([]metadata.RepairRow{{Blob: metadata.Blob{Missing: tc.missing}, Priority: tc.spare}}); err != nil != tc.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAGivenUpDriveDoesNotExemptTheOtherDrivesOfItsNode(t *testing.T) {
	v := viewtest.New(2, 2)
	v.Drives[3].UUID, v.Drives[4].Node = ident.New(), 3
	v.Recovery = &cluster.Recovery{Exclusion: cluster.Exclusion{LostDrives: []ident.ID{v.Drives[3].UUID}}}
	c := condition.New(condition.Input{View: v}) // no node answers
	if loss, err := c.ReplaceDrive(3); err != nil || !loss.Empty() {
		t.Errorf("the given-up drive alone: %v", err)
	}
	if _, err := c.ReplaceNode(3); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("with a drive that is needed: %v", err)
	}
	if after := condition.Recovered(v); after.Gone(&v.PGs[0]) != 1 || after.Lacking(&v.PGs[0]) != 1 {
		t.Errorf("after the recovery, drive 3 is %+v and drive 4 is %+v", after.Drive(3), after.Drive(4))
	}
}

// With 2+2, a blob that lacks two shards needs both of the others, also while neither is trusted.
func TestADriveIsNotGivenUpThatABlobNeedsTogetherWithAnother(t *testing.T) {
	for name, tc := range map[string]struct {
		other   cluster.DriveState // of drive 3
		down    ident.Node
		givenUp bool
		refused bool
	}{
		"the other is fenced, but readable": {other: cluster.DriveFenced, refused: true},
		"the other may return":              {down: 3, refused: true},
		"the other was removed":             {other: cluster.DriveRemoved},
		"a recovery gave the other up":      {down: 3, givenUp: true},
	} {
		v := viewtest.New(2, 2)
		v.Drives[3].State, v.Drives[3].UUID = tc.other, ident.New()
		if tc.givenUp {
			v.Recovery = &cluster.Recovery{Exclusion: cluster.Exclusion{LostDrives: []ident.ID{v.Drives[3].UUID}}}
		}
		loss, err := observed(v, nil, tc.down).ReplaceDrive(4)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := loss.CheckRepairs([]metadata.RepairRow{{Blob: metadata.Blob{Missing: 0b0011}}}); err != nil != tc.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
