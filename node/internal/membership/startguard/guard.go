// Package startguard lets only one process act as a node. It applies the rules of internal/base/claim in both roles: it gets
// this process accepted by the other nodes, and decides which process of each other node this one accepts.
//
// A restart at the same address takes part within restartWait, even if no peer answers. A restart
// at a new address, which holds the same lock file in the same boot, first runs the survey below.
// Any other process, such as a copy or one whose drives have moved, needs two rounds:
//
//   - In the survey, it asks all peers which start they remember, and it and they call that start's
//     address. If the earlier process answers, the new one exits. Nothing has changed at that
//     point.
//   - In the claim, each peer stores the new start durably, and closes its connections to the
//     earlier process. The claim succeeds when every voter of group 0, and every member of the
//     node's other groups, has accepted it. Only then do the folders record it. Any other peer
//     learns of it when it first connects.
//
// After a claim, the node's replicas count as restored from an old copy. Its drives get an
// inventory, because the earlier process may have stored shards that they lack. That is repeated
// when the writes in flight have ended, and whenever a peer that missed the claim answers or the
// earlier process shows up again.
//
// If a node is restored and its clock is set back, it learns its start's count from a peer. After a
// reboot, nothing proves that the forgotten run has ended, so a late answer makes the node exit as
// superseded. It must then be started again.
//
// A Guard is safe for concurrent use.
//
//	guard.go    the Guard, and the starts that it remembers and stores
//	message.go  the request and reply of wire.MethodStart
//	answer.go   what it tells other processes
//	round.go    calling all other nodes, wherever they are now
//	run.go      this process's restart or claim, and the watch for a successor
package startguard

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/claim"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/storage/folder"
)

const (
	saveTimeout = 2 * time.Second
	saveRetry   = 10 * time.Second
)

// Config says who this process is.
type Config struct {
	Self        cluster.Node // number, name, start ID and internode address
	Credentials *pki.Credentials
	Dirs        []string        // the data folders that this process has locked, by drive number
	First       bool            // this start has formatted them
	Moved       bool            // the operator says that the earlier process has ended, so a claim waits for nobody
	Member      string          // HOST:PORT of any member, or empty
	Names       *dnscache.Cache // may be nil
	// Settle is how long a write may take from the acknowledgement of a shard to its commit.
	Settle time.Duration
	Now    func() time.Time
	Log    *slog.Logger
}

// Deps are the other parts of the node.
type Deps struct {
	View       func() *cluster.View
	Peers      func() []ident.Node
	Resolve    func(ident.Node) (addr string, ok bool)
	Registered func() bool // group 0 knows this start
	Network    Network
	// Share stores a state file in every data folder, including those that open later. It succeeds if any
	// has it, so that one full or failing drive does not hold up another node's move. It takes value over.
	Share func(ctx context.Context, name string, value any) error
	// Inventory makes every drive look for missing shards. It must not block.
	Inventory func(reason string)
	// InventoryRecorded reports whether the drives would remember every call of Inventory after a crash.
	InventoryRecorded func() bool
}

// Network is the node's connections; *transport.Transport implements it.
type Network interface {
	Client() *wire.Client
	Reset(ident.Node)                          // dials again without delay
	Drop(ident.Node)                           // closes the outgoing connections
	Recheck(context.Context, ident.Node) error // closes the incoming connections of superseded starts
}

// phase is how far this process is from acting as the node.
type phase uint8

const (
	seeking  phase = iota // it has no claim, and is silent
	claiming              // peers may have accepted its claim, but it is still silent
	holding
)

// saved is the content of folder.ClaimsFile.
type saved struct {
	Own   claim.Start                `json:"own,omitzero"` // the last start that acted as the node on this folder
	Peers map[ident.Node]claim.Start `json:"peers,omitempty"`
	pending
}

// pending is what remains to be done after a claim. It is stored with the start, so that a restart continues it.
type pending struct {
	Inventory bool         `json:"inventory,omitempty"` // one is planned, or not recorded on the drives yet
	Unaware   []ident.Node `json:"unaware,omitempty"`   // see watcher.unaware; replaced, never modified
}

// Guard is one process's part in the protocol.
type Guard struct {
	cfg     Config
	deps    Deps
	ready   chan struct{}
	isReady func()        // closes ready, once
	changed chan struct{} // holds one pending request to flush
	saving  chan struct{} // holds a token during a flush
	mu      struct {
		sync.Mutex
		self     claim.Start
		phase    phase
		saved    saved
		unsaved  bool
		replaced map[ident.Node]bool     // nodes whose earlier start may have connections; true if it ran elsewhere
		callers  map[ident.Node]string   // where each node listens: its accepted process, or one that may succeed it
		returned map[ident.Node]ident.ID // a superseded process that called, until the node starts again
		twins    map[ident.Node]Twin
	}
}

// New reads the starts from the data folders. Call it before the credentials are used for a connection, and then Attach.
func New(cfg Config) (*Guard, error) {
	g := &Guard{cfg: cfg, ready: make(chan struct{}), changed: make(chan struct{}, 1), saving: make(chan struct{}, 1)}
	g.isReady = sync.OnceFunc(func() { close(g.ready) })
	g.mu.replaced, g.mu.callers = map[ident.Node]bool{}, map[ident.Node]string{}
	g.mu.returned, g.mu.twins = map[ident.Node]ident.ID{}, map[ident.Node]Twin{}
	g.mu.saved = load(cfg.Dirs)
	self, last := claim.Start{ID: cfg.Self.StartID, Address: cfg.Self.Internode, Lock: lockID(cfg.Dirs)}, g.mu.saved.Own
	if cfg.First || self.Address == last.Address {
		return g, g.become(g.restart(self, last), holding)
	}
	return g, g.become(self, seeking)
}

