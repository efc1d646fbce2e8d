package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Host drives all replicas of one metadata drive. Its methods may be called concurrently.
//
// Goroutines, all ended by Close: the loop (owns the core), the log writer, the applier, the hasher, the maintainer,
// the reclaimer, the supervisor, one for each snapshot being sent, the workers of a prefetch, and one that closes tables.
type Host struct {
	cfg      Config
	metrics  metrics
	stores   *stores
	core     *core // the loop owns it
	applier  *applier
	receiver *receiver
	replicas atomic.Pointer[map[ident.Group]*replica]

	in      inputs
	wake    chan struct{} // has room for one
	writeCh chan []*appendTask
	applyCh chan []*applyTask
	hashes  hashQueue
	flushed chan struct{} // has room for one
	press   atomic.Bool

	// Owned by the loop.
	pendingAppends []*appendTask
	pendingApplies []*applyTask
	writing        bool
	applying       bool
	writeTicks     int // since the write under way began
	applyTicks     int // since the apply under way began
	snapshotsOut   int
	barriers       []barrier
	encode         map[ident.Node]*nodeBuffer

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	once   sync.Once
	closed chan struct{} // Close was called
	done   chan struct{} // the stores are closed
	err    error         // of closing the stores; set before done is closed

	closeErr error      // what Close returns
	starting sync.Mutex // held by background while it adds to wg

	admin      sync.Mutex                   // creating and destroying replicas, one at a time
	adminCalls atomic.Int32                 // creations and destructions under way
	destroying map[ident.Group]*destruction // under admin
}

var _ API = (*Host)(nil)

// Open opens the stores of a drive and starts every replica that they hold. Damage to the stores is oerr.Corrupt. After
// an error, Config.Fatal is not called and the file locks are released as by Close.
func Open(cfg Config) (*Host, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.setDefaults()
	h := &Host{
		cfg: cfg, wake: make(chan struct{}, 1), writeCh: make(chan []*appendTask, 1), applyCh: make(chan []*applyTask, 1),
		hashes: hashQueue{ready: make(chan struct{}, 1)}, flushed: make(chan struct{}, 1), closed: make(chan struct{}), done: make(chan struct{}),
		encode: make(map[ident.Node]*nodeBuffer), destroying: make(map[ident.Group]*destruction),
	}
	h.in.init()
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.core = newCore(&h.cfg, &h.metrics)
	h.core.nowMS = cfg.Now()
	h.replicas.Store(&map[ident.Group]*replica{})
	var err error
	h.stores, err = openStores(&h.cfg, storeHooks{flushed: func() { retry.Signal(h.flushed) }})
	if err != nil {
		h.cancel()
		return nil, err
	}
	h.applier = &applier{state: h.stores.state, metrics: &h.metrics, hash: h.hashes.push, prefetch: newPrefetcher(&h.cfg)}
	h.receiver = &receiver{fs: h.stores.fs, dir: h.stores.stageDir, state: h.stores.state, now: cfg.Now, marks: cfg.CopyMarks}
	if err := h.stores.fs.check(h.startAll()); err != nil {
		h.cancel()
		h.stores.abandon(err)
		return nil, err
	}
	h.wg.Go(h.loop)
	h.wg.Go(h.runWriter)
	h.wg.Go(h.runApplier)
	h.wg.Go(h.runHasher)
	h.wg.Go(h.maintain)
	if cfg.LowSpace != nil {
		h.wg.Go(h.runReclaimer)
	}
	go h.supervise()
	return h, nil
}

func (h *Host) startAll() error {
	groups, err := h.stores.groups()
	if err != nil {
		return err
	}
	for g, id := range groups {
		if id.destroyed {
			continue
		}
		r, err := h.core.restart(h.stores, g, id)
		if err != nil {
			return fmt.Errorf("host: group %d: %w", g, err)
		}
		h.publish(g, r)
	}
	return nil
}

// restart starts a replica that the stores hold.
func (c *core) restart(s *stores, g ident.Group, id identity) (*replica, error) {
	meta, err := s.state.meta(g)
	if err != nil {
		return nil, err
	}
	log, err := s.log.load(g, meta.index)
	if err != nil {
		return nil, err
	}
	r, err := c.start(g, id.replica, log, meta)
	if err != nil {
		return nil, err
	}
	r.ap.meta = meta
	if r.hashFrom, err = s.state.hashCursor(g); err != nil {
		return nil, err
	}
	if r.copied, err = s.state.copyMark(g); err != nil {
		return nil, err
	}
	if id.condemned {
		cause, why, err := s.log.condemnedFor(g)
		if err != nil {
			return nil, err
		}
		c.stop(r, cause, why)
	}
	c.beginStartCheck(r)
	return r, nil
}

// publish makes a replica findable, or not any more when r is nil.
func (h *Host) publish(g ident.Group, r *replica) {
	old := *h.replicas.Load()
	m := make(map[ident.Group]*replica, len(old)+1)
	maps.Copy(m, old)
	if r == nil {
		delete(m, g)
	} else {
		m[g] = r
	}
	h.replicas.Store(&m)
}

func (h *Host) replica(g ident.Group) *replica { return (*h.replicas.Load())[g] }

