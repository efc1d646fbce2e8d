package replicas

import (
	"slices"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata/host"
	"objstore/node/internal/viewtest"
)

// A group goes to a voter that can lead it: not to one that is down, nor to one on a drive that takes no writes.
func TestAGroupIsHandedToAVoterThatCanLeadIt(t *testing.T) {
	replica := func(d ident.Drive) uint64 { return host.ReplicaID(d, 1) }
	for _, c := range []struct {
		name           string
		self           ident.Drive
		fenced, silent []ident.Drive
		behind         ident.Drive
		dead           ident.Node
		to             ident.Drive
		quit           bool
	}{
		{name: "its preferred one leads", self: 1},
		{name: "the preferred one is back", self: 2, to: 1},
		{name: "the preferred one is down", self: 2, dead: 1},
		{name: "the preferred one is behind", self: 2, behind: 1},
		{name: "the preferred one is fenced", self: 2, fenced: []ident.Drive{1}},
		{name: "the leader is fenced", self: 1, fenced: []ident.Drive{1}, behind: 2, to: 3, quit: true},
		{name: "the leader is fenced, and the next is down", self: 1, fenced: []ident.Drive{1}, silent: []ident.Drive{2}, to: 3, quit: true},
		{name: "the leader is fenced, and nobody else is there", self: 3, fenced: []ident.Drive{1, 3}, silent: []ident.Drive{2}, quit: true},
	} {
		v := viewtest.New(2, 2)
		s := host.GroupStatus{Group: 1, Replica: replica(c.self), Leader: replica(c.self), Commit: 100, Progress: map[uint64]uint64{}}
		for d := ident.Drive(1); d <= 3; d++ {
			s.Members = append(s.Members, host.Member{Replica: replica(d), Node: ident.Node(d)})
			s.Progress[replica(d)] = 100
		}
		s.Progress[replica(c.behind)] = 10
		for _, d := range c.fenced {
			v.Drives[d].State = cluster.DriveFenced
		}
		for _, d := range c.silent {
			s.Silent = append(s.Silent, replica(d))
		}
		want := uint64(0)
		if c.to != 0 {
			want = replica(c.to)
		}
		if to, quit := nextLeader(v, &s, hintsOf(c.dead, nil, nil), false); to != want || quit != c.quit {
			t.Errorf("%s: handed to %#x, quit %t, expected %#x, %t", c.name, to, quit, want, c.quit)
		}
	}
}

func TestLeadersLeaveDrainingDrives(t *testing.T) {
	for _, group := range []ident.Group{0, 1} {
		v := viewtest.New(2, 2)
		v.Groups[0] = v.Groups[1]
		s := host.GroupStatus{Group: group, Progress: map[uint64]uint64{}}
		for d := ident.Drive(1); d <= 3; d++ {
			s.Members = append(s.Members, host.Member{Replica: host.ReplicaID(d, 1), Node: ident.Node(d)})
		}
		next := func(leader ident.Drive) (ident.Drive, bool) {
			s.Replica, s.Leader = host.ReplicaID(leader, 1), host.ReplicaID(leader, 1)
			to, urgent := nextLeader(v, &s, hintsOf(0, nil, nil), false)
			return host.ReplicaDrive(to), urgent
		}
		if to, _ := next(3); group == 0 && to != 0 {
			t.Errorf("group 0 has no preferred leader, but goes to drive %d", to)
		}
		v.Drives[1].Mode, v.Drives[2].Out = cluster.ModeDrain, true
		if to, urgent := next(1); to != 3 || !urgent {
			t.Errorf("group %d goes to drive %d, urgent %t; expected drive 3 at once", group, to, urgent)
		}
		if to, _ := next(3); to != 0 {
			t.Errorf("group %d returns to drive %d", group, to)
		}
	}
}

func hintsOf(dead ident.Node, severed, slow []ident.Node) Hints {
	return Hints{
		Alive:   func(n ident.Node) bool { return n != dead },
		Severed: func(n ident.Node) bool { return slices.Contains(severed, n) },
		Slow:    func(n ident.Node, _ ident.Drive) bool { return slices.Contains(slow, n) },
	}
}

// Nodes 1 to 3 of four have the voters, and node 1 is preferred.
func TestLeadersLeaveSlowAndCutOffNodesAndStayAway(t *testing.T) {
	type nodes = []ident.Node
	for name, c := range map[string]struct {
		group                       ident.Group
		self, to                    ident.Node
		severed, slow, silent, full nodes
	}{
		"cut off":                          {group: 1, self: 1, severed: nodes{2, 3, 4}, to: 2},
		"cut off, group 0":                 {self: 1, severed: nodes{2, 3, 4}, to: 2},
		"cut off from half":                {group: 1, self: 1, severed: nodes{2, 3}},
		"the others are down":              {group: 1, self: 1, severed: nodes{2, 3, 4}, silent: nodes{2, 3}},
		"the preferred one is cut off":     {group: 1, self: 2, severed: nodes{1}},
		"only the cut-off one has room":    {group: 1, self: 2, severed: nodes{1}, full: nodes{2, 3}},
		"slow":                             {group: 1, self: 1, slow: nodes{1, 2}, to: 3},
		"slow, group 0":                    {self: 1, slow: nodes{1}, to: 2},
		"all voters are slow":              {group: 1, self: 1, slow: nodes{1, 2, 3}},
		"the preferred one is slow":        {group: 1, self: 2, slow: nodes{1}},
		"slow, but the only one with room": {group: 1, self: 1, slow: nodes{1}, full: nodes{2, 3}},
		"the preferred one has recovered":  {group: 1, self: 2, to: 1},
	} {
		replica := func(n ident.Node) uint64 { return host.ReplicaID(ident.Drive(n), 1) }
		v, hints := viewtest.New(2, 2), hintsOf(0, c.severed, c.slow)
		v.Groups[0] = v.Groups[1]
		s := host.GroupStatus{Group: c.group, Replica: replica(c.self), Leader: replica(c.self), LeaderOn: c.self, Full: map[uint64]uint8{}}
		for n := ident.Node(1); n <= 3; n++ {
			s.Members = append(s.Members, host.Member{Replica: replica(n), Node: n})
		}
		for _, n := range c.silent {
			s.Silent = append(s.Silent, replica(n))
		}
		for _, n := range c.full {
			s.Full[replica(n)] = 1
		}
		if to, _ := nextLeader(v, &s, hints, hints.cutOff(v)); host.ReplicaDrive(to) != ident.Drive(c.to) {
			t.Errorf("%s: handed to node %d, expected %d", name, host.ReplicaDrive(to), c.to)
		}
	}
}
