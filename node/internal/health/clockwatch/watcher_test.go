package clockwatch

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/base/medianclock"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const year = 365 * 24 * time.Hour

// answer is how a peer responds to wire.MethodClock.
type answer func() ([]byte, error)

func shows(offset time.Duration) answer {
	return func() ([]byte, error) {
		return binary.LittleEndian.AppendUint64(nil, uint64(time.Now().Add(offset).UnixMilli())), nil
	}
}

func down() ([]byte, error)  { return nil, errors.New("connection refused") }
func short() ([]byte, error) { return []byte{1, 2, 3}, nil }

type peers struct {
	wire.Caller
	answers map[ident.Node]answer
}

func (p peers) Call(_ context.Context, to ident.Node, _ wire.Method, _ []byte) ([]byte, error) {
	return p.answers[to]()
}

// poll returns node 1's time after it has asked its peers once.
func poll(created time.Time, loaded bool, answers ...answer) medianclock.Time {
	p := peers{answers: map[ident.Node]answer{}}
	for i, a := range answers {
		p.answers[ident.Node(i+2)] = a
	}
	view := &cluster.View{Nodes: map[ident.Node]*cluster.Node{}}
	if loaded {
		view.Nodes[1] = &cluster.Node{ID: 1}
	}
	clock := medianclock.New(1, medianclock.System)
	New(Config{Self: 1, Clock: clock, Caller: p, Peers: func() []ident.Node { return slices.Collect(maps.Keys(p.answers)) },
		View: func() *cluster.View { return view }, Created: created, Log: slog.Default()}).poll(context.Background())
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
		"two peers are a year ahead":          {poll(now, true, shows(year), shows(year)), true, -year},
		"two more are down":                   {poll(now, true, shows(year), shows(year), down, down), false, 0},
		"two more send too few bytes":         {poll(now, true, shows(year), shows(year), short, short), false, 0},
		"two clocks were never set":           {poll(now, true, shows(-30*year), shows(-30*year)), true, 0},
		"the cluster was created at that age": {poll(now.Add(-31*year), true, shows(-30*year), shows(-30*year)), true, 30 * year},
	} {
		if tt.got.Agreed != tt.agreed || tt.got.Offset.Round(time.Hour) != tt.offset {
			t.Errorf("%s: got %+v", name, tt.got)
		}
	}
}
