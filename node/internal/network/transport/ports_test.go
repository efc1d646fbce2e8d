package transport

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

// lossyUDP is a network that loses the next UDP pings.
type lossyUDP struct{ lose atomic.Int32 }

func (*lossyUDP) PingTCP(context.Context, ident.Node, string) error { return nil }

func (n *lossyUDP) PingUDP(context.Context, ident.Node, string) error {
	if n.lose.Add(-1) >= 0 {
		return errors.New("no answer")
	}
	return nil
}

func TestAGossipPortIsUnreachableOnlyWhileEveryTryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		var network lossyUDP
		view := &cluster.View{Nodes: map[ident.Node]*cluster.Node{2: {ID: 2, Gossip: "n2"}}}
		tr := &Transport{cfg: Config{Resolve: func(ident.Node) (string, bool) { return "", false },
			Self: 1, Peers: func() []ident.Node { return []ident.Node{2} },
			View: func() *cluster.View { return view }, Log: slog.New(slog.NewTextHandler(&log, nil))}}
		var overloaded atomic.Bool
		go tr.watchPorts(t.Context(), &network, func(context.Context, ident.Node) bool { return overloaded.Load() })
		expect := func(tcp, udp wire.PathState, logLines int) Link {
			t.Helper()
			synctest.Wait()
			links := tr.Links()
			if links[1].State != tcp || links[2].State != udp || strings.Count(log.String(), "\n") != logLines {
				t.Fatalf("expected TCP %s, UDP %s and %d log lines, got %+v\n%s", tcp, udp, logLines, links, &log)
			}
			return links[2]
		}
		expect(wire.PathUnknown, wire.PathUnknown, 0)

		network.lose.Store(portTries - 1)
		<-time.After(time.Minute)
		expect(wire.PathDirect, wire.PathDirect, 0)

		network.lose.Store(1000)
		overloaded.Store(true)
		<-time.After(time.Minute)
		expect(wire.PathDirect, wire.PathDirect, 0)

		overloaded.Store(false)
		<-time.After(time.Minute)
		if l := expect(wire.PathDirect, wire.PathUnreachable, 1); time.Since(l.Since) < 45*time.Second || l.Why != "no answer" {
			t.Errorf("after a minute without answers: %+v", l)
		}

		network.lose.Store(0)
		<-time.After(time.Minute)
		expect(wire.PathDirect, wire.PathDirect, 2)
	})
}

func TestARailIsUnreachableOnlyWhileItsCircuitIsOpen(t *testing.T) {
	var s portStates
	peers := []admin.RDMAPeer{{Node: 2, Rail: "a", State: "ready"}, {Node: 2, Rail: "b", State: "circuit_open"}, {Node: 2, Rail: "c", State: "connecting"}}
	s.setRails(peers)
	first := s.rails(2)
	s.setRails(peers)
	for i, want := range []wire.PathState{wire.PathDirect, wire.PathUnreachable, wire.PathUnknown} {
		if l := s.rails(2)[i]; l.State != want || l.Rail != peers[i].Rail || l.Since.IsZero() || l != first[i] {
			t.Errorf("got %+v after %+v, expected %s both times", l, first[i], want)
		}
	}
}
