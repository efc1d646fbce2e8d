package repair

import (
	"context"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	// cpusPerStream sets the share of moves while clients are active: a node with this many CPUs moves one shard at a
	// time without a pause. A smaller node pauses between shards, and a larger one moves several.
	cpusPerStream = 32
	clientsMemory = 3 * time.Second        // a node counts as serving clients for this long after a request
	maxPieceTime  = 100 * time.Millisecond // besides its bytes; a piece that took longer waited for a dead drive
)

// throttle limits the moves to this node by bytes and, while clients are active, by time. Work is charged when it is
// done, and the next piece waits until the debt is paid.
type throttle struct {
	rate    float64 // bytes per second; 0 turns the throttle off
	streams float64 // mean number of shards in flight while clients are active
	size    int64   // of slots
	slots   *semaphore.Weighted
	quiet   atomic.Bool // no node is serving clients

	mu struct {
		sync.Mutex
		free time.Time // when the work charged so far is paid for
	}
}

func newThrottle(rate int64, concurrency int) *throttle {
	return &throttle{rate: float64(rate), streams: float64(runtime.GOMAXPROCS(0)) / cpusPerStream, size: int64(concurrency),
		slots: semaphore.NewWeighted(int64(concurrency))}
}

func (t *throttle) yielding() bool { return t.rate > 0 && !t.quiet.Load() }

// acquire waits until another shard may start. It reports false if ctx ends first.
func (t *throttle) acquire(ctx context.Context) (release func(), ok bool) {
	weight := int64(1)
	if t.yielding() {
		weight = max(t.size/int64(math.Ceil(t.streams)), 1)
	}
	if t.slots.Acquire(ctx, weight) != nil {
		return nil, false
	}
	if !t.wait(ctx) {
		t.slots.Release(weight)
		return nil, false
	}
	return func() { t.slots.Release(weight) }, true
}

func (t *throttle) wait(ctx context.Context) bool {
	t.mu.Lock()
	free := t.mu.free
	t.mu.Unlock()
	return sleep(ctx, time.Until(free))
}

// waitWithin waits in the middle of a shard, but leaves enough of ctx for the bytes that remain. The debt stays.
func (t *throttle) waitWithin(ctx context.Context, left int64) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(time.Until(deadline)-byLength(rebuildTimeout/2, left), callTimeout))
		defer cancel()
	}
	t.wait(ctx)
}

// charge books a piece of work that ends now. It read fetched bytes from other drives and handled bytes in all. weight
// multiplies its cost.
func (t *throttle) charge(began time.Time, fetched, handled int64, weight float64) {
	if t.rate <= 0 {
		return
	}
	seconds := float64(fetched) / t.rate
	if t.yielding() {
		seconds = max(seconds, min(time.Since(began), byLength(maxPieceTime, handled)).Seconds()/t.streams)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.free.Before(began) {
		t.mu.free = began
	}
	t.mu.free = t.mu.free.Add(time.Duration(seconds * weight * float64(time.Second)))
}

// scanPause is how long a leader rests after a page of rows that took this long.
func (t *throttle) scanPause(took time.Duration) time.Duration {
	if !t.yielding() || t.streams >= 1 {
		return 0
	}
	return time.Duration(float64(min(took, maxPieceTime)) * (1/t.streams - 1))
}

// fanIn is the factor by which a node slows its copies, so that no source sends more than one target may receive. It is
// the number of nodes that copy from this node's busiest source, divided by the number of this node's sources.
func fanIn(v *cluster.View, self ident.Node) float64 {
	targets := map[ident.Node]map[ident.Node]bool{} // by source
	eachMove(v, func(id moveID, pg *cluster.PG, _ *cluster.Move) {
		if !runnable(v, id) {
			return
		}
		for _, source := range sourcesOf(v, id) {
			if targets[source.Node] == nil {
				targets[source.Node] = map[ident.Node]bool{}
			}
			targets[source.Node][v.Drives[pg.Drives[id.Slot]].Node] = true
		}
	})
	busiest, sources := 0, 0
	for _, nodes := range targets {
		if nodes[self] {
			busiest, sources = max(busiest, len(nodes)), sources+1
		}
	}
	return max(float64(busiest)/float64(max(sources, 1)), 1)
}

// serveYield is the handler of wire.MethodMoveYield.
func (m *mover) serveYield(context.Context, wire.Peer, []byte) ([]byte, error) {
	if idle := m.w.deps.ClientsIdle; idle != nil && idle() < clientsMemory {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// watchClients asks every node whether it serves clients, while there are moves. A request to any node reaches the drives
// of all, so one answer counts for the cluster.
func (m *mover) watchClients(ctx context.Context) time.Duration {
	v := m.w.deps.Source.View()
	if m.throttle.rate <= 0 || !hasMoves(v) {
		m.throttle.quiet.Store(false)
		return roundInterval
	}
	var active atomic.Bool
	eachNode(v, func(node ident.Node) {
		if !m.w.deps.Alive(node) {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		defer cancel()
		if reply, err := m.w.deps.Peers.Call(ctx, node, wire.MethodMoveYield, nil); err == nil && len(reply) > 0 && reply[0] != 0 {
			active.Store(true)
			m.throttle.quiet.Store(false)
		}
	})
	m.throttle.quiet.Store(!active.Load())
	return roundInterval
}
