package md5batch

import (
	"crypto/md5"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// Up to fewStreams active streams use crypto/md5 and never wait for each other.
	fewStreams = 4
	// A stream may wait for 1/slackDivisor of the time that it has spent outside WriteBuffers,
	// and for at most maxWait at a time.
	slackDivisor = 2
	maxWait      = 50 * time.Millisecond
)

// Batcher schedules the writes of its streams.
//
// A batch saves CPU time, but slows each of its streams by a third to a half. Writes therefore hash
// alone as long as there are spare cores, and only the others are batched.
//
// Streams deliver their buffers at different times. If each write started at once, most would run
// alone. Writes therefore queue until enough of them are there, or until the first reaches its
// deadline. The deadline depends only on the stream's own pace: one that is limited by hashing has
// no slack and never waits, whatever the others do. A lane holds only bytes that have arrived.
// With 16 RDMA uploads of 16 MiB to one gateway (emulated device, two Xeon cores), waiting raises the
// mean from 3.4 to 4.9 filled lanes.
//
// Invariant: while the queue is not empty, a worker runs or the timer is set.
type Batcher struct {
	kernel     kernel // nil without vector instructions
	maxWorkers int
	spareCores int // for writes that hash alone
	mu         struct {
		sync.Mutex
		active  activity
		alone   int      // writes that their callers are hashing
		queue   []*write // oldest first; at most one for each stream
		writes  int      // queued or in a step
		workers int      // at most one is started for every eight writes
		timer   *time.Timer
	}
}

// New returns a Batcher. It needs no closing.
func New() *Batcher { return newBatcher(runtime.GOMAXPROCS(0)) }

// newBatcher leaves half of the cores for the rest of the uploads' work, and two for batches.
// That makes 30 of 64 cores spare, and none of five or fewer.
func newBatcher(cores int) *Batcher {
	b := &Batcher{maxWorkers: cores, spareCores: max(cores/2-2, 0)}
	if k := kernels(); len(k) > 0 {
		b.kernel = k[0]
	}
	b.mu.active.start = time.Now()
	return b
}

// NewHash starts a stream.
func (b *Batcher) NewHash() *Hash {
	h := &Hash{digest: md5.New().(digest), batcher: b, idleSince: time.Now()}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.active.touch(h)
	return h
}

// Busy reports whether enough streams are active to fill the spare cores and all lanes.
func (b *Batcher) Busy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.kernel != nil && b.mu.active.count() >= b.spareCores+lanes
}

// submit queues w, or returns false if the caller should hash it itself and then call finishAlone.
func (b *Batcher) submit(h *Hash, w *write) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.active.touch(h)
	if b.kernel == nil || b.mu.active.count() <= fewStreams || b.mu.alone < b.spareCores {
		b.mu.alone++
		return false
	}
	w.done = make(chan struct{})
	b.mu.queue = append(b.mu.queue, w)
	b.mu.writes++
	b.mu.active.noteWrites(b.mu.writes)
	b.dispatchLocked()
	return true
}

// finishAlone frees the core of a write that was not queued.
func (b *Batcher) finishAlone() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.alone--
	b.dispatchLocked()
}

func (b *Batcher) dispatch() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dispatchLocked()
}

func (b *Batcher) dispatchLocked() {
	for writes := b.takeLocked(nil); len(writes) > 0; writes = b.takeLocked(nil) {
		go b.work(writes)
	}
}

// takeLocked appends the writes of one step to dst, which is empty, and counts a worker for them.
// It takes none if the running workers have enough lanes or all cores, or if the writes should wait.
func (b *Batcher) takeLocked(dst []*write) []*write {
	if b.mu.writes <= b.mu.workers*lanes || b.mu.workers == b.maxWorkers {
		return dst
	}
	if wait := b.waitLocked(); wait > 0 {
		if b.mu.timer == nil {
			b.mu.timer = time.AfterFunc(wait, b.dispatch)
		} else {
			b.mu.timer.Reset(wait)
		}
		return dst
	}
	n := min(len(b.mu.queue), lanes)
	dst = append(dst, b.mu.queue[:n]...)
	b.mu.queue = slices.Delete(b.mu.queue, 0, n)
	b.mu.workers++
	return dst
}

// waitLocked returns how much longer the queued writes should wait for others. They never wait for
// all streams, so that some keep the network and the drives busy. Nor do they wait for more writes
// than have recently coincided: the other streams may be stalled, or queued for memory.
func (b *Batcher) waitLocked() time.Duration {
	if b.mu.alone < b.spareCores { // the next write would not join them
		return 0
	}
	active := b.mu.active.count()
	if active <= fewStreams || len(b.mu.queue) >= min(active*2/3, b.mu.active.peakWrites(), lanes) {
		return 0
	}
	first := slices.MinFunc(b.mu.queue, func(x, y *write) int { return x.deadline.Compare(y.deadline) })
	return time.Until(first.deadline)
}

// work runs steps until none is due. Unfinished writes return to the queue after each step, so that
// new writes fill free lanes and half-empty batches merge.
func (b *Batcher) work(writes []*write) {
	batch := batch{kernel: b.kernel}
	for len(writes) > 0 {
		began := time.Now()
		batch.step(writes)
		took := time.Since(began)
		unfinished := writes[:0]
		for _, w := range writes {
			w.deadline = w.deadline.Add(took) // hashing uses no slack
			if w.finished() {
				b.finish(w)
			} else {
				unfinished = append(unfinished, w)
			}
		}
		if len(unfinished) < len(writes) {
			runtime.Gosched() // the finished streams may have the next write ready
		}
		b.mu.Lock()
		b.mu.workers--
		b.mu.queue = slices.Insert(b.mu.queue, 0, unfinished...)
		writes = b.takeLocked(writes[:0])
		b.dispatchLocked()
		b.mu.Unlock()
	}
}

func (b *Batcher) finish(w *write) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.writes--
	close(w.done)
}
