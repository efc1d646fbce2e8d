package rdma

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
	"objstore/shard"
)

// peerState is shared by all paths to one node.
type peerState struct {
	turn atomic.Uint64 // counts offers, which use the ready rails in turn
	mu   struct {
		sync.Mutex
		changed chan struct{}
	}
}

// changed returns a channel that is closed when any path next gains or loses an endpoint.
func (s *peerState) changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.changed == nil {
		s.mu.changed = make(chan struct{})
	}
	return s.mu.changed
}

func (s *peerState) notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.changed != nil {
		close(s.mu.changed)
		s.mu.changed = nil
	}
}

// waitPaths calls check with the paths to a node, and again after each change, until check is done or connectWait has passed.
func (f *Fabric) waitPaths(ctx context.Context, node ident.Node, check func([]*path) (done bool, err error)) error {
	const op = "rdma.wait"
	var limit <-chan time.Time
	for {
		paths := f.paths(node)
		var changed <-chan struct{}
		if len(paths) > 0 {
			changed = paths[0].peer.changed()
		}
		if done, err := check(paths); done || err != nil {
			return err
		}
		if limit == nil {
			limit = time.After(connectWait)
		}
		select {
		case <-changed:
		case <-limit:
			return shard.Unmoved(op, shard.ReasonConnecting, "node %d is not connected yet", node)
		case <-ctx.Done():
			return shard.Unmoved(op, shard.ReasonEnded, "node %d is not connected yet: %w", node, ctx.Err())
		}
	}
}

// pick returns the endpoint for the next offer, and a backup on another rail if there is one that the peer can use.
// It waits for a node's first connection and, with Config.Require, for a reconnect.
func (f *Fabric) pick(ctx context.Context, node ident.Node) (primary, backup *endpoint, err error) {
	err = f.waitPaths(ctx, node, func(paths []*path) (bool, error) {
		ready := make([]*endpoint, 0, 8)
		for _, p := range paths {
			if e := p.current(); e != nil && p.r.up() == nil {
				ready = append(ready, e)
			}
		}
		if len(ready) == 0 {
			return false, f.Usable(node)
		}
		turn := int(paths[0].peer.turn.Add(1) % uint64(len(ready)))
		primary = ready[turn]
		if next := ready[(turn+1)%len(ready)]; next != primary {
			backup = next
		}
		return true, nil
	})
	return primary, backup, err
}

// of returns the endpoint to node that has this generation. It waits for one whose handshake is finishing.
func (f *Fabric) of(ctx context.Context, node ident.Node, gen uint64) (e *endpoint, err error) {
	err = f.waitPaths(ctx, node, func(paths []*path) (bool, error) {
		reason := shard.ReasonGeneration
		for _, p := range paths {
			var building bool
			if e, building = p.of(gen); e != nil || building {
				return e != nil, nil
			}
			if why := p.why(gen); why != shard.ReasonGeneration {
				reason = why
			}
		}
		return true, shard.Unmoved("rdma.of", reason, "node %d names a connection that is gone", node)
	})
	return e, err
}

// noteUnknown counts an offer on an unknown generation against the connections to a node. An offer on the connection
// that a broken path has lost says nothing about the healthy rails, so it is not counted.
func (f *Fabric) noteUnknown(node ident.Node, gen uint64) {
	paths := f.paths(node)
	for _, p := range paths {
		p.mu.Lock()
		broken := p.mu.ready == nil && p.mu.lost == gen
		p.mu.Unlock()
		if broken {
			return
		}
	}
	for _, p := range paths {
		p.mu.Lock()
		if p.mu.ready != nil {
			p.strangeLocked()
		}
		p.mu.Unlock()
	}
}
