package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// discoverHedge is how long discover waits for a node before it also asks the next.
const discoverHedge = 250 * time.Millisecond

// uselessLocked reports whether the port is down, or its last probe got no answer.
func (a *adapter) uselessLocked() bool { return a.unreachable || a.state.Load().down != nil }

func (s *nodeSet) provenLocked() (rails int) {
	for _, rail := range s.rails {
		if rail.proven {
			rails++
		}
	}
	return rails
}

// primaryLocked returns the rail that stands for the client where only one can: the best match for
// the route among those that have answered a probe, or else among all. There must be a rail.
func (s *nodeSet) primaryLocked() *adapter {
	return slices.MinFunc(s.rails, func(a, b *adapter) int {
		return cmp.Or(
			trueFirst(a.answered && !a.uselessLocked(), b.answered && !b.uselessLocked()),
			trueFirst(a.answered, b.answered),
			trueFirst(a.assumed, b.assumed),
			trueFirst(a.state.Load().generation > 0, b.state.Load().generation > 0))
	})
}

// primary returns the primary rail, or nil if that has never been up.
func (s *nodeSet) primary() *adapter {
	if len(s.rails) == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if rail := s.primaryLocked(); rail.state.Load().generation > 0 {
		return rail
	}
	return nil
}

func (s *nodeSet) primaryLink(n *node) *link {
	if rail := s.primary(); rail != nil {
		return n.links[rail.index]
	}
	return n.plain
}

// piecesInFlight is how many pieces of one object move at once. Without a proven rail they go over
// HTTP or to nodes without probes, and most of the assumed rails may be useless.
func (s *nodeSet) piecesInFlight() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(piecesPerRail*s.provenLocked(), max(piecesPerRail, piecesPerAssumedRail*s.initialRails))
}

// discover is the first use for calls that send no transfer but must choose a rail. It waits until
// a port has answered or all have failed, for at most requestTimeout and only once. While no node
// has answered, later calls repeat the search in the background.
func (c *Client) discover(ctx context.Context) {
	s := c.nodes
	s.mu.Lock()
	if s.ctx.Err() != nil || s.provenLocked() > 0 {
		s.mu.Unlock()
		return
	}
	again := time.Since(s.mu.searchedAt) > requestTimeout && !slices.ContainsFunc(s.mu.nodes, (*node).hasAnswered)
	if s.mu.discovered == nil || again {
		search, done := context.WithTimeout(s.ctx, requestTimeout)
		s.mu.discovered, s.mu.searchedAt = cmp.Or(s.mu.discovered, search.Done()), time.Now()
		s.background.Go(func() { c.search(search, done) })
	}
	discovered := s.mu.discovered
	s.mu.Unlock()
	retry.Wait(ctx, discovered, requestTimeout)
}

// search waits for a link at one node after another, and calls done when the first has a result.
func (c *Client) search(ctx context.Context, done func()) {
	defer done()
	var asking sync.WaitGroup
	defer asking.Wait()
	c.nodes.mu.Lock()
	nodes, first := c.nodes.mu.nodes, c.nodes.mu.next
	c.nodes.mu.Unlock()
	for i := range nodes {
		q := call{node: nodes[(first+i)%len(nodes)], route: &route{}}
		ended := make(chan struct{})
		asking.Go(func() {
			defer close(ended)
			if c.learnFeatures(ctx, q) != nil {
				return // the caller's first request reports it
			}
			_, _, _ = c.awaitLink(ctx, q, nil) // the rails hold the result
			done()
		})
		if !retry.Wait(ctx, ended, discoverHedge) {
			return
		}
	}
}

// bufferRails returns the rail to register a new buffer with, or nil, and the adapters that its
// memory should be near. A client with one rail has nothing to choose, and does not wait.
func (c *Client) bufferRails() (home *adapter, near []verbs.DeviceInfo) {
	s := c.nodes
	if s.primary() == nil {
		return nil, nil
	}
	if len(s.rails) > 1 && !c.cfg.HTTPOnly {
		c.discover(s.ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, rail := range s.rails {
		expected := rail.assumed || rail.answered || rail.probes.running > 0
		if expected && !rail.uselessLocked() && rail.probes.failure == nil {
			near = append(near, rail.device)
		}
	}
	home = s.primaryLocked()
	usable := func(n *node) bool {
		return n.hasAnswered() && s.usableLocked(n, n.links[home.index], time.Now())
	}
	if home.uselessLocked() || (len(s.rails) > 1 && !slices.ContainsFunc(s.mu.nodes, usable)) {
		return nil, near
	}
	return home, near
}

// callersRail returns the rail for the caller's own requests: preferred while that is proven, and
// else the primary one. The client does not see those requests fail, so it rereads the port here.
func (c *Client) callersRail(op string, preferred *adapter) (*adapter, error) {
	s := c.nodes
	if len(s.rails) == 0 {
		return nil, oerr.E(op, oerr.Unavailable, c.noRDMA)
	}
	s.mu.Lock()
	rail := s.primaryLocked()
	if preferred != nil && preferred.proven && !preferred.uselessLocked() {
		rail = preferred
	}
	wrong := len(s.rails) > 1 && rail.unreachable
	if len(s.rails) > 1 {
		c.startDueProbesLocked(s.mu.nodes[s.mu.next%len(s.mu.nodes)])
	}
	s.mu.Unlock()
	state := rail.state.Load()
	if time.Since(state.readAt) >= s.timing.checkEvery {
		state = s.refresh(rail)
	}
	if wrong || state.generation == 0 {
		return nil, oerr.E(op, oerr.Unavailable, cmp.Or(c.portFailures(), errNoPortAnswers))
	}
	return rail, nil
}

var errNoPortAnswers = errors.New("no RDMA port of this host reaches the nodes")

// portFailures names each failure once, with its ports, if no port works. It is nil if the nodes
// have only refused RDMA, which each request reports.
func (c *Client) portFailures() error {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	var (
		failures             []error                 // one for each text
		ports                = map[string][]string{} // by the text of their failure
		refused, unreachable bool
	)
	for _, rail := range c.nodes.rails {
		failure := cmp.Or(rail.state.Load().down, rail.probes.failure)
		if failure == nil {
			return nil
		}
		refused = refused || !rail.uselessLocked()
		unreachable = unreachable || rail.unreachable
		text := failure.Error()
		if ports[text] == nil {
			failures = append(failures, failure)
		}
		ports[text] = append(ports[text], rail.name.String())
	}
	for i, failure := range failures {
		names := slices.Sorted(slices.Values(ports[failure.Error()]))
		failures[i] = fmt.Errorf("%s: %w", strings.Join(names, ", "), failure)
	}
	summary := verbs.ErrNoDevice
	if unreachable {
		summary = errNoPortAnswers
	} else if refused {
		return nil
	}
	return oerr.E("client.adapter", oerr.Unavailable, errors.Join(slices.Concat([]error{summary}, failures, []error{c.unopened})...))
}