// restart returns self as the successor of last. Its count is at least the time, so that it also follows the starts that
// the folders lack because they were restored or full.
func (g *Guard) restart(self, last claim.Start) claim.Start {
	self.Count = uint64(max(0, g.cfg.Now().UnixMilli()))
	return self.Restart(last)
}

// Attach gives the guard the rest of the node, and registers its handler.
func (g *Guard) Attach(deps Deps, handle func(wire.Method, wire.Role, wire.Handler)) {
	g.deps = deps
	handle(wire.MethodStart, wire.RoleNone, g.handle)
}

// load merges the folders' files. A folder may have missed some starts, and a damaged file is like a missing one.
func load(dirs []string) saved {
	all := saved{Peers: map[ident.Node]claim.Start{}}
	for _, dir := range dirs {
		var one saved
		if folder.ReadState(dir, folder.ClaimsFile, &one) != nil {
			continue
		}
		switch order := one.Own.Compare(all.Own); {
		case order > 0:
			all.Own, all.pending = one.Own, one.pending
		case order == 0: // either may be the later one
			all.Inventory = all.Inventory || one.Inventory
			all.Unaware = slices.Compact(slices.Sorted(slices.Values(slices.Concat(all.Unaware, one.Unaware))))
		}
		for id, s := range one.Peers {
			all.Peers[id] = newer(all.Peers[id], s)
		}
	}
	return all
}

func newer(a, b claim.Start) claim.Start {
	if b.Compare(a) > 0 {
		return b
	}
	return a
}

// lockID returns claim.Start.Lock for the first folder. A copy of the folder has another inode or device, and a copy of
// the whole machine has another boot ID.
func lockID(dirs []string) ident.ID {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	var st unix.Stat_t
	if err != nil || len(dirs) == 0 || unix.Stat(filepath.Join(dirs[0], cluster.LockFile), &st) != nil {
		return ident.ID{}
	}
	sum := sha256.Sum256(fmt.Appendf(boot, "%d %d", st.Dev, st.Ino))
	return ident.ID(sum[:])
}

func (g *Guard) current() (claim.Start, phase) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.self, g.mu.phase
}

// become changes this process's start. Only a start that holds its claim is shown and stored.
func (g *Guard) become(self claim.Start, p phase) error {
	var shown *claim.Start
	g.mu.Lock()
	g.mu.self, g.mu.phase = self, p
	if p == holding {
		shown = &self
		g.mu.saved.Own = self
		g.mu.unsaved = true
	}
	g.mu.Unlock()
	retry.Signal(g.changed)
	return g.cfg.Credentials.ShowStart(shown, g.accept)
}

// accept decides whether this node talks to a process of another node, and remembers it if so.
func (g *Guard) accept(node ident.Node, s claim.Start) error {
	const op = "startguard.accept"
	g.mu.Lock()
	defer g.mu.Unlock()
	known := g.mu.saved.Peers[node]
	switch {
	case node == g.cfg.Self.ID && s.ID == g.cfg.Self.StartID:
		return nil
	case node == g.cfg.Self.ID:
		return oerr.Errorf(op, oerr.PermissionDenied, "the process at %s has this node's identity", s.Address)
	case !claim.Accepts(known, s):
		return oerr.Errorf(op, oerr.PermissionDenied, "the process of node %d at %s was superseded by a later start at %s", node, s.Address, known.Address)
	case s != known:
		g.mu.saved.Peers[node], g.mu.unsaved = s, true
		g.mu.replaced[node] = g.mu.replaced[node] || !s.SamePlace(known)
		delete(g.mu.returned, node)
		retry.Signal(g.changed)
	}
	return nil
}

// flush closes the connections of superseded starts, and stores the newest ones. When it returns nil, that is done for
// every earlier accept.
func (g *Guard) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	select {
	case g.saving <- struct{}{}:
		defer func() { <-g.saving }()
	case <-ctx.Done():
		return oerr.Errorf("startguard.flush", oerr.Unavailable, "a data folder is not responding: %w", ctx.Err())
	}
	g.mu.Lock()
	file, unsaved := g.mu.saved, g.mu.unsaved
	file.Peers = maps.Clone(file.Peers)
	replaced := g.mu.replaced
	g.mu.unsaved, g.mu.replaced = false, map[ident.Node]bool{}
	g.mu.Unlock()

	var errs []error
	for _, id := range slices.Sorted(maps.Keys(replaced)) {
		if replaced[id] {
			g.deps.Network.Drop(id)
		}
		errs = append(errs, g.deps.Network.Recheck(ctx, id))
	}
	if unsaved {
		errs = append(errs, g.save(ctx, file))
	}
	err := errors.Join(errs...)
	if err != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.mu.unsaved = true
		for id := range replaced {
			if _, again := g.mu.replaced[id]; !again {
				g.mu.replaced[id] = false
			}
		}
	}
	return err
}

func (g *Guard) save(ctx context.Context, file saved) error {
	if err := g.deps.Share(ctx, folder.ClaimsFile, file); err != nil {
		return oerr.Errorf("startguard.save", oerr.Unavailable, "node %s: %w", g.cfg.Self.Name, err)
	}
	return nil
}

// keepFlushed flushes after each change, until ctx ends.
func (g *Guard) keepFlushed(ctx context.Context) {
	for next := time.Hour; retry.Wait(ctx, g.changed, next); {
		next = time.Hour
		if err := g.flush(context.WithoutCancel(ctx)); err != nil {
			g.cfg.Log.Debug("could not save the nodes' starts; retrying", "error", err)
			next = saveRetry
		}
	}
}
