package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

// maxProbeWait is how long a transfer waits for probes before it goes over HTTP.
const maxProbeWait = requestTimeout + connectTimeout

// probeState is what the probes of a rail or a link have found. It is guarded by nodeSet.mu.
//
// Most ports of a GPU host reach no node. Finding that out with a transfer takes seconds, and on
// InfiniBand sends the data to whichever host has that LID on the nodes' fabric. So the first
// transfer has all ports probed at once, and starts on the first that answers. One node's answer
// proves a rail for all nodes. A failed transfer suspends its link until a probe succeeds there.
//
// Invariant: a node that supports probes is offered only proven rails over links that are not
// suspended. A transfer never waits for the retest of a port that got no answer. Only the caller's
// calls start probes, so an idle client sends none.
type probeState struct {
	running   int
	startedAt time.Time
	failure   error // of the last probe; nil if that succeeded, or there has been none
	failedAt  time.Time
	retestAt  time.Time
	backoff   time.Duration
}

func (p *probeState) reset() { *p = probeState{running: p.running, startedAt: p.startedAt} }

func (p *probeState) fail(err error, first, limit time.Duration) {
	p.failure, p.failedAt = err, time.Now()
	p.backoff = retry.Next(p.backoff, first, limit)
	p.retestAt = p.failedAt.Add(retry.Jitter(p.backoff))
}

func (p *probeState) due(now time.Time) bool { return p.running == 0 && !now.Before(p.retestAt) }

// usableLocked reports whether a link may carry object data to its node.
func (s *nodeSet) usableLocked(n *node, k *link, now time.Time) bool {
	rail := k.rail
	switch {
	case rail.uselessLocked():
		return false
	case n.takesProbes():
		return rail.proven && !k.suspended
	case !rail.answered && (!rail.assumed || rail.probes.running > 0 || s.provenLocked() > 0):
		return false
	}
	return !k.avoidedLocked(now) || s.trustedLocked(k)
}

// awaitLink returns the best link for a transfer that is not in skip, and whether others are left.
// Without one, it waits while a probe may still bring one, and returns nil if none does. It fails
// only if ctx ends. With q.transfers, call releaseLink.
func (c *Client) awaitLink(ctx context.Context, q call, skip []*link) (k *link, more bool, err error) {
	s := c.nodes
	for began := time.Now(); ; {
		s.mu.Lock()
		c.startDueProbesLocked(q.node)
		k, more = s.pickLinkLocked(q.node, q.route, skip)
		if k != nil && q.transfers {
			s.claimLinkLocked(k)
		}
		waits := k == nil && time.Since(began) < maxProbeWait && c.startAwaitedProbesLocked(q.node, began)
		probed := s.mu.probed
		s.mu.Unlock()
		if !waits {
			return k, more, nil
		}
		if !retry.Wait(ctx, probed, s.timing.checkEvery) {
			return nil, false, unsentError{oerr.Wrap("client.probe", context.Cause(ctx))}
		}
	}
}

// startDueProbesLocked starts the first probes and the retests, for a transfer to n.
func (c *Client) startDueProbesLocked(n *node) {
	s, now := c.nodes, time.Now()
	for _, k := range n.links {
		rail := k.rail
		if s.usableLocked(n, k, now) {
			c.retestDCLocked(n, k, now)
		}
		if rail.proven && !rail.uselessLocked() {
			if k.suspended && n.takesProbes() && k.probes.due(now) && !k.health.avoided(now) {
				c.startProbeLocked(n, rail)
			}
		} else if rail.probes.due(now) && !rail.health.avoided(now) {
			if at := s.nextProberLocked(rail, n); at.takesProbes() || rail.probes.failure != nil || rail.uselessLocked() {
				c.startProbeLocked(at, rail)
			}
		}
	}
}

// nextProberLocked returns the node for a rail's next probe. Retests go to the nodes in turn,
// because the fault may have been the node's.
func (s *nodeSet) nextProberLocked(rail *adapter, current *node) *node {
	if rail.probes.failure == nil {
		return current
	}
	next := slices.Index(s.mu.nodes, rail.probedBy) + 1
	for i := range s.mu.nodes {
		if n := s.mu.nodes[(next+i)%len(s.mu.nodes)]; (n.takesProbes() || !n.hasAnswered()) && !n.status.Avoided {
			return n
		}
	}
	return current
}

