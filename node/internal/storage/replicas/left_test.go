package replicas

import (
	"errors"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

func TestOnlyReplicasThatHaveLeftForGoodAreDropped(t *testing.T) {
	const id, other = 1<<32 | 1, 2<<32 | 1
	members := func(ids ...uint64) (out []host.Member) {
		for _, i := range ids {
			out = append(out, host.Member{Replica: i})
		}
		return out
	}
	at := func(applied uint64, ids ...uint64) *host.GroupStatus {
		return &host.GroupStatus{Group: 3, Replica: other, Leader: other, Applied: applied, Members: members(ids...)}
	}
	for _, c := range []struct {
		name     string
		applied  uint64
		members  []host.Member
		recorded []cluster.Replica
		leader   *host.GroupStatus // nil: none answers
		want     bool
	}{
		{"removed", 9, members(other), []cluster.Replica{{ID: other}}, nil, true},
		{"a member", 9, members(id, other), []cluster.Replica{{ID: id}, {ID: other}}, nil, false},
		{"removed, and group 0 does not know it yet", 9, members(other), []cluster.Replica{{ID: id}, {ID: other}}, nil, false},
		{"about to be added", 0, nil, []cluster.Replica{{ID: other}}, nil, false},
		{"just filled", 9, members(id, other), []cluster.Replica{{ID: other}}, at(9, id, other), false},
		{"just filled, by a leader that is not as far", 9, members(id, other), []cluster.Replica{{ID: other}}, at(8, other), false},
		{"removed while it was away", 9, members(id, other), []cluster.Replica{{ID: other}}, at(12, other), true},
		{"removed while it was away, and nobody leads", 9, members(id, other), []cluster.Replica{{ID: other}}, nil, false},
	} {
		v := &cluster.View{Groups: map[ident.Group]*cluster.Group{3: {ID: 3, Replicas: c.recorded}}}
		ask := func() (host.GroupStatus, error) {
			if c.leader == nil {
				return host.GroupStatus{}, errors.New("no leader")
			}
			return *c.leader, nil
		}
		if got := left(v, &host.GroupStatus{Group: 3, Replica: id, Applied: c.applied, Members: c.members}, ask); got != c.want {
			t.Errorf("%s: dropped %t, expected %t", c.name, got, c.want)
		}
	}
	if left(&cluster.View{}, &host.GroupStatus{Group: 3, Replica: id, Applied: 9, Members: members(other)}, nil) {
		t.Error("dropped by a view that has not been read yet")
	}
}
