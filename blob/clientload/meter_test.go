package clientload

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

func TestAGatewaySharesItsLoadWithTheOtherNodesUntilItEnds(t *testing.T) {
	for name, c := range map[string]struct {
		caller       string
		pause        time.Duration // between two operations of each of 8 clients
		own, another float64
	}{
		"busy clients": {"root", 0, 5, 1},
		"a trickle":    {"root", time.Second, 0, 0},
		"re-encoding":  {Reencoder, 0, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := &cluster.View{Nodes: map[ident.Node]*cluster.Node{0: {}, 1: {}, 2: {}, 3: {}, 4: {Removed: true}}}
			var meters [4]Meter
			var sent atomic.Int64
			for id := range ident.Node(len(meters)) {
				go meters[id].Run(t.Context(), id, func() *cluster.View { return v }, func(to ident.Node, _ wire.Method, msg []byte) bool {
					sent.Add(1)
					_, err := meters[to].Handle(t.Context(), wire.Peer{Node: id}, msg)
					return err == nil
				})
			}
			check := func(own, another float64) {
				t.Helper()
				if math.Abs(meters[0].Load()-own) > 0.1 || math.Abs(meters[1].Load()-another) > 0.1 {
					t.Errorf("%s: loads are %v and %v, want %v and %v", name, meters[0].Load(), meters[1].Load(), own, another)
				}
			}
			ctx := &fair.Context{Context: t.Context(), Caller: c.caller}
			for start := time.Now(); time.Since(start) < 5*interval; time.Sleep(c.pause) {
				began := time.Now()
				time.Sleep(2 * time.Millisecond)
				for range 8 * 3 {
					meters[0].Add(ctx, began, 1.0/3)
				}
			}
			check(c.own, c.another)
			if c.another == 0 && sent.Load() > 0 {
				t.Errorf("%s: %d messages were sent", name, sent.Load())
			}
			time.Sleep(partLife + 3*interval)
			check(0, 0)
		})
	}
}

func FuzzHandle(f *testing.F) {
	f.Add([]byte{255, 255, 255, 255, 1})
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, msg []byte) {
		var m Meter
		_, err := m.Handle(context.Background(), wire.Peer{}, msg)
		if load := m.fromOthers(); load < 0 || (err != nil && load != 0) {
			t.Errorf("load %v after error %v", load, err)
		}
	})
}
