package condition_test

import (
	"fmt"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/viewtest"
)

func TestStatusNamesEachWrongClock(t *testing.T) {
	const second, hour = time.Second, time.Hour
	const there, everywhere = "Check the NTP client and its sources there.",
		"No majority of the clocks agrees, so any of them may be wrong. Check the NTP client on every node."
	const correct = "Correct the clocks, or start more nodes so that a majority agrees."
	for _, c := range []struct {
		offsets      [4]time.Duration
		skewed       ident.Node
		disputed     bool
		status       admin.HealthStatus
		text, advice string
	}{
		{offsets: [4]time.Duration{5 * second, -5 * second}, status: admin.HealthHealthy},
		{offsets: [4]time.Duration{0, -6 * second}, status: admin.HealthHealthy, text: "the clock is 6 seconds behind on node n2", advice: there},
		{offsets: [4]time.Duration{0, 30 * second, 30 * second, -200 * second}, status: admin.HealthHealthy,
			text: "the clock is 30 seconds ahead on nodes n2 and n3, and 3 minutes behind on node n4", advice: everywhere},
		{offsets: [4]time.Duration{8 * hour}, skewed: 1, status: admin.HealthDegraded,
			text: "the clock is 8 hours ahead on node n1, so node n1 is refusing correctly signed requests", advice: there},
		{offsets: [4]time.Duration{0, 0, 72 * hour, 72 * hour}, status: admin.HealthDegraded,
			text: "the clock is 3 days ahead on nodes n3 and n4, so some nodes refuse correctly signed requests", advice: everywhere},
		{offsets: [4]time.Duration{0, hour}, disputed: true, status: admin.HealthDegraded, advice: correct,
			text: "node n1 cannot tell the time, so writes may fail: compared with its clock, the clock is 60 minutes ahead on node n2"},
		{disputed: true, status: admin.HealthDegraded, advice: correct,
			text: "node n1 cannot tell the time, so writes may fail: the clocks show 1970-01-01 00:00:00 UTC, which is before the cluster was created"},
	} {
		in := condition.Input{View: viewtest.New(2, 2), Self: 1, Now: time.Unix(0, 0), Reports: map[ident.Node]condition.Report{},
			Queues: map[ident.Group]condition.Queue{1: {}},
			Clocks: medianclock.Comparison{Offsets: map[ident.Node]time.Duration{}, Disputed: c.disputed, Skewed: map[ident.Node]bool{c.skewed: true}}}
		for id, n := range in.View.Nodes {
			n.Name = fmt.Sprint("n", uint32(id))
			r := condition.Report{Drives: []admin.DriveInfo{{ID: uint32(id), Incarnation: 1, State: "active"}}}
			if id == 1 {
				r.Groups = []admin.GroupInfo{{ID: 1, Leader: 1,
					Members: []admin.MemberInfo{{Node: 1, Drive: 1}, {Node: 2, Drive: 2}, {Node: 3, Drive: 3}}}}
			}
			in.Reports[id] = r
			in.Clocks.Offsets[id] = c.offsets[id-1]
		}
		health := condition.New(in).Info().Health
		var got admin.Finding
		for _, f := range health.All() {
			if f.Kind == admin.KindClock {
				got = f
			}
		}
		if health.Status != c.status || got.Text != c.text || got.Advice() != c.advice {
			t.Errorf("%v:\ngot  %s: %s. %s\nwant %s: %s. %s", c.offsets, health.Status, got.Text, got.Advice(), c.status, c.text, c.advice)
		}
	}
}
