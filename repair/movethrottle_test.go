package repair

import (
	"context"
	"testing"
	"time"

	"objstore/internal/wire"
	"objstore/shard/shardtest"
)

// drainUnderLoad returns how long 5 s of moves take while node 2 has a request in flight for busy
// out of every period. With old, node 2 answers as release 0.2 does.
func drainUnderLoad(t *testing.T, busy, period time.Duration, old bool) (took time.Duration) {
	inMoveRig(t, rigOptions{rate: 1 << 30}, func(r *moveRig) {
		r.pages.useFull()
		r.fill("key", 100, small)
		began := time.Now()
		w := *r.workers[2].Load()
		w.stop()
		deps := w.deps
		deps.ClientsIdle = func() time.Duration { return max(time.Since(began)%period-busy+1, 0) }
		m := New(w.cfg, deps).mover
		w.handlers = map[wire.Method]wire.Handler{wire.MethodMoveYield: func(ctx context.Context, p wire.Peer, _ []byte) ([]byte, error) {
			reply, err := m.serveYield(ctx, p, nil)
			if old {
				reply = reply[:1]
			}
			return reply, err
		}}
		r.workers[2].Store(&w)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		go m.w.loop(ctx, nil, m.watchClients)

		r.nodes.Node(5).SetFault(shardtest.Delay(50*time.Millisecond, shardtest.OpCommit))
		r.drain(4, 5)
		r.done()
		took = time.Since(began)
	})
	return took
}

// The rig's clock is simulated, and it allows moves a tenth of the time under full load.
func TestMovesYieldInProportionToTheClientLoad(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		busy, period time.Duration
		old          bool
		least, most  time.Duration
	}{
		"a health check":        {2 * ms, 2003 * ms, false, 0, 10 * time.Second},
		"a third of the time":   {31 * ms, 93 * ms, false, 12 * time.Second, 30 * time.Second},
		"all of the time":       {93 * ms, 93 * ms, false, 45 * time.Second, time.Minute},
		"any, on an older node": {2 * ms, 2003 * ms, true, 45 * time.Second, time.Minute},
	} {
		if took := drainUnderLoad(t, c.busy, c.period, c.old); took < c.least || took > c.most {
			t.Errorf("%s: the moves took %s, want %s to %s", name, took, c.least, c.most)
		}
	}
}
