package condition_test

import (
	"fmt"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/health/outlier"
	"objstore/node/internal/viewtest"
)

func TestStatusNamesSlowPartsAndAWrongMTU(t *testing.T) {
	drive := []outlier.Slow{{Part: outlier.Part{Node: 3, Drive: 3}, DelaySeconds: 0.5}}
	mtu := func(relayed bool) []condition.Link {
		return []condition.Link{{Peer: 3, Port: condition.PortInternode, Relayed: relayed, LargeLost: true}}
	}
	const lost = "large packets between node n1 and node n3 are lost, probably because of a wrong MTU"
	for _, c := range []struct {
		own            condition.Report // of node 1
		silent, leader ident.Node
		mute           bool // the group fails a query
		want           string
	}{
		{own: condition.Report{Slow: drive}, leader: 2, want: "DEGRADED: drive 3 on node n3 is slow"},
		{own: condition.Report{Slow: drive}, leader: 2, silent: 3, want: "DEGRADED: node n3 is not responding"},
		{own: condition.Report{Slow: []outlier.Slow{{Part: outlier.Part{Node: 3}, Loss: 0.1}}}, leader: 2, want: "DEGRADED: node n3 loses packets"},
		{own: condition.Report{Broken: mtu(true)}, leader: 3,
			want: "DEGRADED: the link between nodes n1 and n3 is broken on the internode port, probably because of a wrong MTU"},
		{own: condition.Report{Broken: mtu(false)}, leader: 2, silent: 3, want: "DEGRADED: " + lost},
		{own: condition.Report{Broken: mtu(false)}, leader: 3, silent: 3, mute: true,
			want: "CRITICAL: " + lost + "; no leader answers for 1 of 1 metadata group, so requests to their buckets fail"},
		{own: condition.Report{Failing: 3}, leader: 3, silent: 3, mute: true,
			want: "CRITICAL: node n3 is not responding; no leader answers for 1 of 1 metadata group, so requests to their buckets fail"},
		{leader: 3, silent: 3, mute: true, want: "DEGRADED: node n3 is not responding; no leader is known for 1 of 1 metadata group"},
	} {
		in := condition.Input{View: viewtest.New(2, 2), Self: 1, Reports: map[ident.Node]condition.Report{1: c.own},
			Silent: map[ident.Node]condition.Silence{c.silent: {Gossip: admin.StateAlive}}}
		if !c.mute {
			in.Queues = map[ident.Group]condition.Queue{1: {}}
		}
		for id, n := range in.View.Nodes {
			n.Name = fmt.Sprint("n", uint32(id))
			r := in.Reports[id]
			r.Drives = []admin.DriveInfo{{ID: uint32(id), Incarnation: 1, State: "active"}}
			if id == c.leader {
				r.Groups = []admin.GroupInfo{{ID: 1, Leader: uint32(id),
					Members: []admin.MemberInfo{{Node: 1, Drive: 1}, {Node: 2, Drive: 2}, {Node: 3, Drive: 3}}}}
			}
			in.Reports[id] = r
		}
		delete(in.Reports, c.silent)
		h := condition.New(in).Info().Health
		if got := string(h.Status) + ": " + h.Summary; !strings.EqualFold(got, c.want) {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
