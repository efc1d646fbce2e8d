// Package clientwait decides how long a node may touch an RDMA client's memory. A client reuses its buffer and memory
// key once it gives up on a request. A later WRITE would corrupt that buffer, and a later READ would store a torn
// object. The rules and their limits are in docs/rdma-protocol.md#time-limits.
//
// The package knows neither HTTP nor verbs. A Guard is safe for concurrent use.
package clientwait

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"objstore/internal/base/retry"
)

// Bounds of a client's request timeout. No known client gives up before MinTimeout.
const (
	MinTimeout = 10 * time.Second
	MaxTimeout = 24 * time.Hour
)

// Distances from the client's timeout. The client's timer starts before the node has read the request, so posted work
// must end well before the timeout as the node computes it.
const (
	postMargin  = 5 * time.Second         // before it: last post without a probe
	stageMargin = 3500 * time.Millisecond // before it: last staging of a WRITE with a probe
	pauseMargin = 3 * time.Second         // before it: last WRITE with a probe
	stopMargin  = 2 * time.Second         // before it: posted work is stopped
	resumeDelay = 2 * time.Second         // after it: WRITEs resume; curl may give up 1 s late
)

// timeoutStep divides the usual longer timeouts: elbencho's DDN plugin waits 30 s, botocore 60 s.
const timeoutStep = 30 * time.Second

const (
	stallLimit    = 8 * time.Second // for one batch of work requests
	probeTimeout  = 3 * time.Second // covers three TCP retransmissions
	writeEvidence = time.Second     // how long an acknowledged probe permits WRITEs
	readEvidence  = 5 * time.Second // the same for READs, which Confirm checks again
)

// Reasons for refusing a Permit.
var (
	ErrLate    = errors.New("too late to post: the client may have given up soon")
	ErrStopped = errors.New("the transfer was stopped: its time was up or the client had gone")
	// ErrPaused accompanies ErrStopped if the client gave up while WRITEs were paused for its timeout.
	ErrPaused = errors.New("the GET did not finish before the pause around the client's timeout")
)

// Stopped returns ErrStopped with the reason why ctx ended.
func Stopped(ctx context.Context) error {
	return fmt.Errorf("%w: %w", ErrStopped, context.Cause(ctx))
}

// Access is what a work request does to the client's memory.
type Access uint8

// The kinds of access.
const (
	Read Access = iota
	Write
	// Stage is filling staging memory for a WRITE. It pauses earlier than Write, so that a paused GET holds none.
	Stage
)

// Connection is the TCP connection on which the client waits for its response.
type Connection interface {
	// Check fails if the kernel already knows that the peer closed the connection. It sends nothing.
	Check() error
	// Probe sends data and returns nil once the peer has acknowledged it on an open connection.
	Probe(ctx context.Context) error
}

// Permit allows one batch of work requests.
type Permit struct {
	PostBy time.Time // nothing may be posted from this time on
	StopAt time.Time // work still outstanding at this time must be stopped
	// Brief says that StopAt is too soon to call the work stalled. Work stopped then may be repeated under a new permit.
	Brief bool
}

// Config describes one request.
type Config struct {
	Began      time.Time     // when the node had read the request's headers
	Timeout    time.Duration // the client waits at least this long; 0 is MinTimeout
	Stated     bool          // the client stated Timeout itself, so it will not wait longer
	Connection Connection    // nil if it cannot be examined
}

// Guard issues the permits of one request.
type Guard struct {
	cfg     Config
	timeout time.Time
	direct  atomic.Bool
	probed  chan time.Time // holds when the last acknowledged probe was sent; empty while a probe runs
}

// New returns the guard of a request.
func New(cfg Config) *Guard {
	g := &Guard{cfg: cfg, timeout: cfg.Began.Add(max(cfg.Timeout, MinTimeout)), probed: make(chan time.Time, 1)}
	g.probed <- time.Time{}
	return g
}

type contextKey struct{}

// NewContext returns a context that carries g to the transport.
func NewContext(ctx context.Context, g *Guard) context.Context {
	return context.WithValue(ctx, contextKey{}, g)
}

// FromContext returns the guard in ctx, or else one with the default deadlines counted from began.
func FromContext(ctx context.Context, began time.Time) *Guard {
	if g, ok := ctx.Value(contextKey{}).(*Guard); ok {
		return g
	}
	return New(Config{Began: began})
}

// MarkDirect records that the connection ends at the client itself. Only then is a probe evidence: a proxy acknowledges
// data whether its client waits or not.
func (g *Guard) MarkDirect() { g.direct.Store(true) }

// Extensible reports whether probes can carry the transfer past Deadline.
func (g *Guard) Extensible() bool {
	return g.direct.Load() && g.cfg.Connection != nil && !g.cfg.Stated
}

