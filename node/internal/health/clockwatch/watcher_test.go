package clockwatch

import (
	"log/slog"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
)

const year = 365 * 24 * time.Hour

// down stands for a peer that answers no probe.
const down = time.Duration(-1)

// poll returns node 1's time after one probe of each peer, whose clocks have these offsets.
func poll(created time.Time, loaded bool, offsets ...time.Duration) medianclock.Time {
	view := &cluster.View{Nodes: map[ident.Node]*cluster.Node{}}
	if loaded {
		view.Nodes[1] = &cluster.Node{ID: 1}
	}
	clock := medianclock.New(1, medianclock.System)
	New(Config{Self: 1, Clock: clock, Peers: func() []ident.Node { return make([]ident.Node, len(offsets)) },
		View: func() *cluster.View { return view }, Created: created, Log: slog.Default()})
	for i, offset := range offsets {
		if offset != down {
			clock.Record(ident.Node(i+2), time.Now().Add(offset).UnixMilli())
		}
	}
	return clock.Read()
}

func TestNewMembersCountBeforeTheNextPoll(t *testing.T) {
	view := &cluster.View{Nodes: map[ident.Node]*cluster.Node{1: {ID: 1}}}
	clock := medianclock.New(1, medianclock.System)
	w := New(Config{Self: 1, Clock: clock, Peers: func() []ident.Node { return nil }, View: func() *cluster.View { return view }})
	clock.Read()
	for id := ident.Node(2); id <= 5; id++ {
		view.Nodes[id] = &cluster.Node{ID: id}
	}
	w.ViewChanged()
	clock.Overhear(2, time.Now().Add(year).UnixMilli())
	clock.Overhear(3, time.Now().Add(year).UnixMilli())
	if got := clock.Read(); !got.Agreed || got.Offset.Abs() > time.Hour {
		t.Errorf("two clocks of five have moved the time: %+v", got)
	}
}

func TestWhoseVotesAreAwaited(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		got    medianclock.Time
		agreed bool
		offset time.Duration
	}{
		"a single node":                       {poll(now, true), true, 0},
		"a node that has not loaded the map":  {poll(now, false), false, 0},
		"two peers are a year ahead":          {poll(now, true, year, year), true, -year},
		"two more are down":                   {poll(now, true, year, year, down, down), false, 0},
		"two clocks were never set":           {poll(now, true, -30*year, -30*year), true, 0},
		"the cluster was created at that age": {poll(now.Add(-31*year), true, -30*year, -30*year), true, 30 * year},
	} {
		if tt.got.Agreed != tt.agreed || tt.got.Offset.Round(time.Hour) != tt.offset {
			t.Errorf("%s: got %+v", name, tt.got)
		}
	}
}
