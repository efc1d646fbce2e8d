package repair

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// hourlyEcho is a peer that takes an hour to return each request.
type hourlyEcho struct {
	wire.Caller
	serve            wire.Handler
	started, running atomic.Int32
}

func newHourlyEcho(stopped context.Context) *hourlyEcho {
	e := &hourlyEcho{}
	e.serve = renewable(stopped, func(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
		e.started.Add(1)
		e.running.Add(1)
		defer e.running.Add(-1)
		retry.Pause(ctx, time.Hour)
		return req, ctx.Err()
	})
	return e
}

func (e *hourlyEcho) Call(ctx context.Context, _ ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	return e.serve(ctx, wire.Peer{}, req)
}

func TestRenewedCallsRunOnceAndGetTheirOwnReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newHourlyEcho(t.Context())
		w := &Worker{deps: Deps{Peers: e}}
		for _, req := range []string{"one", "two"} {
			go func() {
				reply, err := w.callRenewing(t.Context(), 1, 0, []byte(req), maxMoveCall)
				if err != nil || string(reply) != req {
					t.Errorf("request %q got %q: %v", req, reply, err)
				}
			}()
		}
		pass(time.Hour + time.Second)
		if e.started.Load() != 2 || e.running.Load() != 0 {
			t.Errorf("%d handlers started, and %d still run", e.started.Load(), e.running.Load())
		}
	})
}

func TestALongCallEndsWithoutItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newHourlyEcho(t.Context())
		ctx, cancel := context.WithTimeout(t.Context(), maxMoveCall)
		defer cancel()
		if _, err := e.Call(ctx, 1, 0, nil); !oerr.Is(err, oerr.InProgress) {
			t.Fatalf("the call ended with %v", err)
		}
		pass(renewTime + time.Second)
		if e.running.Load() != 0 {
			t.Fatal("the handler runs without a renewal")
		}

		ctx, cancel = context.WithTimeout(t.Context(), maxMoveCall)
		time.AfterFunc(time.Second, cancel)
		_, err := e.Call(ctx, 1, 0, nil)
		if err == nil || e.started.Load() != 2 || e.running.Load() != 0 {
			t.Errorf("%d handlers started, and %d still run: %v", e.started.Load(), e.running.Load(), err)
		}
	})
}
