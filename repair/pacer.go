package repair

import (
	"context"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

const (
	clientsPerStream = 3  // client operations in flight, which leaves a quarter to background work
	coresPerStream   = 8  // for the streams that a node runs under any load
	fairStart        = 16 // one start in so many ignores the class

	maxPieceTime = 100 * time.Millisecond // besides its bytes; a piece that took longer waited for a fault
	timeCredit   = 50 * time.Millisecond  // of unused time that later pieces may use
	turnLife     = time.Second            // after which a stream that waits for memory or a drive holds up no other
	reviewEvery  = 250 * time.Millisecond // the longest wait before the load is read again
)

// pacer decides when a node's background work runs: rebuilds, refills, moves, re-encoding and drive
// checks. A fixed rate would be too slow for large nodes and too fast for small ones. The pacer
// limits the work in flight instead, because drives, links and cores divide themselves among
// whatever is in flight.
//
// A stream works on one shard, piece by piece, and needs a turn for each piece. The allowance is the
// mean number of turns. With an allowance of 0.25, for example, a piece of 10 ms is followed by a
// pause of 30 ms.
//
// Invariant: the allowance is never 0. A turn goes first to a stream that has begun, because it holds
// memory and a writer, and then to the shard with the least parity left. Urgent work may keep failing,
// so an occasional start goes to the kind of work that has waited longest.
type pacer struct {
	most  float64 // streams of an idle node
	least float64
	rate  float64        // Config.MoveRate
	load  func() float64 // Deps.ClientLoad

	mu struct {
		sync.Mutex
		open      int                   // streams that write shards
		turns     map[*stream]time.Time // when each was granted
		waiting   []*stream             // in order of arrival; each has a goroutine
		starts    int                   // of streams
		lastStart map[workKind]int
		timeFree  time.Time // when the time of the pieces so far is paid for
		paidAt    float64   // the allowance that timeFree assumes
		bytesFree time.Time // when their bytes are paid for
		timer     *time.Timer
	}
}

// stream is the work on one shard or blob. Only one goroutine uses it.
type stream struct {
	p *pacer
	workKind
	turn    chan struct{}
	began   time.Time // of the work that has not been charged
	allowed float64   // the allowance at the start of its turn
}

// workKind is what decides the order of streams.
type workKind struct {
	class  int32
	writes bool // it needs memory, and Config.MoveRate applies
}

// classBegun goes before the class of any shard.
const classBegun = math.MinInt32

func newPacer(cfg Config, load func() float64) *pacer {
	if load == nil || cfg.MoveRate <= 0 {
		load = func() float64 { return 0 }
	}
	least := float64(min(runtime.GOMAXPROCS(0), cfg.Concurrency)) / coresPerStream
	p := &pacer{most: float64(cfg.Concurrency), least: least, rate: float64(cfg.MoveRate), load: load}
	p.mu.turns = map[*stream]time.Time{}
	p.mu.lastStart = map[workKind]int{}
	return p
}

// allowance returns the mean number of streams that may work now. It falls as clients take up the
// idle hardware. Beyond that point clients only queue, and it rises with them to keep its quarter.
//
// A node with 64 cores and 96 streams when idle gets these allowances:
//
//	client load  up to 2   8  24  48  from 72
//	streams           96  24   8  16       24
//
// The lowest is one stream for coresPerStream cores. A node with fewer cores pauses between pieces
// instead, and reads fewer sources at once.
func (p *pacer) allowance() float64 {
	quarter := p.load() / clientsPerStream
	spare := p.least * p.least / quarter // infinite without load
	return max(min(spare, p.most), min(quarter, p.most/(clientsPerStream+1)))
}

// acquire waits for the first turn of a stream that writes shards. class is the parity that is
// left, as classOf gives it. It reports false if ctx ends first.
func (p *pacer) acquire(ctx context.Context, class int32) (*stream, bool) {
	return p.start(ctx, workKind{class: class, writes: true})
}

// acquireCheck is acquire for a stream that only reads. Such work has its own byte cap.
func (p *pacer) acquireCheck(ctx context.Context, class int32) (*stream, bool) {
	return p.start(ctx, workKind{class: class})
}

func (p *pacer) start(ctx context.Context, kind workKind) (*stream, bool) {
	s := &stream{p: p, workKind: kind, turn: make(chan struct{}, 1)}
	s.await(ctx)
	if ctx.Err() != nil {
		p.end(s)
		return nil, false
	}
	return s, true
}

// await gives up the stream's turn, if it has one, and waits for the next. If ctx ends first, it
// takes a turn out of order.
func (s *stream) await(ctx context.Context) {
	p := s.p
	p.mu.Lock()
	if !s.began.IsZero() {
		s.class = classBegun
		delete(p.mu.turns, s)
	}
	p.mu.waiting = append(p.mu.waiting, s)
	p.dispatchLocked()
	p.mu.Unlock()
	select {
	case <-s.turn:
	case <-ctx.Done():
		p.mu.Lock()
		if i := slices.Index(p.mu.waiting, s); i >= 0 {
			p.grantLocked(i)
		}
		p.mu.Unlock()
		<-s.turn
	}
	s.began = time.Now()
}

// reviewLocked returns the allowance, and makes the rest of a pause follow it.
func (p *pacer) reviewLocked() float64 {
	now, allowance := time.Now(), p.allowance()
	if rest := p.mu.timeFree.Sub(now); rest > 0 {
		p.mu.timeFree = now.Add(time.Duration(float64(rest) * (p.mu.paidAt / allowance)))
	}
	p.mu.paidAt = allowance
	return allowance
}

// dispatchLocked hands out the turns that are due, and sets the timer for the next.
func (p *pacer) dispatchLocked() {
	now, allowance := time.Now(), p.reviewLocked()
	maps.DeleteFunc(p.mu.turns, func(_ *stream, granted time.Time) bool { return now.Sub(granted) >= turnLife })
	for float64(len(p.mu.turns)) < allowance && !now.Before(p.mu.timeFree) {
		i := p.nextLocked(now)
		if i < 0 {
			break
		}
		if s := p.mu.waiting[i]; s.class != classBegun {
			p.mu.starts++
			p.mu.lastStart[s.workKind] = p.mu.starts
		}
		p.grantLocked(i)
	}
	if len(p.mu.waiting) == 0 {
		return
	}
	wait := reviewEvery
	for _, free := range []time.Time{p.mu.timeFree, p.mu.bytesFree} {
		if free.After(now) {
			wait = min(wait, free.Sub(now))
		}
	}
	if p.mu.timer != nil {
		p.mu.timer.Reset(wait)
		return
	}
	p.mu.timer = time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.dispatchLocked()
	})
}

