package clientwait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// peer is a client that gives up at a fixed time. Its hang-up is hidden: only a probe finds it.
type peer struct {
	givesUp time.Time
	closed  error
	probes  int
}

func (p *peer) Check() error { return p.closed }

func (p *peer) Probe(ctx context.Context) error {
	p.probes++
	if time.Now().Before(p.givesUp) {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

func directGuard(waits time.Duration, cfg Config) (*Guard, *peer) {
	p := &peer{givesUp: time.Now().Add(waits)}
	cfg.Began, cfg.Connection = time.Now(), p
	g := New(cfg)
	g.MarkDirect()
	return g, p
}

// lastPermit asks for permits until one is refused. It returns the latest deadlines granted, from the request's start.
func lastPermit(ctx context.Context, g *Guard, access Access) (post, stop time.Duration, err error) {
	for {
		p, err := g.Permit(ctx, access)
		if err != nil {
			return post, stop, err
		}
		post, stop = max(post, p.PostBy.Sub(g.cfg.Began)), max(stop, p.StopAt.Sub(g.cfg.Began))
		<-time.After(70 * time.Millisecond)
	}
}

func TestWithoutEvidenceWorkEndsBeforeTheTimeout(t *testing.T) {
	for name, c := range map[string]struct {
		cfg        Config
		direct     bool
		post, stop time.Duration
	}{
		"behind a possible proxy": {Config{}, false, 5 * time.Second, 8 * time.Second},
		"the operator's setting":  {Config{Timeout: time.Minute}, false, 55 * time.Second, 58 * time.Second},
		"the client's header":     {Config{Timeout: 20 * time.Second, Stated: true}, true, 15 * time.Second, 18 * time.Second},
	} {
		for _, access := range []Access{Read, Write} {
			synctest.Test(t, func(t *testing.T) {
				g, p := directGuard(time.Hour, c.cfg)
				g.direct.Store(c.direct)
				post, stop, err := lastPermit(t.Context(), g, access)
				if post != c.post || stop != c.stop || !errors.Is(err, ErrLate) || p.probes != 0 || !g.Expired() {
					t.Errorf("%s: posts until %v, stops at %v, %d probes, %v; expected %v and %v", name, post, stop, p.probes, err, c.post, c.stop)
				}
			})
		}
	}
}

func TestNoWriteIsInFlightWhenAClientTimesOut(t *testing.T) {
	for _, timeout := range []time.Duration{10 * time.Second, 30 * time.Second, time.Minute, 5 * time.Minute} {
		for _, skew := range []time.Duration{-1900 * time.Millisecond, 0, 1900 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				g, _ := directGuard(timeout+skew, Config{})
				post, stop, err := lastPermit(t.Context(), g, Write)
				if post != timeout-pauseMargin || stop >= timeout+skew || !errors.Is(err, ErrStopped) || !errors.Is(err, ErrPaused) {
					t.Errorf("client gives up at %v: posts until %v, stops at %v, %v", timeout+skew, post, stop, err)
				}
			})
		}
	}
}

func TestPostingEndsSoonAfterProbesGoUnanswered(t *testing.T) {
	for access, evidence := range map[Access]time.Duration{Read: readEvidence, Write: writeEvidence} {
		synctest.Test(t, func(t *testing.T) {
			const partition = 42 * time.Second
			g, _ := directGuard(partition, Config{})
			post, _, err := lastPermit(t.Context(), g, access)
			if post < partition-time.Second || post > partition+evidence || !errors.Is(err, ErrStopped) {
				t.Errorf("access %d: posts until %v, %v", access, post, err)
			}
		})
	}
}

func TestALatePutIsConfirmedOnlyByANewProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, p := directGuard(10*time.Second, Config{})
		if err := g.Confirm(t.Context()); err != nil || p.probes != 0 {
			t.Errorf("a quick PUT: %v after %d probes", err, p.probes)
		}
		<-time.After(9999 * time.Millisecond)
		if err := g.Confirm(t.Context()); err != nil {
			t.Errorf("while the client waits: %v", err)
		}
		<-time.After(time.Millisecond)
		if err := g.Confirm(t.Context()); !errors.Is(err, ErrStopped) {
			t.Errorf("after the client gave up: %v", err)
		}
	})
}

func TestAPutOnAClosedConnectionIsNotConfirmed(t *testing.T) {
	g, p := directGuard(time.Hour, Config{Timeout: time.Hour})
	p.closed = errors.New("closed")
	if err := g.Confirm(t.Context()); !errors.Is(err, ErrStopped) {
		t.Errorf("got %v", err)
	}
}

func TestOnlyAHangUpDuringAPauseIsBlamedOnThePause(t *testing.T) {
	for _, c := range []struct {
		access Access
		at     time.Duration
		cause  error
		paused bool
	}{
		{Write, 10 * time.Second, nil, true},
		{Stage, 30500 * time.Millisecond, nil, true},
		{Write, 6 * time.Second, nil, false},
		{Write, 13 * time.Second, nil, false},
		{Read, 10 * time.Second, nil, false},
		{Write, 10 * time.Second, errors.New("the device failed"), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, _ := directGuard(time.Hour, Config{})
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(c.at, func() { cancel(c.cause) })
			_, _, waiting := lastPermit(ctx, g, c.access)
			_, arriving := g.Permit(ctx, c.access)
			for _, err := range []error{waiting, arriving} {
				if !errors.Is(err, ErrStopped) || errors.Is(err, ErrPaused) != c.paused {
					t.Errorf("%+v: %v", c, err)
				}
			}
		})
	}
}
