package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"objstore/internal/base/retry"
)

const livePath = "/-/live"

// healthTiming says how soon a hung node is found, and a failed one is checked again.
type healthTiming struct {
	checkEvery   time.Duration // while a request waits
	checkTimeout time.Duration
	firstBackoff time.Duration // doubles until a request succeeds on the node
	maxBackoff   time.Duration

	surveyTimeout time.Duration // A silent node delays the first request this long; see clusterCheck.
}

func defaultHealthTiming() healthTiming {
	return healthTiming{checkEvery: 2 * time.Second, checkTimeout: 8 * time.Second, firstBackoff: time.Second, maxBackoff: 30 * time.Second,
		surveyTimeout: time.Second}
}

// recordFailure counts a failed attempt, and avoids a node that did not answer. A server error
// makes the node only a suspect, because the cause may be the object or the whole cluster.
func (s *nodeSet) recordFailure(n *node, err error) (suspect bool) {
	if errors.Is(err, errNoWriteIDs) {
		return false
	}
	s.mu.Lock()
	n.status.Failures++
	n.status.LastError = err.Error()
	s.mu.Unlock()
	if !ownError(err) {
		s.avoid(n)
	}
	return ownError(err)
}

// avoid makes nodes a last resort. A health check brings them back, so that no request has to wait
// to find out that a node is still down.
func (s *nodeSet) avoid(nodes ...*node) {
	for _, n := range nodes {
		if s.markAvoided(n) {
			for _, k := range n.links {
				_ = k.conns.closeFree() // a restarted node would decline them; nothing is posted on them
			}
		}
	}
}

// markAvoided avoids a node but keeps its connections. It reports whether that is a change.
func (s *nodeSet) markAvoided(n *node) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n.status.Avoided || len(s.mu.nodes) == 1 {
		return false
	}
	n.status.Avoided = true
	s.backOffLocked(n)
	return true
}

func (s *nodeSet) backOffLocked(n *node) {
	n.backoff = retry.Next(n.backoff, s.timing.firstBackoff, s.timing.maxBackoff)
	n.recheckAt = time.Now().Add(n.backoff)
}

// recheck ends the avoidance of a node that is ready. Other S3 servers answer the check with 4xx.
func (s *nodeSet) recheck(n *node) {
	status, err := s.check(n, s.plainLink(n), "/-/ready")
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && status < http.StatusInternalServerError {
		n.status.Avoided = false
	} else {
		s.backOffLocked(n)
	}
}

func (s *nodeSet) check(n *node, k *link, path string) (status int, err error) {
	if status, err = s.head(n, k, path, s.timing.checkTimeout); err != nil {
		s.linkSilent(k)
	}
	return status, err
}

// head sends a health check, and records the cluster that answers it.
func (s *nodeSet) head(n *node, k *link, path string, timeout time.Duration) (status int, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, n.base.Scheme+"://"+n.base.Host+path, nil)
	if err != nil {
		return 0, err
	}
	r, err := k.http.Do(request)
	if err != nil {
		return 0, err
	}
	s.recordCluster(n, r)
	return r.StatusCode, r.Body.Close()
}

// watch returns a context that ends if the node hangs and there are others, or if it hangs only
// on this link.
//
// A healthy node may queue a request for minutes, and the kernel of a hung one still answers TCP
// keepalives. So neither a timeout nor TCP tells them apart. The liveness check does, because a
// node answers it without queueing.
func (s *nodeSet) watch(ctx context.Context, n *node, k *link) (_ context.Context, stop func()) {
	alone := len(s.all()) == 1
	if alone && s.plainLink(n, k) == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(s.timing.checkEvery, func() {
		for !s.hangs(ctx, n, k, alone) {
			if !retry.Pause(ctx, s.timing.checkEvery) {
				return
			}
		}
		cancel(fmt.Errorf("%s does not answer health checks: %w", n.target, context.DeadlineExceeded))
	})
	return ctx, func() {
		timer.Stop()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			s.startLivenessCheck(n, k) // the caller's deadlines may all be shorter than checkEvery
		}
		cancel(nil)
	}
}

// livenessCheck is shared by all requests that wait on one link.
type livenessCheck struct {
	done           chan struct{}
	hung, answered bool      // valid after done
	ended          time.Time // guarded by nodeSet.mu
}

// startLivenessCheck returns a running or recent check, or else starts one.
func (s *nodeSet) startLivenessCheck(n *node, k *link) *livenessCheck {
	s.mu.Lock()
	defer s.mu.Unlock()
	check := k.liveness
	if check == nil || (!check.ended.IsZero() && time.Since(check.ended) >= s.timing.checkEvery) {
		check = &livenessCheck{done: make(chan struct{})}
		k.liveness = check
		if s.ctx.Err() == nil {
			s.background.Go(func() { s.checkLiveness(n, k, check) })
		}
	}
	return check
}

// hangs reports whether a link is hung. With onlyLink, the node must also answer on another. Both are
// checked at once, because a node that resumes between two checks would look the same.
func (s *nodeSet) hangs(ctx context.Context, n *node, k *link, onlyLink bool) bool {
	check := s.startLivenessCheck(n, k)
	if onlyLink {
		second := s.plainLink(n, k)
		if second == nil {
			return false
		}
		if other := s.startLivenessCheck(n, second); !other.wait(ctx) || !other.answered {
			return false
		}
	}
	return check.wait(ctx) && check.hung
}

func (check *livenessCheck) wait(ctx context.Context) (done bool) {
	select {
	case <-check.done:
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *nodeSet) checkLiveness(n *node, k *link, check *livenessCheck) {
	defer close(check.done)
	began := time.Now()
	_, err := s.check(n, k, livePath)
	if err != nil {
		if len(n.links) > 1 && k.rail != nil {
			s.linkFailed(k, began, err)
		}
		s.avoid(n)
	}
	// A node that is shutting down refuses connections, but finishes its requests.
	failure, failed := errors.AsType[*url.Error](err)
	s.mu.Lock()
	defer s.mu.Unlock()
	check.hung = failed && failure.Timeout()
	check.answered = err == nil
	check.ended = time.Now()
}
