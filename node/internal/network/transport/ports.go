package transport

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	portInterval     = 5 * time.Second        // between two rounds over all peers
	portIntervalEach = 250 * time.Millisecond // for each peer, if that is longer
	portTries        = 3                      // failures in a row that make a port unreachable
	portTryTime      = time.Second            // for one try, and between the starts of two
	promptAnswer     = 100 * time.Millisecond // well within the 250 ms that gossip waits for a UDP answer
	maxPortProbes    = 32                     // at a time
)

// GossipProber tests the gossip ports of a peer. *gossip.Gossip implements it.
type GossipProber interface {
	PingTCP(ctx context.Context, node ident.Node, addr string) error
	PingUDP(ctx context.Context, node ident.Node, addr string) error
}

// WatchPorts keeps the gossip and RDMA entries of Links current until ctx ends.
func (t *Transport) WatchPorts(ctx context.Context, g GossipProber) { t.watchPorts(ctx, g, t.slow) }

// slow reports whether a peer answers, but so late that a port probe would time out too.
func (t *Transport) slow(ctx context.Context, id ident.Node) bool {
	if t.Path(id).State == wire.PathUnreachable {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, promptAnswer)
	defer cancel()
	_, _ = t.client.Call(ctx, id, wire.MethodPing, nil) // only its duration matters
	return ctx.Err() != nil
}

func (t *Transport) watchPorts(ctx context.Context, g GossipProber, slow func(context.Context, ident.Node) bool) {
	pings := map[string]func(context.Context, ident.Node, string) error{PortGossipTCP: g.PingTCP, PortGossipUDP: g.PingUDP}
	for pause := portTryTime; retry.Pause(ctx, pause); { // the first pause lets nodes that start together open their ports
		peers, view := t.cfg.Peers(), t.cfg.View()
		t.ports.setRails(t.cfg.RDMA.Peers())
		var probes errgroup.Group
		probes.SetLimit(maxPortProbes)
		for _, id := range peers {
			n := view.Nodes[id]
			if n == nil || n.Gossip == "" {
				continue
			}
			for port, ping := range pings {
				probes.Go(func() error {
					path := probePort(ctx, func(ctx context.Context) error { return ping(ctx, id, n.Gossip) },
						func() bool { return slow(ctx, id) })
					l := Link{Peer: id, Port: port, Path: path}
					if path.State != wire.PathUnknown && ctx.Err() == nil {
						t.logChange(t.ports.setGossip(l), l)
					}
					return nil
				})
			}
		}
		_ = probes.Wait() // they return no errors
		pause = max(portInterval, time.Duration(len(peers))*portIntervalEach)
	}
}

// probePort pings until one try succeeds. The tries are spaced, so that a lost packet or a short pause is
// not reported. If either machine is overloaded, a failure says nothing about the port: the result is unknown.
func probePort(ctx context.Context, ping func(context.Context) error, slow func() bool) wire.Path {
	var err error
	for range portTries {
		try, cancel := context.WithTimeout(ctx, portTryTime)
		err = ping(try)
		overloaded := err != nil && slow()
		if err != nil && !overloaded {
			<-try.Done()
		}
		cancel()
		switch {
		case err == nil:
			return wire.Path{State: wire.PathDirect}
		case overloaded:
			return wire.Path{State: wire.PathUnknown}
		}
	}
	return wire.Path{State: wire.PathUnreachable, Why: err.Error()}
}

// portStates holds the latest results for the ports other than the internode port.
type portStates struct {
	mu     sync.Mutex
	probed map[gossipPort]wire.Path
	rdma   map[ident.Node][]Link
}

type gossipPort struct {
	peer ident.Node
	port string
}

func (s *portStates) gossip(id ident.Node, port string) Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Link{Peer: id, Port: port, Path: s.gossipLocked(gossipPort{id, port})}
}

func (s *portStates) gossipLocked(key gossipPort) wire.Path {
	if p, ok := s.probed[key]; ok {
		return p
	}
	return wire.Path{State: wire.PathUnknown}
}

// setGossip records a result, and returns the previous state.
func (s *portStates) setGossip(l Link) wire.PathState {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.probed == nil {
		s.probed = map[gossipPort]wire.Path{}
	}
	key := gossipPort{l.Peer, l.Port}
	before := s.gossipLocked(key)
	s.probed[key] = dated(before, l.Path)
	return before.State
}

// rails returns a slice that is never modified.
func (s *portStates) rails(id ident.Node) []Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rdma[id]
}

// setRails records what the RDMA connections already know. They are not probed.
func (s *portStates) setRails(peers []admin.RDMAPeer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[ident.Node][]Link{}
	for _, p := range peers {
		id, path := ident.Node(p.Node), wire.Path{State: wire.PathUnknown}
		switch p.State {
		case "ready":
			path.State = wire.PathDirect
		case "circuit_open":
			path.State, path.Why = wire.PathUnreachable, p.Why
		}
		var before wire.Path
		if i := slices.IndexFunc(s.rdma[id], func(l Link) bool { return l.Rail == p.Rail }); i >= 0 {
			before = s.rdma[id][i].Path
		}
		next[id] = append(next[id], Link{Peer: id, Port: PortRDMA, Rail: p.Rail, Path: dated(before, path)})
	}
	s.rdma = next
}

// dated returns now with the time since which its state has held.
func dated(before, now wire.Path) wire.Path {
	now.Since = before.Since
	if now.State != before.State {
		now.Since = time.Now()
	}
	return now
}
