package rdma

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/adapter"
)

// Fabric is one node's RDMA: its rails, and paths to other nodes.
type Fabric struct {
	cfg    Config
	lib    opener
	mem    memory
	pages  chan int // free pages for probes, by offset
	self   atomic.Uint32
	gen    atomic.Uint64
	n      fabricCounters
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     struct {
		sync.Mutex
		rails   []*rail // by number
		skipped []SkippedPort
		peers   map[ident.Node][]*path // one for each rail
		closed  bool
	}
}

var _ shard.Mover = (*Fabric)(nil)

// Reserved is how many bytes at the start of Config.Memory the Fabric uses itself.
const Reserved = slabSize

// probePages is how many probes can run at one time; the first page is what others read.
const probePages = 64

// New opens the devices and registers the memory. Every error is a reason not to start, and says what to do about it.
func New(cfg Config) (*Fabric, error) {
	if cfg.Library == nil {
		return nil, oerr.Errorf("rdma.new", oerr.InvalidArgument, "no library")
	}
	return newFabric(cfg, adapter.Library{Library: cfg.Library})
}

func newFabric(cfg Config, lib opener) (*Fabric, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Memory.Len() < 2*slabSize {
		return nil, oerr.Errorf("rdma.new", oerr.InvalidArgument, "memory of %d bytes, expected at least %d", cfg.Memory.Len(), 2*slabSize)
	}
	if cfg.OnEvent == nil {
		cfg.OnEvent = func(Event) {}
	}
	cfg.RetryPause = cmp.Or(cfg.RetryPause, adapter.FirstPause)
	f := &Fabric{cfg: cfg, lib: lib, mem: newMemory(cfg.Memory), pages: make(chan int, probePages)}
	f.gen.Store(rand.Uint64() >> 2) // two processes never mean the same generation, and it counts up from there
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.mu.peers = map[ident.Node][]*path{}
	copy(cfg.Memory.Bytes(), probePage(cfg.Start))
	for i := range probePages {
		f.pages <- (i + 1) * probeSize
	}
	if err := f.openRails(); err != nil {
		f.cancel()
		return nil, err
	}
	for _, r := range f.rails() {
		f.startRail(r)
	}
	for _, port := range f.Skipped() {
		f.wg.Go(func() { f.retrySkipped(port) })
	}
	f.wg.Go(f.watch)
	return f, nil
}

func (f *Fabric) startRail(r *rail) { f.wg.Go(func() { r.dev.Run(f.ctx) }) }

func (f *Fabric) rails() []*rail {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.rails
}

// openRails opens what was named, or every port that is fit for it.
func (f *Fabric) openRails() (err error) {
	defer func() {
		if err != nil {
			for _, r := range f.rails() {
				err = errors.Join(err, r.dev.Close())
			}
		}
	}()
	plan := f.cfg.Plan
	if plan == nil {
		if plan, err = newPlan(&f.cfg, f.lib); err != nil {
			return err
		}
	}
	for _, planned := range plan.rails {
		r, err := openRail(f, planned)
		if err != nil {
			return err
		}
		f.mu.rails = append(f.mu.rails, r)
	}
	f.mu.skipped = slices.Clone(plan.Skipped)
	return nil
}

func names(devices []verbs.DeviceInfo) string {
	s := "none"
	for i, d := range devices {
		if i == 0 {
			s = d.Name
		} else {
			s += ", " + d.Name
		}
	}
	return s
}

// SetSelf says which node this is. It is known later than whether the devices are fit, and before the first SetPeers.
func (f *Fabric) SetSelf(n ident.Node) { f.self.Store(uint32(n)) }

// SetPeers says which other nodes there are. Paths to new ones are made, those to nodes that left are taken down.
func (f *Fabric) SetPeers(nodes []ident.Node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.closed || f.self.Load() == 0 {
		return
	}
	for n, paths := range f.mu.peers {
		if !slices.Contains(nodes, n) {
			delete(f.mu.peers, n)
			for _, p := range paths {
				p.stop()
			}
		}
	}
	for _, n := range nodes {
		if n != ident.Node(f.self.Load()) && f.mu.peers[n] == nil {
			f.mu.peers[n] = f.startPathsLocked(n)
		}
	}
}

func (f *Fabric) startPathsLocked(n ident.Node) []*path {
	var paths []*path
	peer := new(peerState)
	for _, r := range f.mu.rails {
		paths = append(paths, f.startPath(r, n, peer))
	}
	return paths
}

func (f *Fabric) startPath(r *rail, n ident.Node, peer *peerState) *path {
	p := newPath(f, r, n, peer)
	r.mu.Lock()
	r.mu.paths[p] = struct{}{}
	r.mu.Unlock()
	ctx, cancel := context.WithCancel(f.ctx)
	p.stop = cancel
	f.wg.Go(func() { p.run(ctx) })
	return p
}

func (f *Fabric) paths(n ident.Node) []*path {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.peers[n]
}

// path returns the path to a node over a rail.
func (f *Fabric) path(n ident.Node, rail int) (*path, error) {
	paths := f.paths(n)
	if len(paths) == 0 {
		return nil, oerr.Errorf("rdma.path", oerr.Unavailable, "node %d is not known yet", n)
	}
	for _, p := range paths {
		if int(p.r.number) == rail {
			return p, nil
		}
	}
	return nil, oerr.Errorf("rdma.path", oerr.NotImplemented, "node %d has no RDMA rail number %d", f.self.Load(), rail)
}

// Usable implements shard.Mover.
func (f *Fabric) Usable(node ident.Node) error {
	const op = "rdma.usable"
	reason := shard.ReasonConnecting
	for i, p := range f.paths(node) {
		ready, young, why := p.usable()
		if ready || young {
			return nil
		}
		if i == 0 || why != shard.ReasonNoRail {
			reason = why
		}
	}
	return shard.Unmoved(op, reason, "no path to node %d", node)
}

// watch follows the network interfaces: MTU, links and addresses change without a word from some devices.
func (f *Fabric) watch() {
	w, err := verbs.WatchLinks()
	if err != nil {
		f.event(Event{Kind: "async", Err: err})
		return
	}
	defer w.Close()
	for {
		if _, err := w.Next(f.ctx); err != nil {
			return
		}
		for _, r := range f.rails() {
			r.dev.Recheck()
		}
	}
}

func (f *Fabric) event(e Event) { f.cfg.OnEvent(e) }

// enter counts an endpoint that Close waits for; its burial ends that.
func (f *Fabric) enter() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.closed {
		return oerr.Errorf("rdma.endpoint", oerr.Unavailable, "the node is stopping")
	}
	f.wg.Add(1)
	return nil
}

// Close takes every path down and gives the memory back to its owner: nothing of this Fabric, and no other node, touches
// it any more. Where a device does not destroy its queue pairs that cannot be had: Close gives up after a few tries, and the
// error says so.
func (f *Fabric) Close() error {
	f.mu.Lock()
	again := f.mu.closed
	f.mu.closed = true
	f.mu.peers = map[ident.Node][]*path{}
	f.mu.Unlock()
	f.cancel()
	f.wg.Wait()
	if again {
		return nil
	}
	var err error
	for _, r := range f.rails() {
		err = errors.Join(err, r.dev.Close())
	}
	return err
}