// startAwaitedProbesLocked starts the probes for a transfer that has had no link to n since began.
// It reports whether there are any to wait for.
func (c *Client) startAwaitedProbesLocked(n *node, began time.Time) (waits bool) {
	s, now := c.nodes, time.Now()
	primary := n.links[s.primaryLocked().index]
	for _, k := range n.links {
		rail := k.rail
		if rail.uselessLocked() || s.usableLocked(n, k, now) {
			continue
		}
		if !n.takesProbes() {
			waits = waits || rail.probes.running > 0
			continue
		}
		if k.probes.failure != nil && !k.refusalExpiredLocked(primary, began) {
			continue
		}
		waits = true
		// A probe at another node will do, unless that node seems to hang.
		shared := !rail.proven && rail.probes.running > 0 && now.Sub(rail.probes.startedAt) < s.timing.checkEvery
		if k.probes.running == 0 && !shared {
			c.startProbeLocked(n, rail)
		}
	}
	return waits && s.ctx.Err() == nil
}

// refusalExpiredLocked reports whether a transfer that began to wait at began asks the node again.
// A remembered error, such as a 403, never fails a request.
func (k *link) refusalExpiredLocked(primary *link, began time.Time) bool {
	if !k.probes.failedAt.Before(began) {
		return false
	}
	if d := declineIn(k.probes.failure); d != nil {
		return k == primary && !d.unanswered() && began.After(k.probes.retestAt)
	}
	return primary.probes.failure != nil && declineIn(primary.probes.failure) == nil
}

// startProbeLocked reads a port again in the background, and has it probed if n can do that.
func (c *Client) startProbeLocked(n *node, rail *adapter) {
	s, k := c.nodes, n.links[rail.index]
	if s.ctx.Err() != nil {
		return
	}
	k.probes.running++
	rail.probes.running++
	rail.probes.startedAt, rail.probedBy = time.Now(), n
	inUse := rail.proven
	s.background.Go(func() {
		state := s.refresh(rail)
		err := c.testPort(n, k, state, inUse)
		s.mu.Lock()
		defer s.mu.Unlock()
		k.probes.running--
		rail.probes.running--
		if s.ctx.Err() == nil && rail.state.Load().generation == state.generation {
			s.recordProbeLocked(k, err)
		}
		close(s.mu.probed)
		s.mu.probed = make(chan struct{})
	})
}

// testPort probes a port that is up, and gives it the node's class.
func (c *Client) testPort(n *node, k *link, state *portState, inUse bool) error {
	if state.down != nil {
		return &railDecline{reason: reasonClientPort, cause: state.down}
	}
	ctx, cancel := context.WithTimeout(c.nodes.ctx, requestTimeout)
	defer cancel()
	if c.learnFeatures(ctx, call{node: n, route: &route{}}) != nil || !n.takesProbes() {
		return errNoProbes
	}
	class, err := c.probe(ctx, n, k)
	if err != nil {
		return err
	}
	if err := k.rail.adoptClass(class, inUse); err != nil {
		return &railDecline{reason: reasonClientPort, cause: err}
	}
	return nil
}

func (s *nodeSet) recordProbeLocked(k *link, err error) {
	rail := k.rail
	first, limit := s.timing.firstBackoff, s.timing.maxBackoff
	down := rail.state.Load().down != nil
	if !rail.answered && !down {
		limit *= unprovenFactor
		if s.provenLocked() > 0 {
			first *= unprovenFactor
		}
	}
	switch {
	case err == nil:
		s.proveLocked(k)
	case errors.Is(err, errNoProbes):
		if rail.unreachable && (s.provenLocked() > 0 || slices.ContainsFunc(s.mu.nodes, (*node).takesProbes)) {
			rail.probes.fail(rail.probes.failure, first, limit)
		} else { // after a rollback, no node could ever clear the failure
			rail.unreachable = false
			rail.probes.reset()
		}
	default:
		rail.recordFailureLocked(err)
		k.suspended = true
		k.probes.fail(err, s.timing.firstBackoff, limit)
		if rail.proven && !down {
			return
		}
		rail.proven = false
		if d := declineIn(err); d != nil && d.unanswered() {
			rail.unreachable = true
		} else if rail.unreachable {
			err = rail.probes.failure // this node has said nothing about the port
		}
		rail.probes.fail(err, first, limit)
	}
}

// proveLocked records a probe that succeeded. The backoff of failed transfers remains, because an
// empty WRITE does not find every fault: a path that drops long packets passes it.
func (s *nodeSet) proveLocked(k *link) {
	rail := k.rail
	if !rail.proven {
		for _, n := range s.mu.nodes {
			n.links[rail.index].probes.reset()
		}
	}
	rail.proven, rail.answered = true, true
	rail.unreachable, k.suspended = false, false
	rail.health.retryAt, k.health.retryAt = time.Time{}, time.Time{}
	rail.probes.reset()
	k.probes.reset()
}

// probeFailure returns why a link's port is down or has failed its probe, or nil.
func (s *nodeSet) probeFailure(n *node, k *link) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch down := k.rail.state.Load().down; {
	case down != nil:
		return &railDecline{reason: reasonClientPort, cause: down}
	case k.rail.unreachable:
		return k.rail.probes.failure
	case n.takesProbes():
		return k.probes.failure
	}
	return nil
}
