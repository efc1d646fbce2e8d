package hwcheck

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The reasons that a node gives for a failed transfer.
const (
	reasonAccess   = "remote_access"
	reasonMTU      = "mtu"
	reasonNoAnswer = "no_answer"
	reasonStopped  = "stopped" // the node's limit ended before the adapter's
)

// getSmall reads a small object into the region, and returns an error unless it arrives.
func (c *check) getSmall(ctx context.Context, t *target, r *region) (answer, error) {
	clear(r.bytes[:smallBytes])
	a, err := t.get(ctx, c.bucket, smallKey(0), t.token(r, smallBytes))
	switch {
	case err != nil:
		return a, err
	case a.refusal != nil:
		return a, mismatchError{withoutDetails(a.refusal)}
	case differing(r.bytes[:smallBytes], c.bucket.small[0]) > 0:
		return a, mismatchf("%s, but with wrong bytes", a)
	}
	return a, nil
}

// provenTarget returns a target that has just received a GET, so that a later failure has only the
// deliberate cause. The answer also clears the node's record of the path. The node reports a port
// only after two failures without one, so repeated checks cannot make the cluster DEGRADED.
func (c *check) provenTarget(ctx context.Context, s *scope, k link, r *region) (*target, error) {
	t, err := c.newTarget(ctx, s, k, false)
	if err != nil {
		return nil, withoutDetails(err)
	}
	_, err = c.getSmall(ctx, t, r)
	if errors.As(err, new(mismatchError)) {
		return nil, fmt.Errorf("not tried, because a GET without the fault failed: %s", err.Error())
	}
	return t, err
}

// survivor returns the target if it outlives a refused request, and otherwise nil.
func (t *target) survivor() *target {
	if t.qp != nil {
		return nil
	}
	return t
}

// thenNext tests that a GET works after a fault, and appends that to saw. If t is nil, it makes a
// new target. It waits out declines itself, so that they do not repeat the fault.
func (c *check) thenNext(ctx context.Context, k link, t *target, r *region, saw string) (string, error) {
	next, err := patiently(ctx, func(s *scope) (_ string, err error) {
		use := t
		if use == nil {
			if use, err = c.newTarget(ctx, s, k, false); err != nil {
				return "", withoutDetails(err)
			}
		}
		a, err := c.getSmall(ctx, use, r)
		return a.String(), err
	})
	if errors.Is(err, errBusy) {
		err = errors.New(err.Error())
	}
	if err != nil {
		return "", fmt.Errorf("%s; the next GET: %w", saw, err)
	}
	return saw + "; the next GET: " + next, nil
}

// expectFailure judges a GET that must fail for one of the reasons.
func expectFailure(a answer, r *region, reasons ...string) error {
	if a.refusal == nil {
		return mismatchf("%s, and %d of %d bytes arrived", a, arrived(r.bytes), len(r.bytes))
	}
	for _, reason := range reasons {
		if a.reason() == reason {
			return nil
		}
	}
	return mismatchf("%s", a)
}

// arrived counts the bytes that were written to a cleared buffer.
func arrived(b []byte) int { return differing(b, make([]byte, len(b))) }

// runFault runs a row that begins with a small, cleared region and a proven target.
func (c *check) runFault(ctx context.Context, k link, row Row, fault func(*scope, *target, *region) (string, error)) {
	c.run(ctx, row, func(s *scope) (string, error) {
		r, err := k.newRegion(s, smallBytes)
		if err != nil {
			return "", err
		}
		t, err := c.provenTarget(ctx, s, k, r)
		if err != nil {
			return "", err
		}
		clear(r.bytes)
		return fault(s, t, r)
	})
}

func (c *check) checkStaleKey(ctx context.Context, k link) {
	row := k.row("stale key", "the GET fails with remote_access and writes nothing, and the next one works")
	c.runFault(ctx, k, row, func(_ *scope, t *target, r *region) (string, error) {
		stale := t.token(r, smallBytes)
		if err := r.replaceKey(); err != nil {
			return "", err
		}
		saw := "the memory got another key; "
		if t.token(r, smallBytes).RKey == stale.RKey {
			saw = "the memory got the same key at other addresses; "
		}
		a, err := t.get(ctx, c.bucket, smallKey(0), stale)
		if err != nil {
			return "", err
		}
		if err := expectFailure(a, r, reasonAccess); err != nil {
			return "", err
		}
		if n := arrived(r.bytes); n > 0 {
			return "", mismatchf("%s, but %d bytes were written", a, n)
		}
		return c.thenNext(ctx, k, t.survivor(), r, saw+a.String())
	})
}

// checkEmptyWrite tests what probes and a node's tests of silent paths rely on (IBTA C9-88).
func (c *check) checkEmptyWrite(ctx context.Context, k link) {
	row := k.row("empty WRITE", "a WRITE of no bytes succeeds with a stale key")
	c.runFault(ctx, k, row, func(_ *scope, t *target, r *region) (string, error) {
		stale := t.token(r, 0)
		if err := r.mr.Close(); err != nil {
			return "", err
		}
		a, err := t.probe(ctx, stale.String())
		if err == nil && a.refusal != nil {
			err = mismatchf("%s", a)
		}
		return a.String(), err
	})
}

// checkSmallerMTU tests that a node notices packets that the target cannot take.
func (c *check) checkSmallerMTU(ctx context.Context, k link) {
	row := k.row("smaller MTU", "the GET fails with mtu, and the next one works")
	c.runFault(ctx, k, row, func(s *scope, good *target, r *region) (string, error) {
		t, err := c.newTarget(ctx, s, k, true)
		if err != nil {
			return "", withoutDetails(err)
		}
		a, err := t.get(ctx, c.bucket, smallKey(0), t.token(r, smallBytes))
		if err != nil {
			return "", err
		}
		if err := expectFailure(a, r, reasonMTU); err != nil {
			return "", err
		}
		return c.thenNext(ctx, k, good.survivor(), r, a.String())
	})
}

// checkClosedTarget also measures how long the node's adapter retries.
func (c *check) checkClosedTarget(ctx context.Context, k link) {
	var gaveUp time.Duration
	row := k.row("closed target", "the GET fails with no_answer, and the next one works")
	c.runFault(ctx, k, row, func(s *scope, t *target, r *region) (string, error) {
		var next *target
		if k.dc { // made now, so that it cannot get the closed target's number
			var err error
			if next, err = c.newTarget(ctx, s, k, false); err != nil {
				return "", err
			}
		}
		if err := t.Close(); err != nil {
			return "", err
		}
		a, err := t.request(ctx, c.bucket, smallKey(0), t.token(r, smallBytes))
		if err != nil {
			return "", err
		}
		if err := expectFailure(a, r, reasonNoAnswer, reasonStopped); err != nil {
			return "", err
		}
		if a.reason() == reasonNoAnswer {
			gaveUp = a.took
		}
		return c.thenNext(ctx, k, next, r, a.String())
	})
	saw := fmt.Sprintf("%s; the default OBJ_S3_RDMA_TIMEOUT nominally gives 0.47s, and about 3.2s on a ConnectX", rounded(gaveUp))
	var err error
	if gaveUp == 0 {
		err = skipf("not measured: the GET to the closed target did not end with no_answer")
	}
	c.add(k.row("node's give-up time", ""), saw, err)
}
