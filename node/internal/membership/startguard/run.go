package startguard

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/claim"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	restartWait   = 500 * time.Millisecond // the longest that a restart in place waits for its survey
	claimPause    = 250 * time.Millisecond // between two attempts; it doubles up to watchInterval
	watchInterval = 2 * time.Second
	firstWarning  = 5 * time.Second // the interval then doubles
	maxWarningGap = 10 * time.Minute

	waitingWarning = "this node has a new address and waits for other nodes to confirm that its earlier process has ended: start them and check the network; " +
		"if their addresses have changed too, restart this node with --join HOST:PORT, the current internode address of any other node; " +
		"if they are down or unreachable and you are sure that no other copy of this node runs, restart it with --moved"
	unresolvedWarning = "this node has a new address and waits for other nodes to confirm that its earlier process has ended, " +
		"but cannot resolve their host names: check the name servers in /etc/resolv.conf"
)

// TwinError is why a process ends when another one acts as its node.
type TwinError struct {
	Name       string // of the node
	Address    string // internode address of the other process
	Superseded bool   // the other process started later
}

func (e *TwinError) Error() string {
	if e.Superseded {
		return fmt.Sprintf("this process was superseded: the other nodes now accept a later start of node %s at %s; "+
			"these data folders are an outdated copy, so do not start them again while that one is in use", e.Name, e.Address)
	}
	return fmt.Sprintf("node %s is already running at %s, and these data folders are a copy of its own: "+
		"to move the node, stop that process first; to add a node, join with other, empty folders and a new token. "+
		"Empty these folders only if they are the copy: if that process runs on the copy, these may have writes that it lacks", e.Name, e.Address)
}

// Ready is closed when this process may act as the node.
func (g *Guard) Ready() <-chan struct{} { return g.ready }

