package startguard

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/claim"
	"objstore/internal/ident"
	"objstore/internal/wire"
)

const (
	probeTimeout  = 2 * time.Second
	callTimeout   = probeTimeout + 2*time.Second // the called node may probe or save
	maxCalls      = 64                           // at a time
	maxRoundCalls = 4 * cluster.MaxNodes
)

// answer is a reply, and who gave it.
type answer struct {
	reply
	node ident.Node
	addr string
}

// call asks whichever member listens at addr.
func (g *Guard) call(ctx context.Context, addr string, o op) (answer, error) {
	self, _ := g.current()
	req, err := json.Marshal(request{Op: o, Start: self})
	if err != nil {
		return answer{}, err
	}
	a := answer{addr: addr}
	note := func(id ident.Node) error {
		a.node = id
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	raw, err := wire.CallOnce(ctx, g.cfg.Names, addr, g.cfg.Credentials.MemberConfig(pki.ProtoClaim, note), pki.ProtoClaim, wire.MethodStart, req)
	if err == nil {
		a.reply, err = decodeReply(raw)
	}
	return a, err
}

// isRival reports whether the answer comes from a process that acts as node, other than the start newcomer.
func (a answer) isRival(node ident.Node, newcomer ident.ID) bool {
	return a.node == node && a.Active && a.Self.ID != newcomer
}

// runsAt reports whether a process of node other than newcomer answers at addr.
func (g *Guard) runsAt(ctx context.Context, addr string, node ident.Node, newcomer ident.ID) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	a, err := g.call(ctx, addr, opProbe)
	return err == nil && a.isRival(node, newcomer)
}

// round is the result of calling many addresses.
type round struct {
	answers []answer
	err     error // one of the failures
}

// callAll calls each address once; a survey also those that the replies name. It ends early if enough says so.
func (g *Guard) callAll(ctx context.Context, o op, addrs []string, enough func(answer) bool) round {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		mu     sync.Mutex
		r      round
		calls  sync.WaitGroup
		slots  = make(chan struct{}, maxCalls)
		called = map[string]bool{"": true, g.cfg.Self.Internode: true}
		start  func(addrs []string) // with mu held
	)
	one := func(addr string) {
		slots <- struct{}{}
		a, err := g.call(ctx, addr, o)
		<-slots
		mu.Lock()
		defer mu.Unlock()
		switch {
		case err != nil:
			r.err = err
		case !g.shutOut(a.node):
			r.answers = append(r.answers, a)
			if enough(a) {
				cancel()
			}
			if o == opSurvey {
				start(append(slices.Collect(maps.Values(a.Addresses)), a.Known.Address))
			}
		}
	}
	start = func(addrs []string) {
		for _, addr := range addrs {
			if !called[addr] && len(called) < maxRoundCalls {
				called[addr] = true
				calls.Go(func() { one(addr) })
			}
		}
	}
	mu.Lock()
	start(addrs)
	mu.Unlock()
	calls.Wait()
	return r
}

// shutOut reports whether a node was removed, or lost in a disaster. Its word does not count.
func (g *Guard) shutOut(id ident.Node) bool {
	v := g.deps.View()
	return (v.Nodes[id] != nil && v.Nodes[id].Removed) || v.Excluded(id)
}

// targets returns every address at which another node, or this node's earlier process, may be.
func (g *Guard) targets() []string {
	addrs := append(slices.Collect(maps.Values(g.addresses())), g.cfg.Member)
	for _, id := range g.deps.Peers() {
		addr, _ := g.deps.Resolve(id)
		addrs = append(addrs, addr)
	}
	if n := g.deps.View().Nodes[g.cfg.Self.ID]; n != nil {
		addrs = append(addrs, n.Internode)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.mu.saved.Peers {
		addrs = append(addrs, s.Address)
	}
	return append(addrs, g.mu.saved.Own.Address)
}

// peers returns the answers of the nodes other than self.
func (r round) peers(self ident.Node) []answer {
	return slices.DeleteFunc(slices.Clone(r.answers), func(a answer) bool { return a.node == self })
}

// newest returns the newest of from and the starts of the caller's node that the peers remember.
func (r round) newest(from claim.Start) claim.Start {
	for _, a := range r.answers {
		if a.Known.Compare(from) >= 0 && a.Known.ID != from.ID && !a.Known.ID.IsZero() {
			from = a.Known
		}
	}
	return from
}

// refuses reports whether any peer does not accept s.
func (r round) refuses(s claim.Start) bool {
	return slices.ContainsFunc(r.answers, func(a answer) bool { return !claim.Accepts(a.Known, s) })
}

// has reports whether a node has answered.
func (r round) has(id ident.Node) bool {
	return slices.ContainsFunc(r.answers, func(a answer) bool { return a.node == id })
}