// nextLocked returns the index of the waiting stream that goes next, or -1. Checks and writers of one
// class alternate. Arrival alone would favour checks, because a writer's request soon gives up its place.
func (p *pacer) nextLocked(now time.Time) int {
	byClass := (p.mu.starts+1)%fairStart != 0
	before := func(a, b *stream) bool {
		if byClass && a.class != b.class {
			return a.class < b.class
		}
		return p.mu.lastStart[a.workKind] < p.mu.lastStart[b.workKind]
	}
	next := -1
	for i, s := range p.mu.waiting {
		switch {
		case s.writes && now.Before(p.mu.bytesFree):
		case s.class == classBegun:
			return i
		case s.writes && float64(p.mu.open) >= p.most:
		case next < 0 || before(s, p.mu.waiting[next]):
			next = i
		}
	}
	return next
}

func (p *pacer) grantLocked(i int) {
	s := p.mu.waiting[i]
	if s.writes && s.class != classBegun {
		p.mu.open++
	}
	p.mu.turns[s] = time.Now()
	s.allowed = p.allowance()
	retry.Signal(s.turn)
	p.mu.waiting = slices.Delete(p.mu.waiting, i, i+1)
}

func (p *pacer) end(s *stream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.writes {
		p.mu.open--
	}
	delete(p.mu.turns, s)
	p.dispatchLocked()
}

// charge books the work since the last charge. It has read fetched bytes from other drives, and
// handled so many bytes in all. weight multiplies its cost.
func (s *stream) charge(fetched, handled int64, weight float64) {
	p, began := s.p, s.began
	s.began = time.Now()
	if p.rate <= 0 {
		return
	}
	book := func(free *time.Time, earliest time.Time, seconds float64) {
		if free.Before(earliest) {
			*free = earliest
		}
		*free = free.Add(time.Duration(seconds * weight * float64(time.Second)))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if fetched > 0 {
		book(&p.mu.bytesFree, began, float64(fetched)/p.rate)
	}
	if allowance := p.reviewLocked(); allowance < p.most || weight > 1 {
		// When clients arrive, the many pieces in flight would otherwise stop all work for long.
		discount := min(math.Ceil(allowance)/math.Ceil(s.allowed), 1)
		took := min(s.began.Sub(began), byLength(maxPieceTime, handled))
		book(&p.mu.timeFree, began.Add(-timeCredit), discount*took.Seconds()/allowance)
	}
}

// yield waits for the turn of the next piece. It waits for limit at most, because the shard's writer
// is open. Later streams pay for the rest.
func (s *stream) yield(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s.await(ctx)
}

// release ends the stream.
func (s *stream) release() {
	s.charge(0, 0, 1)
	s.p.end(s)
}

// partOf returns how many of n parallel operations on one drive may run now. The allowance alone
// would let all streams of a loaded node work on that drive.
func (p *pacer) partOf(n int) int { return int(math.Ceil(float64(n) * p.allowance() / p.most)) }

// readsAtOnce returns how many of its k sources a stream should read at once. On a node that can
// spare only part of a stream, a burst of k reads would delay every client request that meets it.
func (p *pacer) readsAtOnce(k int) int { return int(math.Ceil(float64(k) * p.allowance())) }

// scanPause is how long a leader rests after a page of rows that took this long.
func (p *pacer) scanPause(took time.Duration) time.Duration {
	return time.Duration(float64(min(took, maxPieceTime)) * max(1/p.allowance()-1, 0))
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
