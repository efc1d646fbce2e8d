package outlier

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/viewtest"
)

type nodes = []ident.Node

// state is the condition of five simulated nodes, each with the drive of its own number.
type state struct {
	leader                 ident.Node // 0 means node 1
	mute                   ident.Node // fails every call of MethodOutliers
	slowDrives, idleDrives nodes
	slowNodes              nodes
	lossIn, lossOut        nodes
	lossyLink              [2]ident.Node
}

type sim struct {
	t        *testing.T
	state    atomic.Pointer[state]
	monitors map[ident.Node]*Monitor
}

type simNode struct {
	*sim
	wire.Caller
	id      ident.Node
	probing atomic.Bool
	done    uint64
}

func (n *simNode) Call(ctx context.Context, to ident.Node, m wire.Method, req []byte) ([]byte, error) {
	s := n.state.Load()
	if slices.Contains(s.slowNodes, to) || slices.Contains(s.slowNodes, n.id) {
		retry.Pause(ctx, 600*time.Millisecond)
	}
	switch {
	case m == wire.MethodPing:
		return nil, nil
	case to == s.mute:
		return nil, oerr.E("test", oerr.NotImplemented, nil)
	}
	return n.monitors[to].Handle(ctx, wire.Peer{Node: n.id}, req)
}

func (n *simNode) segments(to ident.Node) (sent, lost int) {
	s := n.state.Load()
	if slices.Contains(s.lossIn, to) || slices.Contains(s.lossOut, n.id) || s.lossyLink == [2]ident.Node{min(n.id, to), max(n.id, to)} {
		return 100, 15
	}
	return 100, 0
}

func (n *simNode) drives() map[ident.Drive]Activity {
	var oldest time.Duration
	if s := n.state.Load(); n.probing.Swap(false) || !slices.Contains(s.idleDrives, n.id) {
		n.done++
		if slices.Contains(s.slowDrives, n.id) {
			oldest = 500 * time.Millisecond
		}
	}
	return map[ident.Drive]Activity{ident.Drive(n.id): {oldest, n.done}}
}

func simulate(t *testing.T, f func(*sim)) {
	synctest.Test(t, func(t *testing.T) {
		s, view := &sim{t: t, monitors: map[ident.Node]*Monitor{}}, viewtest.New(3, 2)
		s.state.Store(&state{})
		for id := range view.Nodes {
			n := &simNode{sim: s, id: id}
			s.monitors[id] = New(Config{Self: id, Caller: n, Segments: n.segments, Drives: n.drives, Log: slog.New(slog.DiscardHandler),
				View:   func() *cluster.View { return view },
				Leader: func() ident.Node { return max(1, s.state.Load().leader) },
				Path:   func(ident.Node) wire.Path { return wire.Path{State: wire.PathDirect} },
				Probe: func(context.Context, ident.Drive) error {
					n.probing.Store(true)
					return nil
				}})
		}
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		for _, m := range s.monitors {
			running.Go(func() { m.Run(t.Context()) })
		}
		s.expect(state{}, 0)
		f(s)
	})
}

// expect enters a state. After settle, every node must list exactly want, for a whole minute.
func (s *sim) expect(next state, settle time.Duration, want ...Part) {
	s.t.Helper()
	s.state.Store(&next)
	<-time.After(settle)
	for second := range 60 {
		for id, m := range s.monitors {
			if !slices.EqualFunc(m.List(), want, func(got Slow, p Part) bool { return got.Part == p }) {
				s.t.Fatalf("%+v, second %d: node %d lists %v, expected %v", next, second, id, m.List(), want)
			}
		}
		<-time.After(time.Second)
	}
}

const toEnter, toLeave = 25 * time.Second, 40 * time.Second

