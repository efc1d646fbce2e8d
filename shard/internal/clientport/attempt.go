package clientport

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard/internal/staged"
)

const (
	// trialGrace is how long other batches wait for a trial, from its start. A target that has
	// recovered answers well within it, so a burst of retries loses no request.
	trialGrace = 50 * time.Millisecond
	// stallTime is how long a batch must have been pending when its deadline stops it, to count as
	// unanswered. A ConnectX retries for about 3 s, which is longer than a direct placement lasts.
	// Its firmware raises the exponent of the ACK timeout to at least 16, and waits twice the nominal
	// time. That was published for RC on a ConnectX-6; DC and later adapters are unmeasured.
	stallTime = time.Second
	// abandonTime is the same for a batch that is cancelled. A gateway cancels a placement as early
	// as a second after ordering it, and the next one must not take the same silent port.
	abandonTime = stallTime / 2
)

// errSilent wraps the status that made the target silent, so that callers report the same cause.
var errSilent = fmt.Errorf("not sent while another request tries the client, whose last result was: %w", verbs.StatusRetryExceeded)

// PortError names the port on which a batch failed.
type PortError struct {
	Port string // device:port
	Err  error
}

func (e *PortError) Error() string { return "port " + e.Port + ": " + e.Err.Error() }

// Unwrap returns the cause.
func (e *PortError) Unwrap() error { return e.Err }

// AnyConnection is the target number of all RC connections. It never becomes silent: connections of
// one address belong to different processes and users, and each ends with its first failure anyway.
const AnyConnection = 0

// target is a DC target at the end of a path. Each process has its own, so one with a wrong key
// does not affect others on its host.
type target struct {
	Path
	number uint32
}

// silence is a target whose last batch got no answer.
type silence struct {
	since time.Time
	trial chan struct{} // closed when the running trial ends; nil without one
	began time.Time     // of that trial
}

func (h *Health) silenceLocked(t target, now time.Time) {
	if s := h.mu.silent[t]; s != nil {
		s.since = now
		return
	}
	if len(h.mu.silent) >= maxFailures {
		victim, oldest := t, now
		for other, s := range h.mu.silent {
			if !s.since.After(oldest) {
				victim, oldest = other, s.since
			}
		}
		delete(h.mu.silent, victim)
	}
	h.mu.silent[t] = &silence{since: now}
}

// Attempt calls run, which posts one batch under ctx, and records what its result says about the
// path. number is as for Failed. An error is a *PortError.
//
// A batch to a silent DC target holds its resources through all of the adapter's retries. So after
// such a failure only one batch at a time, the trial, may try the target. The others fail with
// verbs.StatusRetryExceeded without running. The first answer ends the restriction.
// Shares of the initiators alone would make a burst fail slowly, one share at a time. The error
// becomes a 500 rather than a 503, because clients change rails on a 500.
func (h *Health) Attempt(ctx context.Context, path Path, number uint32, run func() error) error {
	endTrial, err := h.admit(ctx, target{path, number})
	if err == nil {
		defer endTrial()
		began := time.Now()
		err = run()
		stopped := errors.Is(err, clientwait.ErrStopped) && !suspended(ctx)
		switch {
		case isAnswer(err):
			h.answered(path, number)
		case errors.Is(err, ErrDown): // it may quote the status of a self-test
		case errors.Is(ctx.Err(), context.Canceled): // a client that hangs up may have destroyed its target
			if stopped && time.Since(began) >= abandonTime {
				h.avoid(path)
			}
		case errors.Is(err, verbs.StatusRetryExceeded), stopped && time.Since(began) >= stallTime:
			h.Failed(path, number, began)
		}
	}
	if err != nil {
		return &PortError{path.Port, err}
	}
	return nil
}

// suspended reports whether a batch was stopped long after its deadline. This process was then
// not running, so the delay says nothing about the path.
func suspended(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Since(deadline) > stallTime
}

// isAnswer reports whether a result came from the client's adapter. A refusal proves the path too.
func isAnswer(err error) bool {
	return err == nil || errors.Is(err, verbs.StatusRemoteAccess) || errors.Is(err, verbs.StatusRemoteInvalid) ||
		errors.Is(err, verbs.StatusRNRRetryExceeded)
}

// admit lets a batch through, possibly as the trial. Call endTrial after recording its result.
func (h *Health) admit(ctx context.Context, t target) (endTrial func(), _ error) {
	for waited := false; ; waited = true {
		h.mu.Lock()
		s := h.mu.silent[t]
		if s == nil {
			h.mu.Unlock()
			return func() {}, nil
		}
		if s.trial == nil {
			s.trial, s.began = make(chan struct{}), time.Now()
			h.mu.Unlock()
			return func() {
				h.mu.Lock()
				defer h.mu.Unlock()
				close(s.trial)
				s.trial = nil
			}, nil
		}
		trial, grace := s.trial, time.Until(s.began.Add(trialGrace))
		h.mu.Unlock()
		if waited || grace <= 0 {
			return nil, errSilent
		}
		select {
		case <-trial:
		case <-time.After(grace):
		case <-ctx.Done():
			return nil, clientwait.Stopped(ctx)
		}
	}
}

// BytesOf returns the bytes that a batch moves.
func BytesOf(batch []staged.Request) (n int64) {
	for _, r := range batch {
		n += int64(r.Length)
	}
	return n
}

// Unresolved reports whether the kernel failed to find the next hop to a client. That is how a
// silent port fails once its neighbour entries have expired.
func Unresolved(err error) bool {
	return errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}
