package client

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/verbs"
)

const (
	nodesToBlameRail = 3
	// A rail that has never worked probably leads elsewhere, as most on a GPU host do. It is avoided
	// this many times longer, and has less time for its first connection.
	unprovenFactor = 10
	exploreTimeout = time.Second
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
	conns  *connections // for RC
	noDC   expiringFlag // the node serves it only by RC

	// The rest is guarded by nodeSet.mu.
	health   health
	silentAt time.Time // when a request got no answer; zero after a transfer
	liveness *livenessCheck
}

// health says when a link or a rail is tried again after a failure.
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
	h.retryAt = h.failedAt.Add(h.backoff)
}

// claimRetry lets one request find out for all whether a failure has passed.
func (h *health) claimRetry(now time.Time) {
	if h.backoff > 0 && !h.avoided(now) {
		h.retryAt = now.Add(h.backoff)
	}
}

func newLink(t target, rail *adapter, primary bool) *link {
	d := &dialer{}
	if rail != nil && rail.source.IsValid() {
		d.rdmaSource = &net.TCPAddr{IP: rail.source.AsSlice()}
	}
	if !primary {
		d.firstTimeout = exploreTimeout
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return d.dial(ctx, network, t.dialAddress(address))
	}
	transport := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: idleConns, DialContext: dial, TLSHandshakeTimeout: time.Minute}
	return &link{rail: rail, dialer: d, http: &http.Client{Transport: transport, CheckRedirect: checkRedirect}, conns: newConnections()}
}

func (k *link) avoidedLocked(now time.Time) bool {
	return k.health.avoided(now) || k.rail.health.avoided(now)
}

// plainLink returns the link for a request without RDMA, or nil if all have been tried. That is the
// primary one, unless it has been silent lately.
func (s *nodeSet) plainLink(n *node, tried ...*link) (best *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	sinceSilent := func(k *link) time.Duration { return min(now.Sub(k.silentAt), rememberFor) }
	for _, k := range n.links {
		if !slices.Contains(tried, k) && (best == nil || sinceSilent(k) > sinceSilent(best)) {
			best = k
		}
	}
	return best
}

// pickLink returns the best untried link for a transfer, or nil, and whether others are left. An avoided
// link is a last resort if it is the primary one or has worked before. Call releaseLink.
func (s *nodeSet) pickLink(n *node, r *route, tried []*link) (best *link, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	trusted := func(k *link) bool { return k == n.links[0] || !k.health.workedAt.IsZero() }
	left := slices.DeleteFunc(slices.Clone(n.links), func(k *link) bool {
		return slices.Contains(tried, k) || (k.avoidedLocked(now) && !trusted(k))
	})
	if len(left) == 0 {
		return nil, false
	}
	retrying := len(r.failedRails) > 0 // only first attempts explore
	best = slices.MinFunc(left, func(a, b *link) int {
		return cmp.Or(
			trueFirst(!a.avoidedLocked(now), !b.avoidedLocked(now)),
			trueFirst(!slices.Contains(r.failedRails, a.rail), !slices.Contains(r.failedRails, b.rail)),
			trueFirst(retrying && trusted(a), retrying && trusted(b)),
			cmp.Compare(a.rail.loadLocked(), b.rail.loadLocked()),
			cmp.Compare(a.rail.turn, b.rail.turn))
	})
	best.health.claimRetry(now)
	best.rail.health.claimRetry(now)
	s.mu.turns++
	best.rail.turn = s.mu.turns
	best.rail.running++
	return best, len(left) > 1
}

// loadLocked is proportional to the time that the rail would need for its transfers and one more.
func (a *adapter) loadLocked() float64 { return float64(a.running+1) / float64(max(a.port.Mbps, 1)) }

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
	k.rail.health = k.health
}

// linkSilent records that a request got no answer.
func (s *nodeSet) linkSilent(k *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.silentAt = time.Now()
}

// linkFailed records a failed transfer that the rail may have caused.
func (s *nodeSet) linkFailed(k *link, began time.Time, cause error) {
	rail, factor := k.rail, 1
	if rail.bytes.Load() == 0 && rail != s.rails[0] {
		factor = unprovenFactor
	}
	port, err := rail.dev.Port(rail.port.Number)
	s.mu.Lock()
	defer s.mu.Unlock()
	rail.failures++
	rail.lastError = cause.Error()
	k.health.fail(began, s.timing, factor)
	nodes, index := 0, slices.Index(s.rails, rail)
	for _, n := range s.mu.nodes {
		if n.links[index].health.failedAt.After(rail.health.workedAt) {
			nodes++
		}
	}
	if err != nil || port.State != verbs.PortActive || nodes >= min(nodesToBlameRail, len(s.mu.nodes)) {
		rail.health.fail(began, s.timing, factor)
	}
}