// Run gets this process accepted, and then watches that it stays so. It returns a *TwinError if another process acts as
// the node, and nil when ctx ends. The internode port must be served already.
func (g *Guard) Run(ctx context.Context) error {
	var flushing sync.WaitGroup
	defer flushing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	flushing.Go(func() { g.keepFlushed(ctx) })
	if err := g.resumeUnrecorded(); err != nil {
		return err
	}
	w := newWatcher(g)
	if _, p := g.current(); p == holding {
		// Peers refuse an outdated start by themselves, so a restart need not wait for those that are down.
		hurry := time.AfterFunc(restartWait, func() {
			if _, p := g.current(); p == holding {
				g.isReady()
			}
		})
		defer hurry.Stop()
	}
	for ctx.Err() == nil {
		if err := w.settle(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		g.isReady()
		successor, refused := w.watch(ctx)
		// A "successor" with this process's lock is an earlier run that the folders did not record.
		if self, _ := g.current(); refused && g.deps.Registered() && !self.SameLock(successor) {
			return &TwinError{Name: g.cfg.Self.Name, Address: successor.Address, Superseded: true}
		}
	}
	return nil
}

// resumeUnrecorded treats folders without a stored start, as an earlier release leaves them, as a restart in place if
// their map has this address for the node. Without a map, the survey decides.
func (g *Guard) resumeUnrecorded() error {
	self, p := g.current()
	n := g.deps.View().Nodes[g.cfg.Self.ID]
	if p != seeking || !g.lastOwn().ID.IsZero() || n == nil || n.Internode != self.Address {
		return nil
	}
	return g.hold(g.restart(self, claim.Start{}))
}

func (g *Guard) lastOwn() claim.Start {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.saved.Own
}

// hold makes this process act as the node. Its earlier connection attempts have failed.
func (g *Guard) hold(self claim.Start) error {
	err := g.become(self, holding)
	for _, id := range g.deps.Peers() {
		g.deps.Network.Reset(id)
	}
	return err
}

// watcher is the state of Run's goroutine.
type watcher struct {
	*Guard
	turn      int
	unaware   []ident.Node // peers that missed this process's claim, and may still send shards to its predecessor
	returned  []ident.ID   // superseded processes that an inventory has been planned for
	inventory []time.Time  // when inventories are due, in ascending order
}

// newWatcher continues what the previous start left pending.
func newWatcher(g *Guard) *watcher {
	g.mu.Lock()
	defer g.mu.Unlock()
	w := &watcher{Guard: g, unaware: slices.Clone(g.mu.saved.Unaware)}
	if g.mu.saved.Inventory {
		w.planInventories()
	}
	return w
}

// planInventories plans one for now, and one for when the writes in flight have ended.
func (w *watcher) planInventories() {
	w.inventory = []time.Time{time.Now(), time.Now().Add(w.cfg.Settle)}
}

// notePending has the pending work stored if it has changed.
func (w *watcher) notePending() {
	inventory := len(w.inventory) > 0 || !w.deps.InventoryRecorded()
	w.mu.Lock()
	defer w.mu.Unlock()
	if old := w.mu.saved.pending; old.Inventory != inventory || !slices.Equal(old.Unaware, w.unaware) {
		w.mu.saved.pending, w.mu.unsaved = pending{Inventory: inventory, Unaware: slices.Clone(w.unaware)}, true
		retry.Signal(w.changed)
	}
}

// settle returns when this process holds a claim that no answering peer refuses, or ctx ends.
func (w *watcher) settle(ctx context.Context) error {
	began, warnAfter := time.Now(), firstWarning
	for pause := claimPause; ; pause = retry.Next(pause, claimPause, watchInterval) {
		missing, cause, err := w.attempt(ctx)
		if _, p := w.current(); err != nil || p == holding {
			return err
		}
		if len(missing) > 0 && time.Since(began) >= warnAfter && ctx.Err() == nil {
			warning := waitingWarning
			if dnscache.Inconclusive(cause.err) {
				warning = unresolvedWarning
			}
			w.cfg.Log.Warn(warning, "nodes", w.names(missing), "error", cause.err)
			warnAfter += min(warnAfter, maxWarningGap)
		}
		if !retry.Pause(ctx, pause) {
			return nil
		}
	}
}

// attempt surveys the peers, and makes a claim if one is needed and enough of them answer. It returns the peers that it
// lacks, and its last round.
func (w *watcher) attempt(ctx context.Context) (missing []ident.Node, last round, err error) {
	node := w.cfg.Self.ID
	self, p := w.current()
	survey := w.callAll(ctx, opSurvey, w.targets(), func(a answer) bool { return w.rivalIn(a, self, p) != "" })
	for _, a := range survey.answers {
		if addr := w.rivalIn(a, self, p); addr != "" {
			return nil, survey, &TwinError{Name: w.cfg.Self.Name, Address: addr}
		}
	}
	if ctx.Err() != nil {
		return nil, survey, nil
	}
	survey.answers = survey.peers(node)
	own := w.lastOwn()
	newest, refused := survey.newest(newer(self, own)), survey.refuses(self)
	switch {
	case p == holding && !refused:
		return nil, survey, nil
	case p == holding && self.SamePlace(newest) && self.Address == newest.Address: // the folders were restored, or were full
		w.cfg.Log.Info("other nodes know a later start of this node than its data folders do")
		return nil, survey, w.hold(w.restart(self, newest))
	case p == seeking && self.SameLock(own) && self.Address != own.Address && !survey.refuses(own):
		// Only the address is new, and no peer that answers has met another successor.
		return nil, survey, w.hold(w.restart(self, own))
	case p == seeking && own.ID.IsZero() && self.SamePlace(newest) && self.Address == newest.Address && w.mayHaveRunHere(survey):
		return nil, survey, w.hold(w.restart(self, newest))
	case p == holding:
		if err := w.become(self, seeking); err != nil {
			return nil, survey, err
		}
	}
	needed := w.needed(survey)
	if missing = w.missing(needed, survey); len(missing) > 0 {
		return missing, survey, nil
	}
	if p != claiming || refused {
		self = self.Takeover(newest)
		if err := w.become(self, claiming); err != nil {
			return nil, survey, err
		}
	}
	var addrs []string
	for _, a := range survey.answers {
		addrs = append(addrs, a.addr)
	}
	claimed := w.callAll(ctx, opClaim, addrs, func(answer) bool { return false })
	if missing = w.missing(needed, claimed); len(missing) > 0 || claimed.refuses(self) || ctx.Err() != nil {
		return missing, claimed, nil
	}
	w.cfg.Log.Info("this process has taken the place of the node's earlier one", "old", newest.Address, "new", self.Address)
	w.unaware = slices.DeleteFunc(w.deps.Peers(), claimed.has)
	w.planInventories()
	w.notePending() // first, so that no file has the claim without it
	return nil, claimed, w.hold(self)
}

// mayHaveRunHere reports whether folders without a stored start can count as restarted in place, given that
// the survey has found no other process. Without a map, that takes an answer from a peer, if there is any.
func (w *watcher) mayHaveRunHere(survey round) bool {
	if n := w.deps.View().Nodes[w.cfg.Self.ID]; n != nil {
		return n.Internode == w.cfg.Self.Internode
	}
	return len(survey.answers) > 0 || len(w.deps.Peers()) == 0
}

// rivalIn returns the address of a running process to which this one must yield, if the answer shows one. A process
// without a claim yields to any, and one with a claim only to a start that is not older.
func (w *watcher) rivalIn(a answer, self claim.Start, p phase) string {
	switch {
	case a.isRival(w.cfg.Self.ID, self.ID) && (p == seeking || !claim.Accepts(a.Self, self)):
		return a.addr
	case a.Running && (p == seeking || !claim.Accepts(a.Known, self)):
		return a.Known.Address
	}
	return ""
}

// needed returns the nodes that must accept a claim, from the newest map. Without any map, every peer may be one.
func (w *watcher) needed(survey round) []ident.Node {
	v := w.deps.View()
	index, nodes := v.Index, partners(v, w.cfg.Self.ID)
	for _, a := range survey.answers {
		if a.Index > index {
			index, nodes = a.Index, a.Partners
		}
	}
	if len(nodes) == 0 {
		return w.deps.Peers()
	}
	return nodes
}

func (w *watcher) missing(needed []ident.Node, r round) []ident.Node {
	if w.cfg.Moved {
		return nil
	}
	return claim.Missing(w.cfg.Self.ID, [][]ident.Node{needed}, func(id ident.Node) bool { return r.has(id) || w.shutOut(id) })
}

func (w *watcher) names(ids []ident.Node) []string {
	var names []string
	for _, id := range ids {
		name := fmt.Sprint(id)
		if n := w.deps.View().Nodes[id]; n != nil {
			name = n.Name
		}
		names = append(names, name)
	}
	return names
}

// watch asks one peer after the other, until one refuses this process or ctx ends. It also starts the inventories.
func (w *watcher) watch(ctx context.Context) (successor claim.Start, refused bool) {
	for w.startInventory(); retry.Pause(ctx, cadence.Align(watchInterval)); w.startInventory() {
		peers := w.deps.Peers()
		if len(peers) == 0 {
			continue
		}
		w.turn++
		id := peers[w.turn%len(peers)]
		self, _ := w.current()
		r, ok := w.ask(ctx, id, self)
		switch {
		case !ok:
			w.announce(ctx)
		case !claim.Accepts(r.Known, self):
			return r.Known, true
		case !r.Returned.IsZero() && !slices.Contains(w.returned, r.Returned):
			w.returned = append(w.returned[max(0, len(w.returned)-len(peers)):], r.Returned)
			w.inventory = []time.Time{time.Now().Add(w.cfg.Settle)}
		case r.Known.ID == self.ID && slices.Contains(w.unaware, id):
			w.unaware = slices.DeleteFunc(w.unaware, func(n ident.Node) bool { return n == id })
			w.inventory = []time.Time{time.Now().Add(w.cfg.Settle)}
		}
	}
	return claim.Start{}, false
}

// announce tells the member that --join names where this process is. If all addresses have changed and that
// member missed the survey, it has no other way to find this node, whose acceptance its own claim needs.
func (w *watcher) announce(ctx context.Context) {
	if !w.deps.Registered() {
		w.callAll(ctx, opSurvey, []string{w.cfg.Member}, func(answer) bool { return false })
	}
}

// ask uses the open connection to a peer, which saves a handshake. A peer that refuses this process closes that connection.
func (w *watcher) ask(ctx context.Context, id ident.Node, self claim.Start) (reply, bool) {
	o := opProbe // a process that has not registered has stored no shards
	if w.deps.Registered() {
		o = opWatch
	}
	req, err := json.Marshal(request{Op: o, Start: self})
	if err != nil {
		return reply{}, false
	}
	first, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	raw, err := w.deps.Network.Client().Call(first, id, wire.MethodStart, req)
	if err == nil {
		r, err := decodeReply(raw)
		return r, err == nil
	}
	addr, ok := w.deps.Resolve(id)
	if !ok {
		return reply{}, false
	}
	second, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a, err := w.call(second, addr, o)
	return a.reply, err == nil && a.node == id
}

func (w *watcher) startInventory() {
	if len(w.inventory) > 0 && !time.Now().Before(w.inventory[0]) {
		w.deps.Inventory("the node's earlier process ran elsewhere, and may have stored shards there")
		w.inventory = w.inventory[1:]
	}
	w.notePending()
}
