package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"objstore/internal/base/retry"
)

const (
	nodesToBlameRail = 3
	// A rail that has never worked probably leads elsewhere, as most on a GPU host do. It is avoided
	// this many times longer.
	unprovenFactor = 10
)

// link is the way to one node over one rail. It has HTTP connections of its own, because nodes by
// default serve only memory at the HTTP source address.
//
// A failed transfer does not say whether the node's port or ours is at fault, so health is kept for
// each link. A rail is avoided as a whole if its port is down, or it fails at several nodes in a row.
type link struct {
	rail   *adapter // nil without RDMA
	dialer *dialer
	http   *http.Client
	conns  *connections              // for RC
	noDC   atomic.Pointer[dcProblem] // nil unless the port has DC, and uses RC with this node

	// The rest is guarded by nodeSet.mu.
	health    health
	probes    probeState
	suspended bool      // until a probe succeeds, if the node supports probes
	silentAt  time.Time // when a request got no answer; zero after a transfer
	liveness  *livenessCheck
}

// health says when a link or a rail is tried again after a failed transfer: with a probe, or
// with a transfer if the node does not support probes.
type health struct {
	workedAt, failedAt, retryAt time.Time
	backoff                     time.Duration // 0 after a success
}

func (h *health) avoided(now time.Time) bool { return now.Before(h.retryAt) }

// fail doubles the backoff. That is at least five times what the failure took, so that a caller with
// one request at a time does not spend most of it on a dead rail.
func (h *health) fail(began time.Time, t healthTiming, factor int) {
	if began.Before(h.failedAt) { // concurrent attempts count once
		return
	}
	h.failedAt = time.Now()
	least, most := time.Duration(factor)*t.firstBackoff, time.Duration(factor)*t.maxBackoff
	h.backoff = retry.Next(h.backoff, max(least, 5*h.failedAt.Sub(began)), most)
	h.retryAt = h.failedAt.Add(h.backoff/2 + retry.Jitter(h.backoff))
}

// claimRetry lets one request find out for all whether a failure has passed.
func (h *health) claimRetry(now time.Time) {
	if h.backoff > 0 && !h.avoided(now) {
		h.retryAt = now.Add(h.backoff)
	}
}

func newLink(t target, rail *adapter, secure *tls.Config) *link {
	d := &dialer{rail: rail}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return d.dial(ctx, network, t.dialAddress(address))
	}
	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: idleConns, DialContext: dial, TLSHandshakeTimeout: time.Minute}
	transport.TLSClientConfig = secure
	return &link{rail: rail, dialer: d, http: &http.Client{Transport: transport, CheckRedirect: checkRedirect}, conns: newConnections()}
}

func (k *link) avoidedLocked(now time.Time) bool {
	return k.health.avoided(now) || k.rail.health.avoided(now)
}

// redial makes the link choose its source address again.
func (k *link) redial() {
	k.rail.frontEnd.Store(false)
	k.dialer.chosen.Store(nil)
	k.http.CloseIdleConnections()
	_ = k.conns.closeFree() // they belong to the old address; nothing is posted on them
}

// plainLink returns the link for a request without RDMA, or nil if all have been tried. That is
// n.plain, unless it has been silent lately and a rail in use has another source address.
func (s *nodeSet) plainLink(n *node, tried ...*link) (best *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	sinceSilent := func(k *link) time.Duration { return min(now.Sub(k.silentAt), rememberFor) }
	if !slices.Contains(tried, n.plain) {
		best = n.plain
	}
	for _, k := range n.links {
		inUse := k.rail.answered || (k.rail.assumed && s.provenLocked() == 0)
		if !inUse || k.rail.uselessLocked() || slices.Contains(tried, k) {
			continue
		}
		if best == nil || sinceSilent(k) > sinceSilent(best) {
			best = k
		}
	}
	return best
}

// trustedLocked reports whether a link is a last resort at a node that does not support probes.
func (s *nodeSet) trustedLocked(k *link) bool {
	return !k.health.workedAt.IsZero() || k.rail == s.primaryLocked()
}

// pickLinkLocked returns the best usable link that is not in skip, or nil, and whether others are
// left.
func (s *nodeSet) pickLinkLocked(n *node, r *route, skip []*link) (best *link, more bool) {
	now := time.Now()
	left := slices.DeleteFunc(slices.Clone(n.links), func(k *link) bool {
		return slices.Contains(skip, k) || !s.usableLocked(n, k, now)
	})
	if len(left) == 0 {
		return nil, false
	}
	retrying := len(r.failedRails) > 0
	best = slices.MinFunc(left, func(a, b *link) int {
		return cmp.Or(
			trueFirst(!a.avoidedLocked(now), !b.avoidedLocked(now)),
			trueFirst(!slices.Contains(r.failedRails, a.rail), !slices.Contains(r.failedRails, b.rail)),
			trueFirst(retrying && s.trustedLocked(a), retrying && s.trustedLocked(b)),
			cmp.Compare(a.rail.loadLocked(), b.rail.loadLocked()),
			cmp.Compare(a.rail.turn, b.rail.turn))
	})
	return best, len(left) > 1
}

// claimLinkLocked counts a transfer on a link. Call releaseLink.
func (s *nodeSet) claimLinkLocked(k *link) {
	now := time.Now()
	k.health.claimRetry(now)
	k.rail.health.claimRetry(now)
	s.mu.turns++
	k.rail.turn = s.mu.turns
	k.rail.running++
}

// loadLocked is proportional to the time that the rail would need for its transfers and one more.
func (a *adapter) loadLocked() float64 { return float64(a.running+1) / float64(max(a.mbps(), 1)) }

func (s *nodeSet) releaseLink(k *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.rail.running--
}

// linkWorked records a transfer over RDMA.
func (s *nodeSet) linkWorked(k *link, bytes int64) {
	k.rail.bytes.Add(bytes)
	s.mu.Lock()
	defer s.mu.Unlock()
	k.health, k.silentAt = health{workedAt: time.Now()}, time.Time{}
	k.rail.health, k.suspended = k.health, false
	k.probes.reset()
}

// linkSilent records that a request got no answer.
func (s *nodeSet) linkSilent(k *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.silentAt = time.Now()
}

func (a *adapter) recordFailureLocked(cause error) {
	a.failures++
	a.lastError = cause.Error()
}

// linkFailed records a failed transfer that the rail may have caused.
func (s *nodeSet) linkFailed(k *link, began time.Time, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rail, factor := k.rail, 1
	rail.recordFailureLocked(cause)
	switch d := declineIn(cause); {
	case d == nil:
	case d.unregistered():
		return // the path is not at fault, and other buffers may be registered
	case d.reason == reasonNotDelivered:
		k.probes.failure = d // a probe would pass at once, and each read would wait for its data again
	}
	if rail.bytes.Load() == 0 && rail != s.primaryLocked() {
		factor = unprovenFactor
	}
	k.health.fail(began, s.timing, factor)
	k.suspended = true
	nodes := 0
	for _, n := range s.mu.nodes {
		if n.links[rail.index].health.failedAt.After(rail.health.workedAt) {
			nodes++
		}
	}
	if rail.state.Load().down != nil || nodes >= min(nodesToBlameRail, len(s.mu.nodes)) {
		rail.health.fail(began, s.timing, factor)
		rail.proven = false
	}
}
