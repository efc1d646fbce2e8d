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

func TestACancelledGetCountsNoFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, hangUp := context.WithCancel(t.Context())
		g := newGateway(&scripted{reply: func(context.Context, *order) (*answer, error) {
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
