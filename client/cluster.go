package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"objstore/internal/oerr"
)

const clusterHeader = "x-objstore-cluster"

// ErrClusterMismatch is wrapped by the error of a call that was not sent, because the endpoints lead
// to more than one cluster. IsInvalidArgument is true for it.
var ErrClusterMismatch = errors.New("the endpoints lead to different clusters")

// clusterCheck keeps a client in one cluster. It is guarded by nodeSet.mu.
//
// After a failover, one setting may name the second site while another still lists the first. Both
// sites have the same buckets and keys, so a write or a delete succeeds at the wrong one. Nodes
// therefore state their cluster's ID in their health checks, and the first call surveys all of them
// at once. A node that misses the survey is asked before its first request. While two IDs differ,
// each call repeats the survey, so the client works again once DNS or a load balancer is corrected.
//
// Invariant: a node gets a request only if it has answered, and no two known IDs differ. A missing
// ID differs from none. A lone URL is not checked, because a failover by DNS changes its cluster.
type clusterCheck struct {
	reference   *node         // It is Config.ClusterURL, or nil. It gets no S3 requests.
	referenceAt time.Time     // The reference is asked again then. It is zero while it is being asked.
	surveyed    chan struct{} // It is closed when the latest survey ends, and nil before the first.
	surveying   bool          // A survey is running.
	mismatch    error         // It is nil unless two known IDs differ.
}

// compareClusters turns the check on if there is more than one URL. Call it before the first request.
func (s *nodeSet) compareClusters(reference *url.URL) {
	if reference != nil {
		t := target{base: *reference}
		s.mu.clusters.reference = &node{target: t, plain: newLink(t, nil, s.tls)}
	}
	s.compares = reference != nil || slices.ContainsFunc(s.endpoints, func(u *url.URL) bool { return *u != *s.endpoints[0] })
}

// awaitSurvey starts a survey if one is needed, and waits for it. It fails if two IDs differ.
func (s *nodeSet) awaitSurvey(ctx context.Context) error {
	if !s.compares {
		return nil
	}
	s.mu.Lock()
	check := &s.mu.clusters
	if (check.surveyed == nil || check.mismatch != nil) && !check.surveying && s.ctx.Err() == nil {
		check.surveyed, check.surveying = make(chan struct{}), true
		s.startIfDueLocked(&s.mu.resolveAt, s.resolve) // No call gets as far as pick during a mismatch.
		s.background.Go(s.survey)
	}
	s.startIfDueLocked(&check.referenceAt, s.askReference)
	state := *check
	s.mu.Unlock()
	if !state.surveying {
		return state.mismatch
	}
	select {
	case <-state.surveyed:
		return s.clusterMismatch()
	case <-ctx.Done():
		return unsentError{oerr.Wrap("client.request", context.Cause(ctx))}
	}
}

func (s *nodeSet) survey() {
	var asking sync.WaitGroup
	for _, n := range s.all() {
		n.closeIdleConnections() // After a mismatch, they may lead to an address that the name has lost.
		asking.Go(func() { s.askCluster(n, s.timing.surveyTimeout) })
	}
	s.askReference()
	asking.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.clusters.surveying = false
	close(s.mu.clusters.surveyed)
}

// askReference waits longer than for a node, because no request will ask the reference later.
func (s *nodeSet) askReference() {
	reference := s.mu.clusters.reference // It never changes.
	if reference == nil {
		return
	}
	s.askCluster(reference, s.timing.checkTimeout)
	reference.closeIdleConnections()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.clusters.referenceAt = time.Now().Add(resolveEvery)
}

func (s *nodeSet) askCluster(n *node, timeout time.Duration) {
	_, _ = s.head(n, n.plain, livePath, timeout) // Without an answer, the last known ID stays.
}

// recordCluster compares the ID in the response to a health check with all others.
func (s *nodeSet) recordCluster(n *node, r *http.Response) {
	fromProxy := r.StatusCode >= http.StatusBadGateway && r.Header.Get(featuresHeader) == ""
	if !s.compares || fromProxy {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n.cluster.Store(new(r.Header.Get(clusterHeader)))
	s.mu.clusters.mismatch = findMismatch(append([]*node{s.mu.clusters.reference}, s.mu.nodes...))
}

// findMismatch returns an error for the first two nodes whose IDs differ. It skips nil.
func findMismatch(nodes []*node) error {
	var first *node
	for _, n := range nodes {
		switch {
		case n == nil || n.clusterID() == "":
		case first == nil:
			first = n
		case n.clusterID() != first.clusterID():
			return oerr.Errorf("client.request", oerr.InvalidArgument,
				"%w: %s is in %.64q, but %s is in %.64q; name only one cluster, also in AWS_ENDPOINT_URL and OBJSTORE_ENDPOINTS",
				ErrClusterMismatch, first.target, first.clusterID(), n.target, n.clusterID())
		}
	}
	return nil
}

func (n *node) clusterID() string {
	if id := n.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

func (s *nodeSet) clusterMismatch() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.clusters.mismatch
}

// admit asks q.node for its cluster if it has missed the survey. It fails if two IDs differ.
func (c *Client) admit(ctx context.Context, q call) error {
	if !c.nodes.compares {
		return nil
	}
	if q.node.cluster.Load() == nil {
		if err := c.tryPlain(ctx, call{node: q.node, route: q.route, reads: true}, c.askFeatures); err != nil {
			return err
		}
		if q.node.cluster.Load() == nil {
			return oerr.E("client.request", oerr.Unavailable, unsentError{fmt.Errorf("%s does not answer HEAD %s", q.node.target, livePath)})
		}
	}
	return c.nodes.clusterMismatch()
}