func TestAnOutlierIsSetAsideUntilItRecovers(t *testing.T) {
	for name, c := range map[string]struct {
		state
		want []Part
	}{
		"a drive":             {state{slowDrives: nodes{2}}, []Part{{2, 2}}},
		"the leader":          {state{slowNodes: nodes{1}}, []Part{{Node: 1}}},
		"loss on receiving":   {state{lossIn: nodes{3}}, []Part{{Node: 3}}},
		"loss on sending":     {state{lossOut: nodes{3}}, []Part{{Node: 3}}},
		"loss at two of five": {state{lossIn: nodes{3, 4}, lossOut: nodes{3, 4}}, []Part{{Node: 3}, {Node: 4}}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *sim) {
				s.expect(c.state, toEnter, c.want...)
				c.leader, c.idleDrives = 5, nodes{1, 2, 3, 4, 5}
				s.expect(c.state, 0, c.want...)
				s.expect(state{idleDrives: c.idleDrives}, toLeave)
			})
		})
	}
}

//test:race-soak
func TestNothingIsSetAsideWithoutAnOutlier(t *testing.T) {
	all := nodes{1, 2, 3, 4, 5}
	for name, c := range map[string]state{
		"everything is slow":          {slowDrives: all, slowNodes: all, lossIn: all},
		"most drives are slow":        {slowDrives: all[:3]},
		"only one drive has work":     {slowDrives: all, idleDrives: all[1:]},
		"a single link loses packets": {lossyLink: [2]ident.Node{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *sim) {
				s.expect(state{idleDrives: c.idleDrives}, 0)
				s.expect(c, 0)
				s.expect(state{idleDrives: c.idleDrives}, 0)
			})
		})
	}
}

func TestDifferentFaultsTogetherSetOnlyAMinorityAside(t *testing.T) {
	simulate(t, func(s *sim) {
		s.expect(state{slowDrives: nodes{4, 5}}, toEnter, Part{4, 4}, Part{5, 5})
		s.expect(state{slowDrives: nodes{4, 5}, lossIn: nodes{2}}, 0, Part{4, 4}, Part{5, 5})
		s.expect(state{lossIn: nodes{2}}, toLeave, Part{Node: 2})
	})
}

func TestADriveReturnsIfItsIdlePeersAreJustAsSlow(t *testing.T) {
	simulate(t, func(s *sim) {
		all := nodes{1, 2, 3, 4, 5}
		s.expect(state{slowDrives: nodes{2}}, toEnter, Part{2, 2})
		s.expect(state{slowDrives: all, idleDrives: all}, toLeave)
	})
}

func TestTheListExpiresUnderALeaderThatDoesNotAnswer(t *testing.T) {
	simulate(t, func(s *sim) {
		s.expect(state{slowDrives: nodes{2}}, toEnter, Part{2, 2})
		s.expect(state{slowDrives: nodes{2}, leader: 3, mute: 3}, toLeave)
	})
}

func TestEveryNodeHasAsManyObservers(t *testing.T) {
	for n := minParts; n < 30; n++ {
		v, links := viewtest.New(uint8(n), 0), map[[2]ident.Node]bool{}
		observers := map[ident.Node]int{}
		for self := range v.Nodes {
			for i := range watchedPeers {
				if peer := watched(v, self, i); peer != self && !links[[2]ident.Node{self, peer}] {
					links[[2]ident.Node{self, peer}] = true
					observers[peer]++
				}
			}
		}
		for id := range v.Nodes {
			if observers[id] != min(n-1, watchedPeers) {
				t.Fatalf("node %d of %d has %d observers", id, n, observers[id])
			}
		}
	}
}

func FuzzReport(f *testing.F) {
	f.Add([]byte(`{"drives":{"1":{"typical":9,"high":0}},"links":{"2":{"loss":1},"3":{"loss":1},"9":{"delay":{"typical":3}}}}`))
	f.Fuzz(func(t *testing.T, req []byte) {
		m, v := New(Config{}), viewtest.New(3, 2)
		for id := range v.Nodes {
			if _, err := m.Handle(t.Context(), wire.Peer{Node: id}, req); err != nil {
				return
			}
		}
		m.mu.judge.next(v, nil, time.Now())
		if list := m.mu.judge.next(v, nil, time.Now().Add(enterAfter)); !isMinority(v, list) {
			t.Fatalf("%v is no minority", list)
		}
	})
}
