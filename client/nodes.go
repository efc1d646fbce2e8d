package client

import (
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// node is one server, with its connections and what the client has learned about it.
type node struct {
	target
	links  []*link // one for each rail, in their order
	plain  *link   // the first choice for requests without RDMA; it may be links[0]
	limits serverLimits

	features atomic.Pointer[features] // nil until it has answered
	cluster  atomic.Pointer[string]   // It is the stated ID or "", and nil until a health check is answered.

	// The rest is guarded by nodeSet.mu.
	status    NodeStatus
	running   int           // attempts
	removed   bool          // from DNS
	backoff   time.Duration // 0 after a success
	recheckAt time.Time     // of an avoided node; zero during the check
}

// NodeStatus is what a Client has seen of one node.
type NodeStatus struct {
	Endpoint  string `json:"endpoint"` // with Config.AllAddresses, its host is the IP address
	Requests  int64  `json:"requests"` // operations that were tried on it
	Failures  int64  `json:"failures"` // those that got no answer or a server error
	Avoided   bool   `json:"avoided"`  // it is only a last resort until a health check passes
	LastError string `json:"last_error,omitempty"`
}

// Nodes reports on each node. Failover hides failures from the caller, and this shows them.
func (c *Client) Nodes() []NodeStatus {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	var all []NodeStatus
	for _, n := range c.nodes.mu.nodes {
		all = append(all, n.status)
	}
	return all
}

// nodeSet spreads requests over the nodes. Each goes to the node with the fewest requests in
// progress, so a slow node gets less work. The set is never empty. Only requests start background
// work, and close waits for it.
type nodeSet struct {
	endpoints []*url.URL
	lookup    lookupFunc // nil: an endpoint is one node
	rails     []*adapter
	source    netip.Addr // of the first rail, if that is RoCE
	tls       *tls.Config
	timing    healthTiming
	compares  bool // There are several URLs, so clusterCheck applies.

	// initialRails counts the assumed rails that were up at the start, and is at least 1. It sizes
	// the parts of an Upload, whose ETag must not depend on when probes end.
	initialRails int

	ctx        context.Context // of background work
	cancel     context.CancelFunc
	background sync.WaitGroup
	dcAnswered atomic.Bool // some port has answered a probe over DC

	mu struct {
		sync.Mutex
		nodes     []*node   // replaced, never modified
		next      int       // breaks ties in turn
		turns     uint64    // picks of a rail
		resolveAt time.Time // zero during a lookup, and without lookups

		probed     chan struct{}   // closed and replaced when a probe ends
		discovered <-chan struct{} // nil before Client.discover
		searchedAt time.Time       // last, by Client.discover

		clusters clusterCheck
	}
}

func newNodeSet(endpoints []*url.URL, lookup lookupFunc, rails []*adapter, secure *tls.Config) *nodeSet {
	s := &nodeSet{endpoints: endpoints, lookup: lookup, rails: rails, tls: secure, timing: defaultHealthTiming()}
	if len(rails) > 0 {
		s.source = rails[0].state.Load().source()
	}
	for _, rail := range rails {
		if rail.assumed && rail.state.Load().down == nil {
			s.initialRails++
		}
	}
	s.initialRails = max(s.initialRails, 1)
	s.mu.probed = make(chan struct{})
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.resolve()
	s.mu.next = rand.N(len(s.mu.nodes)) // the ranks of a job must not all start on one node
	return s
}

func (s *nodeSet) newNode(t target) *node {
	n := &node{target: t, status: NodeStatus{Endpoint: t.String()}}
	for _, rail := range s.rails {
		n.links = append(n.links, newLink(t, rail, s.tls))
	}
	if len(s.rails) > 0 && (s.rails[0].onRoute || s.rails[0].cfg.Adapters != "") {
		n.plain = n.links[0]
	} else {
		n.plain = newLink(t, nil, s.tls)
	}
	return n
}

func (s *nodeSet) all() []*node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.nodes
}

// pick returns the best node that has not been tried, or nil. Call release.
func (s *nodeSet) pick(r *route) *node {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startIfDueLocked(&s.mu.resolveAt, s.resolve)
	var best *node
	first := s.mu.next
	for i := range s.mu.nodes {
		at := (first + i) % len(s.mu.nodes)
		n := s.mu.nodes[at]
		if n.status.Avoided {
			s.startIfDueLocked(&n.recheckAt, func() { s.recheck(n) })
		}
		if !slices.Contains(r.tried, n) && (best == nil || r.prefersLocked(n, best)) {
			best, s.mu.next = n, at+1
		}
	}
	if best != nil {
		best.running++
		best.status.Requests++
	}
	return best
}

// startIfDueLocked starts a task whose time has come, and clears the time so that it starts once.
func (s *nodeSet) startIfDueLocked(due *time.Time, task func()) {
	if !due.IsZero() && !time.Now().Before(*due) && s.ctx.Err() == nil {
		*due = time.Time{}
		s.background.Go(task)
	}
}

func (s *nodeSet) release(n *node, succeeded bool) {
	s.mu.Lock()
	n.running--
	if succeeded {
		n.backoff, n.status.Avoided = 0, false
	}
	removed := n.removed
	s.mu.Unlock()
	if removed {
		n.closeIdleConnections()
	}
}

func (n *node) closeIdleConnections() {
	n.plain.http.CloseIdleConnections()
	for _, k := range n.links {
		k.http.CloseIdleConnections()
	}
}

// close closes idle connections. Requests in progress finish.
func (n *node) close() error {
	n.closeIdleConnections()
	var errs []error
	for _, k := range n.links {
		errs = append(errs, k.conns.close())
	}
	return errors.Join(errs...)
}

func (s *nodeSet) close() error {
	s.mu.Lock()
	s.cancel() // under the lock, so that no task starts during Wait
	s.mu.Unlock()
	s.background.Wait()
	var errs []error
	for _, n := range s.all() {
		errs = append(errs, n.close())
	}
	return errors.Join(errs...)
}
