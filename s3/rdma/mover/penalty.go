package mover

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
)

const (
	penaltyErrors = 3 // remote access errors within penaltyWindow that start a penalty
	penaltyWindow = time.Minute
	firstPenalty  = 2 * time.Second // each further penalty is twice as long
	maxPenalty    = 10 * time.Minute
	penaltyReset  = 10 * time.Minute // after this long without a penalty, the next one is firstPenalty again
	maxOffenders  = 4096

	// mayHaveLeft is the age of a request from which its client may have timed out. The client's
	// timer starts before the node's.
	mayHaveLeft = rdma.MinTimeout - 2*time.Second
)

// penalties backs off clients whose tokens cause remote access errors. A client is an access key at one HTTP source address.
// An honest client causes one burst of errors when it frees its buffers. One that guesses memory keys keeps causing them.
type penalties struct {
	mu struct {
		sync.Mutex
		by map[rc.Owner]*offender
	}
}

type offender struct {
	errors    []time.Time   // counted towards the next penalty
	lastError time.Time     // the latest that was counted
	penalty   time.Duration // length of the latest penalty
	until     time.Time     // its end
}

func newPenalties() *penalties {
	p := &penalties{}
	p.mu.by = map[rc.Owner]*offender{}
	return p
}

// remaining returns how much longer a client is declined, or 0.
func (p *penalties) remaining(client rc.Owner, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o := p.mu.by[client]; o != nil && now.Before(o.until) {
		return o.until.Sub(now)
	}
	return 0
}

// record counts a remote access error and returns the penalty that it starts, or 0. A request that began before the
// previous error belongs to the same burst and is not counted.
func (p *penalties) record(client rc.Owner, began, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.mu.by[client]
	if o == nil {
		if len(p.mu.by) >= maxOffenders {
			p.evictLocked()
		}
		o = &offender{}
		p.mu.by[client] = o
	}
	if began.Before(o.lastError) {
		return 0
	}
	o.lastError = now
	o.errors = append(slices.DeleteFunc(o.errors, func(at time.Time) bool { return now.Sub(at) >= penaltyWindow }), now)
	if len(o.errors) < penaltyErrors {
		return 0
	}
	if now.Sub(o.until) >= penaltyReset {
		o.penalty = 0
	}
	o.penalty = retry.Next(o.penalty, firstPenalty, maxPenalty)
	o.errors, o.until = nil, now.Add(o.penalty)
	return o.penalty
}

// evictLocked forgets the client that has been quiet for longest. Running penalties go last.
func (p *penalties) evictLocked() {
	var victim rc.Owner
	var oldest time.Time
	for client, o := range p.mu.by {
		active := o.lastError
		if o.until.After(active) {
			active = o.until
		}
		if oldest.IsZero() || active.Before(oldest) {
			victim, oldest = client, active
		}
	}
	delete(p.mu.by, victim)
}

// badToken reports whether a failure counts towards a penalty. Clients retry failed transfers, so
// one that the node or the network may have caused must never count. That leaves remote access
// errors, unless the client has left or the node was so slow that it may have: a client that gives
// up is right to deregister its memory, and the adapter can notice that before the HTTP server does.
//
// Other failures do not excuse the errors that follow them, because a client can provoke most.
func (m *transfer) badToken(cause Cause) bool {
	select {
	case <-m.hungUp:
		return false
	default:
		return cause == CauseAccess && m.s.deps.Now().Sub(m.t.Began) < mayHaveLeft &&
			(m.confirm == nil || m.confirm() == nil)
	}
}

// revoked reports whether a GET failed because its client kept the promise to revoke the key. The
// promise alone excuses nothing, because a client that guesses keys can make it too. The key must
// have worked in this request, or the client must have closed its connection.
func (m *transfer) revoked(err error) bool {
	if !m.t.Promise.Revocable || m.dc == nil || causeOf(err) != CauseAccess {
		return false
	}
	return m.placed+m.dc.Written() > 0 || m.confirm() != nil
}

// clientOf identifies the sender of a request. Senders without an IP address share the zero address.
func clientOf(t *rdma.Transfer) rc.Owner {
	client, _ := ownerOf(t.AccessKey, t.Remote)
	return client
}

// checkPenalty declines a request whose sender is being backed off.
func (s *Server) checkPenalty(t *rdma.Transfer) *rdma.Refusal {
	left := s.penalties.remaining(clientOf(t), s.deps.Now())
	if left == 0 {
		return nil
	}
	return &rdma.Refusal{Reason: ReasonPenalty, Advice: fmt.Sprintf(
		"tokens from this access key and address repeatedly named unregistered memory; RDMA resumes in %s", max(left.Round(time.Second), time.Second))}
}
