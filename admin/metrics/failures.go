package metrics

import (
	"net/http"
	"sync"
	"time"
)

const (
	failureGap   = 12 * time.Second // between two failures of a run; a request may take 10 s to fail
	failureCount = 3
	failureSpan  = 2 * time.Second // an election's failures come at once, and are no run
	failureAge   = 5 * time.Second // of the last failure, for the run to be reported
)

// failureRun notices S3 requests that keep failing. Status knows the causes that somebody has thought
// of; this keeps it from saying healthy for any other.
type failureRun struct {
	mu struct {
		sync.Mutex
		first, last time.Time
		count       int
	}
}

func (r *failureRun) note(code int) {
	if code != http.StatusInternalServerError && code != http.StatusServiceUnavailable && code != http.StatusInsufficientStorage {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.mu.last) > failureGap {
		r.mu.first, r.mu.count = now, 0
	}
	r.mu.last = now
	r.mu.count++
}

// S3Failing returns how many S3 requests have failed through the node's fault since such failures
// began to repeat. It returns 0 for single failures, and a few seconds after the last one.
func (m *Metrics) S3Failing() int { return m.failures.length() }

// S3Throttled is S3Failing for the requests of S3SlowDown.
func (m *Metrics) S3Throttled() int { return m.slowDowns.length() }

// S3SlowDown is S3 for a request that got 503 SlowDown. Any user can cause that by exceeding its
// share, so it is not the node's fault.
func (m *Metrics) S3SlowDown(op string, in, out int64, took time.Duration) {
	m.slowDowns.note(http.StatusServiceUnavailable)
	m.countS3(op, http.StatusServiceUnavailable, in, out, took)
}

// S3ClientFaults is S3Failing for the requests of S3ClientFault.
func (m *Metrics) S3ClientFaults() int { return m.clientFaults.length() }

// S3ClientFault is S3 for a request whose 500 or 503 a client can cause on a healthy node.
func (m *Metrics) S3ClientFault(op string, code int, in, out int64, took time.Duration) {
	m.clientFaults.note(code)
	m.countS3(op, code, in, out, took)
}

func (r *failureRun) length() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.count < failureCount || r.mu.last.Sub(r.mu.first) < failureSpan || time.Since(r.mu.last) > failureAge {
		return 0
	}
	return r.mu.count
}