// Deadline is when posting without a probe ends.
func (g *Guard) Deadline() time.Time { return g.timeout.Add(-postMargin) }

// Expired reports whether every further Permit will be refused with ErrLate.
func (g *Guard) Expired() bool { return !g.Extensible() && !time.Now().Before(g.Deadline()) }

// Permit allows the next batch. It may block for a probe, or for the pause of WRITEs around the client's timeout. The
// permit may have expired by the time it is used; the caller then asks again.
func (g *Guard) Permit(ctx context.Context, access Access) (Permit, error) {
	if ctx.Err() != nil {
		if access != Read && g.Extensible() && time.Until(g.nextTimeout()) <= stageMargin {
			return Permit{}, stoppedInPause(ctx)
		}
		return Permit{}, Stopped(ctx)
	}
	now, stop := time.Now(), g.timeout.Add(-stopMargin)
	switch {
	case now.Before(g.Deadline()):
		if now.Before(g.cfg.Began) {
			now = g.cfg.Began
		}
		p := Permit{PostBy: earlier(g.Deadline(), now.Add(postMargin)), StopAt: now.Add(stallLimit)}
		if access != Read || !g.Extensible() {
			p.StopAt = earlier(p.StopAt, stop)
			p.Brief = g.Extensible() && p.StopAt.Sub(now) < stallLimit*3/4
		}
		return p, nil
	case !g.Extensible():
		return Permit{}, ErrLate
	case access == Read:
		sent, err := g.probeAfter(ctx, now.Add(-readEvidence))
		return Permit{PostBy: sent.Add(readEvidence), StopAt: time.Now().Add(stallLimit)}, err
	case access == Stage:
		return g.permitLateWrite(ctx, stageMargin)
	}
	return g.permitLateWrite(ctx, pauseMargin)
}

// permitLateWrite permits WRITEs past Deadline. A probe shows that the client waits now, not that it will still wait when
// a WRITE lands. So no WRITE is in flight around the moments at which clients are known to give up.
func (g *Guard) permitLateWrite(ctx context.Context, margin time.Duration) (Permit, error) {
	timeout, paused := g.nextTimeout(), false
	for ; time.Until(timeout) <= margin; timeout = g.nextTimeout() {
		if !retry.Pause(ctx, time.Until(timeout)+resumeDelay) {
			return Permit{}, stoppedInPause(ctx)
		}
		paused = true
	}
	sent, err := g.probeAfter(ctx, time.Now().Add(-writeEvidence))
	if err != nil {
		if paused { // the hang-up was hidden
			err = fmt.Errorf("%w: %w", ErrPaused, err)
		}
		return Permit{}, err
	}
	return Permit{
		PostBy: earlier(sent.Add(writeEvidence), timeout.Add(-margin)),
		StopAt: earlier(sent.Add(writeEvidence+probeTimeout), timeout.Add(-stopMargin)),
		Brief:  true,
	}, nil
}

// stoppedInPause is Stopped, with ErrPaused unless ctx names another cause than the client's hang-up.
func stoppedInPause(ctx context.Context) error {
	if !errors.Is(context.Cause(ctx), context.Canceled) {
		return Stopped(ctx)
	}
	return fmt.Errorf("%w: %w", ErrPaused, Stopped(ctx))
}

// nextTimeout returns the first possible client timeout whose pause is not over: the configured one, then each multiple
// of timeoutStep.
func (g *Guard) nextTimeout() time.Time {
	past := time.Now().Add(-resumeDelay)
	if g.timeout.After(past) {
		return g.timeout
	}
	return g.cfg.Began.Add(past.Sub(g.cfg.Began).Truncate(timeoutStep) + timeoutStep)
}

// Confirm returns nil if the client still waits after the last READ of a PUT has completed. A PUT must not be committed
// without it.
func (g *Guard) Confirm(ctx context.Context) error {
	if ctx.Err() != nil {
		return Stopped(ctx)
	}
	if now := time.Now(); g.Extensible() && !now.Before(g.Deadline()) {
		_, err := g.probeAfter(ctx, now)
		return err
	}
	if g.cfg.Connection != nil {
		if err := g.cfg.Connection.Check(); err != nil {
			return fmt.Errorf("%w: %w", ErrStopped, err)
		}
	}
	return nil
}

// probeAfter returns when the latest acknowledged probe was sent. It sends a new one unless that was after t.
func (g *Guard) probeAfter(ctx context.Context, t time.Time) (time.Time, error) {
	last := <-g.probed
	defer func() { g.probed <- last }()
	if last.After(t) {
		return last, nil
	}
	sent := time.Now()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := g.cfg.Connection.Probe(ctx); err != nil {
		return time.Time{}, fmt.Errorf("%w: probing its connection: %w", ErrStopped, err)
	}
	last = sent
	return last, nil
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
