package replicas

import (
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/viewtest"
)

func TestAFullDriveTakesOnlyMetadataThatMakesRoom(t *testing.T) {
	commands := map[string][]byte{
		"body":   (&metadata.Command{Op: metadata.OpPut, Body: []byte("inline")}).Append(nil),
		"rows":   (&metadata.Command{Op: metadata.OpPut, Version: &metadata.Version{Size: 1 << 20}}).Append(nil),
		"part":   (&metadata.Command{Op: metadata.OpPutPart}).Append(nil),
		"delete": (&metadata.Command{Op: metadata.OpDelete}).Append(nil),
		"abort":  (&metadata.Command{Op: metadata.OpAbortUpload}).Append(nil),
		"done":   (&metadata.Command{Op: metadata.OpGarbageDone}).Append(nil),
	}
	for _, tc := range []struct {
		free    int64
		refused map[string]bool
		ballast bool
	}{
		{100, nil, false},
		{99, map[string]bool{"body": true}, false},
		{50, map[string]bool{"body": true}, false},
		{49, map[string]bool{"body": true, "rows": true, "part": true}, false},
		{24, map[string]bool{"body": true, "rows": true, "part": true}, true},
	} {
		h := new(Hosts)
		if ballast := h.SetFree(1, tc.free, 100); ballast != tc.ballast {
			t.Errorf("%d free: ballast needed: %t", tc.free, ballast)
		}
		for name, cmd := range commands {
			if err := admit(1, cmd, h.room(1).full()); oerr.Is(err, oerr.DriveFull) != tc.refused[name] {
				t.Errorf("%d free of a reserve of 100: %s: %v", tc.free, name, err)
			}
			if err := admit(0, cmd, levelNoRows); err != nil {
				t.Errorf("group 0 was refused: %v", err)
			}
		}
	}
}

func TestAFullDriveNeedsItsBallastWhileItsStoreIsClosed(t *testing.T) {
	h, _ := newHosts(t, 1, handlers{})
	if !h.SetFree(1, 0, 100) || h.SetFree(1, 100, 100) {
		t.Error("the answer does not follow the free space")
	}
}

func TestAFullDriveGetsNoNewReplicaButThatOfGroup0(t *testing.T) {
	h, source := newHosts(t, 1, handlers{})
	openDrive(t, h, folder.Folder{Dir: t.TempDir(), Identity: cluster.Identity{Drive: 1, Incarnation: 1}}, false)
	changer, id := NewChanger(h, source), host.ReplicaID(1, 1)
	h.SetFree(1, 49, 100)
	if err := changer.create(t.Context(), 1, id); !oerr.Is(err, oerr.DriveFull) {
		t.Errorf("a replica on a full drive: %v", err)
	}
	must(t, changer.create(t.Context(), 0, id))
	h.SetFree(1, 50, 100)
	must(t, changer.create(t.Context(), 1, id))
}

func TestADriveRemembersForHowLongItWasFull(t *testing.T) {
	r, start := new(metadataRoom), time.Now()
	r.look(0, 100, start)
	r.look(0, 100, start.Add(time.Hour))
	if now := start.Add(time.Hour); !r.fullFor(time.Hour, now) || r.fullFor(time.Hour+1, now) {
		t.Error("the period does not begin at the first look")
	}
	now := start.Add(time.Hour + time.Second)
	r.look(100, 100, now)
	if r.fullFor(0, now) || r.takesReplica(true, now) || !r.takesReplica(true, now.Add(returnDelay)) {
		t.Error("a group must return after the delay, and not before")
	}
	r.look(0, 100, now)
	if r.fullFor(time.Second, now) {
		t.Error("an earlier period counts")
	}
}

func TestAReplicaIsGivenUpOnlyIfAMajorityHasRoomWithoutIt(t *testing.T) {
	for name, c := range map[string]struct {
		full   map[uint64]uint8
		silent []uint64
		want   bool
	}{
		"the others have room":       {map[uint64]uint8{1: levelNoRows}, []uint64{1}, true},
		"the others take rows":       {map[uint64]uint8{2: levelNoBodies, 3: levelNoBodies}, nil, true},
		"another voter has no room":  {map[uint64]uint8{2: levelNoRows}, nil, false},
		"another voter does not run": {nil, []uint64{3}, false},
	} {
		s := host.GroupStatus{Members: []host.Member{{Replica: 1}, {Replica: 2}, {Replica: 3}, {Replica: 4, Learner: true}},
			Full: c.full, Silent: c.silent}
		if got := hasRoomWithout(&s, 1); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestLeadersLeaveFullDrivesAndDoNotReturnToThem(t *testing.T) {
	for _, c := range []struct {
		levels     [3]uint8
		leader, to ident.Drive
	}{
		{[3]uint8{1, 1, 0}, 1, 3},
		{[3]uint8{2, 1, 2}, 1, 2},
		{[3]uint8{1, 0, 0}, 2, 0},
		{[3]uint8{2, 2, 2}, 1, 0},
		{[3]uint8{1, 1, 1}, 3, 1}, // the preferred one
	} {
		id := host.ReplicaID(c.leader, 1)
		s := host.GroupStatus{Group: 1, Replica: id, Leader: id, Full: map[uint64]uint8{}}
		for i, level := range c.levels {
			m := host.Member{Replica: host.ReplicaID(ident.Drive(i+1), 1)}
			s.Members, s.Full[m.Replica] = append(s.Members, m), level
		}
		if to, _ := nextLeader(viewtest.New(2, 2), &s, hintsOf(0, nil, nil), false); host.ReplicaDrive(to) != c.to {
			t.Errorf("levels %v: drive %d hands over to %d, expected %d", c.levels, c.leader, host.ReplicaDrive(to), c.to)
		}
	}
}

func TestMetadataIsFreedEagerlyNearTheReserveButNotWithoutInodes(t *testing.T) {
	const reserve = 4 << 30
	var room metadataRoom
	for free, want := range map[int64]bool{0: false, 4096: true, reserve + lowSpaceMargin - 1: true, reserve + lowSpaceMargin: false} {
		room.look(free, reserve, time.Now())
		if room.low.Load() != want {
			t.Errorf("%d bytes free: got %t", free, !want)
		}
	}
}
