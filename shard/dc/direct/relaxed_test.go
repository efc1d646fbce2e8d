package direct

import (
	"context"
	"testing"
	"testing/synctest"

	"objstore/internal/oerr"
	"objstore/shard/dc"
)

func TestRelaxedMemoryIsBitOneOfAnOrdersFlags(t *testing.T) {
	o := sampleOrder()
	o.window.Relaxed = true
	b := appendOrder(nil, o)
	if back, err := parseOrder(b); b[3] != 3 || err != nil || back.window != o.window || back.peer != o.peer {
		t.Errorf("flags %#x are read as %+v, %v", b[3], back, err)
	}
	b[3] |= 16
	if _, err := parseOrder(b); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("an unknown flag: %v, expected a refusal", err)
	}
}

func TestANodeWithoutTheClosingReadPlacesNothingInRelaxedMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		upgraded := false
		s := &scripted{reply: func(_ context.Context, o *order) (*answer, error) {
			if o.window.Relaxed && !upgraded {
				return nil, oerr.Errorf("test", oerr.InvalidArgument, "reserved bytes are not zero")
			}
			return done()
		}}
		g := NewGateway(s)
		place := func(window dc.Window) Reason {
			to := target()
			to.Window = window
			tr := g.Begin(t.Context(), to)
			defer tr.Close()
			return ReasonOf(tr.PlaceBatch(t.Context(), 2, sampleBatch(2).placements))
		}
		strict, relaxed := target().Window, target().Window
		relaxed.Relaxed = true
		if got := place(relaxed); got != ReasonOff {
			t.Errorf("relaxed memory: %v, expected off", got)
		}
		if got := place(strict); got != ReasonNone {
			t.Errorf("strict memory: %v", got)
		}
		upgraded = true
		place(relaxed) // starts a probe
		synctest.Wait()
		if got := place(relaxed); got != ReasonNone || len(s.orders) != 4 {
			t.Errorf("after the upgrade: %v, and %d orders in all, expected one for each batch and a probe", got, len(s.orders))
		}
	})
}

func TestACancelledGetCountsNoFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, hangUp := context.WithCancel(t.Context())
		g := NewGateway(&scripted{reply: func(context.Context, *order) (*answer, error) {
			hangUp()
			return &answer{ending: dc.Reset, reason: ReasonStopped, start: thisStart}, nil
		}})
		tr := g.Begin(ctx, target())
		defer tr.Close()
		if err := tr.Place(ctx, 2, placementOf(1)); err == nil || len(g.Stats().Failures) != 0 {
			t.Errorf("%v, with the failures %v", err, g.Stats().Failures)
		}
	})
}
