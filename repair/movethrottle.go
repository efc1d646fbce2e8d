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
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	// cpusPerStream sets the share of moves under full client load: a node with this many CPUs moves one shard at a
	// time without a pause. A smaller node pauses between shards, and a larger one moves several.
	cpusPerStream = 32
	clientsMemory = 3 * time.Second        // without a measurement, a request counts as full load for this long
	maxPieceTime  = 100 * time.Millisecond // besides its bytes; a piece that took longer waited for a dead drive

	// Client load is the part of the time in which an S3 request is in flight.
	fullLoad       = math.MaxUint8
	loadSamples    = 50
	sampleInterval = 10 * time.Millisecond
)

// throttle limits the moves to this node by bytes and, in proportion to the client load, by time: at a tenth of the full
// load, moves get ten times their share, and a health check costs them nothing. Work is charged when it is done, and the
// next piece waits until the debt is paid.
type throttle struct {
	rate    float64 // bytes per second; 0 turns the throttle off
	streams float64 // mean number of shards in flight under full client load
	size    int64   // of slots
	slots   *semaphore.Weighted
	load    atomic.Int32 // of the cluster, up to fullLoad
	ownLoad atomic.Int32 // of this node; negative while it is not measured

	mu struct {
		sync.Mutex
		free time.Time // when the work charged so far is paid for
	}
}

func newThrottle(rate int64, concurrency int) *throttle {
	t := &throttle{rate: float64(rate), streams: float64(runtime.GOMAXPROCS(0)) / cpusPerStream, size: int64(concurrency),
		slots: semaphore.NewWeighted(int64(concurrency))}
	t.load.Store(fullLoad)
	t.ownLoad.Store(-1)
	return t
}

// share returns the mean number of shards that may be in flight now. Without client load it is infinite.
func (t *throttle) share() float64 {
	load := t.load.Load()
	if t.rate <= 0 || load == 0 {
		return math.Inf(1)
	}
	return t.streams * fullLoad / float64(load)
}

// acquire waits until another shard may start. It reports false if ctx ends first.
func (t *throttle) acquire(ctx context.Context) (release func(), ok bool) {
	weight := t.size / int64(math.Ceil(min(t.share(), float64(t.size))))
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
	return retry.Pause(ctx, time.Until(free))
}

// waitWithin waits in the middle of a shard, but leaves enough of ctx for the bytes that remain. The debt stays.
func (t *throttle) waitWithin(ctx context.Context, left int64, most time.Duration) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(time.Until(deadline)-byLength(rebuildTimeout/2, left), most))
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
	seconds := max(float64(fetched)/t.rate, min(time.Since(began), byLength(maxPieceTime, handled)).Seconds()/t.share())
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.free.Before(began) {
		t.mu.free = began
	}
	t.mu.free = t.mu.free.Add(time.Duration(seconds * weight * float64(time.Second)))
}

// scanPause is how long a leader rests after a page of rows that took this long.
func (t *throttle) scanPause(took time.Duration) time.Duration {
	return time.Duration(float64(min(took, maxPieceTime)) * max(1/t.share()-1, 0))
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
	reply := []byte{0}
	if idle := m.w.deps.ClientsIdle; idle != nil && idle() < clientsMemory {
		reply[0] = 1
	}
	if load := m.throttle.ownLoad.Load(); load >= 0 {
		reply = append(reply, byte(load))
	}
	return reply, nil
}

// loadOf reads a reply of serveYield. An older node, or one that has not measured its load yet,
// says only whether it has clients.
func loadOf(reply []byte) int32 {
	switch {
	case len(reply) > 1:
		return int32(reply[1])
	case len(reply) == 1 && reply[0] != 0:
		return fullLoad
	}
	return 0
}

// measureLoad samples this node's client load. It takes loadSamples × sampleInterval.
func (m *mover) measureLoad(ctx context.Context) {
	busy := int32(0)
	for i := 0; i < loadSamples && m.w.deps.ClientsIdle != nil && retry.Pause(ctx, sampleInterval); i++ {
		if m.w.deps.ClientsIdle() == 0 {
			busy++
		}
	}
	m.throttle.ownLoad.Store(busy * fullLoad / loadSamples)
}

// watchClients measures this node's client load and asks every node for its own, while there are moves. A request to any
// node reaches the drives of others, so the loads add up.
func (m *mover) watchClients(ctx context.Context) time.Duration {
	v, t := m.w.deps.Source.View(), m.throttle
	if !hasMoves(v) && len(v.Retirements) == 0 {
		t.load.Store(fullLoad)
		t.ownLoad.Store(-1)
		return roundInterval
	}
	if t.rate > 0 {
		var sum atomic.Int32
		eachNode(v, func(node ident.Node) {
			if !m.w.deps.Alive(node) {
				return
			}
			ctx, cancel := context.WithTimeout(ctx, peerTimeout)
			defer cancel()
			if reply, err := m.w.deps.Peers.Call(ctx, node, wire.MethodMoveYield, nil); err == nil {
				if load := min(sum.Add(loadOf(reply)), fullLoad); load > t.load.Load() {
					t.load.Store(load) // without waiting for a slow node
				}
			}
		})
		t.load.Store(min(sum.Load(), fullLoad))
	}
	m.measureLoad(ctx) // other nodes may throttle even if this one does not
	return roundInterval - loadSamples*sampleInterval
}
