package replicas

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/wire"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
	"objstore/node/internal/viewtest"
)

// leaderWith returns the status of a leader on drive 1 that has these other members.
func leaderWith(applied uint64, others ...uint64) host.GroupStatus {
	id := host.ReplicaID(1, 1)
	s := host.GroupStatus{Group: 1, Replica: id, Leader: id, Applied: applied}
	for _, replica := range append(others, id) {
		s.Members = append(s.Members, host.Member{Replica: replica})
	}
	return s
}

// driveUnder opens drive 2 on a node that gets *leader as every replica's status.
func driveUnder(t *testing.T, leader *host.GroupStatus) (*Changer, *driveHost) {
	h, source := newHosts(t, 2, handlers{wire.MethodReplicaStatus: func(context.Context, wire.Peer, []byte) ([]byte, error) {
		return json.Marshal(leader)
	}})
	f := folder.Folder{Dir: t.TempDir(), Identity: cluster.Identity{Drive: 2, Incarnation: 1}}
	return NewChanger(h, source), openDrive(t, h, f, false)
}

func TestANewReplicaReplacesOnlyAnOlderOneThatHasLeftItsGroup(t *testing.T) {
	var leader host.GroupStatus
	changer, d := driveUnder(t, &leader)
	id := func(generation uint16) uint64 { return host.ReplicaIDAt(2, 1, generation) }
	must(t, d.create(t.Context(), 1, id(0), viewtest.New(1, 1).Groups[1].Replicas))
	for _, step := range []struct {
		name         string
		leader       host.GroupStatus
		create, want uint16
	}{
		{"the old one is a member", leaderWith(9, id(0)), 1, 0},
		{"the leader is behind it", leaderWith(0), 1, 0},
		{"it has left", leaderWith(9), 2, 2},
		{"a late request", leaderWith(9), 1, 2},
		{"no leader", host.GroupStatus{}, 3, 2},
	} {
		leader = step.leader
		err := changer.create(t.Context(), 1, id(step.create))
		if s, _ := d.held(1); s.Replica != id(step.want) {
			t.Fatalf("%s: the drive holds %#x, want %#x: %v", step.name, s.Replica, id(step.want), err)
		}
	}
}

func TestAnEmptyReplicaStaysWhileTheMapOrTheLeaderListsIt(t *testing.T) {
	var leader host.GroupStatus
	changer, d := driveUnder(t, &leader)
	id := host.ReplicaID(2, 1)
	must(t, d.create(t.Context(), 1, id, nil))
	keeper, now := NewKeeper(changer.hosts, changer.source, changer), time.Now()
	for _, step := range []struct {
		name   string
		view   *cluster.View
		leader host.GroupStatus
		kept   bool
	}{
		{"the map lists it", viewtest.New(1, 1), leaderWith(9), true},
		{"the leader lists it", viewtest.New(1, 0), leaderWith(9, id), true},
		{"the leader lists nobody", viewtest.New(1, 0), host.GroupStatus{Replica: 1, Leader: 1}, true},
		{"neither lists it", viewtest.New(1, 0), leaderWith(9), false},
	} {
		leader = step.leader
		for range 2 {
			now = now.Add(emptyGrace)
			_, err := keeper.dropRemoved(t.Context(), step.view, now)
			must(t, err)
		}
		if _, kept := d.held(1); kept != step.kept {
			t.Fatalf("%s: the replica is kept: %t", step.name, kept)
		}
	}
}