// Propose implements API. data is handed over.
func (h *Host) Propose(ctx context.Context, g ident.Group, data []byte) (Applied, error) {
	const op = "host.propose"
	if len(data) > h.cfg.Limits.MaxEntry {
		return Applied{}, oerr.Errorf(op, oerr.InvalidArgument, "entry of %d bytes, at most %d are allowed", len(data), h.cfg.Limits.MaxEntry)
	}
	r, err := h.leads(op, g)
	if err != nil {
		return Applied{}, err
	}
	if h.cfg.Admit != nil {
		if err := h.cfg.Admit(g, data, uint8(r.shared.full.Load())); err != nil {
			h.metrics.rejected.Add(1)
			return Applied{}, oerr.Wrap(op, err)
		}
	}
	w := newWaiter()
	if err := h.in.propose(&h.cfg, g, proposal{data, w}); err != nil {
		h.metrics.rejected.Add(1)
		return Applied{}, err
	}
	retry.Signal(h.wake)
	select {
	case o := <-w.ch:
		return o.applied, o.err
	case <-ctx.Done():
		return Applied{}, oerr.Errorf(op, oerr.OutcomeUnknown, "group %d: %w before the outcome was known", g, ctx.Err())
	case <-h.ctx.Done():
		o := w.outcomeOr(oerr.E(op, oerr.OutcomeUnknown, h.refusal("host", oerr.Unavailable)))
		return o.applied, o.err
	}
}

// ReadIndex implements API.
func (h *Host) ReadIndex(ctx context.Context, g ident.Group) (uint64, error) {
	const op = "host.read_index"
	if _, err := h.leads(op, g); err != nil {
		return 0, err
	}
	w := newWaiter()
	if err := h.in.read(g, w); err != nil {
		h.metrics.rejected.Add(1)
		return 0, err
	}
	retry.Signal(h.wake)
	select {
	case o := <-w.ch:
		return o.applied.Index, o.err
	case <-ctx.Done():
		return 0, oerr.Wrap(op, ctx.Err())
	case <-h.ctx.Done():
		return 0, h.refusal(op, oerr.NotLeader)
	}
}

// leads returns the replica that leads here, or answers at once what the loop would answer: it does not.
func (h *Host) leads(op string, g ident.Group) (*replica, error) {
	if h.failure() != nil { // as for a stopped replica
		return nil, h.refusal(op, oerr.NotLeader)
	}
	r := h.replica(g)
	if r == nil {
		return nil, oerr.Errorf(op, oerr.NotLeader, "group %d has no replica here", g)
	}
	if why := r.shared.stopped.Load(); why != nil { // another may lead, on another drive of this node too
		return nil, oerr.Errorf(op, oerr.NotLeader, "group %d: replica %#x is stopped: %s", g, r.id, *why)
	}
	if !r.shared.isLeader.Load() {
		return nil, oerr.Errorf(op, oerr.NotLeader, "group %d: replica %#x on node %d leads", g, r.shared.leadID.Load(), r.shared.leadOn.Load())
	}
	return r, nil
}

// View implements API. If the host fails meanwhile, the error is oerr.Unavailable, whatever f returned. f runs in the
// caller's goroutine, so a View that waits for a system call on a hanging drive returns only after that call.
func (h *Host) View(g ident.Group, f func(Reader) error) error {
	const op = "host.view"
	r := h.replica(g)
	if r == nil {
		return oerr.Errorf(op, oerr.Unavailable, "group %d has no replica here", g)
	}
	if h.failure() != nil {
		return h.refusal(op, oerr.Unavailable)
	}
	if r.shared.stopped.Load() != nil {
		return r.stoppedError(op)
	}
	r.shared.view.RLock()
	defer r.shared.view.RUnlock()
	if err := h.refusal(op, oerr.Unavailable); err != nil {
		return err
	}
	if r.shared.stopped.Load() != nil { // it may have been destroyed while we waited for the lock
		return r.stoppedError(op)
	}
	var v *view
	known := r.shared.gapsDuring(func() { v = h.stores.state.views.acquire(h.stores.state.db) })
	rd := newReader(v.snapshot, g)
	rd.store, rd.gaps = h.stores.state, known
	err := f(&rd)
	err = errors.Join(err, rd.release(), v.release())
	if h.failure() != nil {
		return h.refusal(op, oerr.Unavailable)
	}
	return err
}

// Leader implements API.
func (h *Host) Leader(g ident.Group) ident.Node {
	if r := h.replica(g); r != nil && h.failure() == nil {
		return ident.Node(r.shared.leadOn.Load())
	}
	return 0
}

// Status implements API. Commit, Last and Progress may be one tick old.
func (h *Host) Status() []GroupStatus {
	m := *h.replicas.Load()
	out := make([]GroupStatus, 0, len(m))
	for _, r := range m {
		s := *r.shared.status.Load()
		s.Applied = r.shared.applied.Load()
		if err := h.failure(); err != nil {
			s.Leader, s.LeaderOn, s.Progress, s.Silent, s.Settled = 0, 0, nil, nil, false
			s.Stopped, s.Cause = storeFailed(err), StopStoreFailed
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b GroupStatus) int { return cmp.Compare(a.Group, b.Group) })
	return out
}

// HandleSnapshot takes a chunk of a snapshot, and after the last one waits until it is installed. The chunk may be
// reused afterwards.
func (h *Host) HandleSnapshot(ctx context.Context, chunk []byte) error {
	chunk = slices.Clone(chunk) // a hanging drive can keep it beyond this call
	return h.onDrive("host.snapshot", func() error { return h.receiveChunk(ctx, chunk) })
}

func (h *Host) receiveChunk(ctx context.Context, chunk []byte) error {
	st, err := h.receiver.take(chunk)
	if err != nil || st == nil {
		return err
	}
	defer h.receiver.release(st)
	if err := h.in.control(func() { h.core.snapshotStaged(st) }); err != nil {
		st.finish(err)
		return err
	}
	retry.Signal(h.wake)
	select {
	case err := <-st.done:
		return err
	case <-ctx.Done():
		return oerr.Wrap("host.snapshot", ctx.Err())
	case <-h.ctx.Done():
		return h.refusal("host.snapshot", oerr.Unavailable)
	}
}
