package addressbook

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	callTimeout    = 3 * time.Second
	maxCalls       = 32                   // at a time
	maxRoundCalls  = 4 * cluster.MaxNodes // in one round
	minPause       = 250 * time.Millisecond
	maxPause       = 2 * time.Second // between rounds
	firstWarning   = 5 * time.Second // without any answer; the interval then doubles
	maxWarningGap  = 10 * time.Minute
	noPeersWarning = "no other node is reachable: start the other nodes and check the network; if their addresses have changed, " +
		"restart this node with --existing --join HOST:PORT, the current internode address of any other node; " +
		"if objstore admin info on another node shows the same cluster ID but does not list this node, it was removed: keep any credentials.json, empty its data folders and join again with a new token"
	unresolvedWarning = "no other node is reachable, and DNS lookups fail: check the name servers in /etc/resolv.conf"
)

// Run exchanges addresses with other nodes until ctx ends. It makes no calls while this node is registered, the map
// agrees with every hint, and no node has just come back.
func (b *Book) Run(ctx context.Context, src cluster.Source) {
	pause := minPause
	lastAnswer := time.Now()
	warnAfter := firstWarning
	for ctx.Err() == nil {
		b.restoreAddress(ctx, src)
		targets := b.targets()
		if len(targets) == 0 {
			select {
			case <-ctx.Done():
			case <-b.wake:
			}
			pause, lastAnswer = minPause, time.Now()
			continue
		}
		r := b.round(ctx, targets)
		v := b.cfg.View()
		if r.answered || b.registered(v) || len(b.peers(v)) == 0 {
			lastAnswer, warnAfter = time.Now(), firstWarning
		} else if time.Since(lastAnswer) >= warnAfter && ctx.Err() == nil {
			warning := noPeersWarning
			if dnscache.Inconclusive(r.err) {
				warning = unresolvedWarning
			}
			b.cfg.Log.Warn(warning, "cluster", v.ClusterID, "tried", targets[:min(len(targets), 8)], "error", r.err)
			warnAfter += min(warnAfter, maxWarningGap)
		}
		retry.Pause(ctx, retry.Jitter(pause))
		pause = retry.Next(pause, minPause, maxPause)
	}
}

// targets returns the addresses to call now. It may contain duplicates.
func (b *Book) targets() []string {
	var addrs []string
	v := b.cfg.View()
	all := !b.registered(v)
	if all {
		addrs = append(addrs, b.cfg.Member)
		if n := v.Nodes[b.cfg.Self.ID]; n != nil && !displaced(n) {
			addrs = append(addrs, n.Internode) // two machines may have exchanged their drives
		}
	}
	for _, id := range b.peers(v) {
		b.mu.RLock()
		h, hasHint := b.mu.hints[id]
		wanted := all || b.mu.greet[id] || (hasHint && !h.superseded)
		b.mu.RUnlock()
		if !wanted {
			continue
		}
		addr, _ := b.Resolve(id)
		addrs = append(addrs, addr)
		if n := v.Nodes[id]; n != nil && !displaced(n) && n.Internode != addr {
			addrs = append(addrs, n.Internode) // the node may have moved again since the hint
		}
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" || addr == b.cfg.Self.Internode })
}

// roundResult says how a round of calls went.
type roundResult struct {
	answered bool  // another node answered
	err      error // one of the failures
}

// round calls each address once, and then the new addresses that the replies name.
func (b *Book) round(ctx context.Context, addrs []string) roundResult {
	var mu sync.Mutex
	var result roundResult
	called := map[string]bool{b.cfg.Self.Internode: true}
	for len(addrs) > 0 && ctx.Err() == nil {
		var leads []string
		var calls errgroup.Group
		calls.SetLimit(maxCalls)
		for _, addr := range addrs {
			if called[addr] || len(called) > maxRoundCalls {
				continue
			}
			called[addr] = true
			calls.Go(func() error {
				id, reply, err := b.exchange(ctx, addr)
				if err != nil || id == b.cfg.Self.ID {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				result.answered = true
				leads = b.appendLeads(leads, reply)
				return nil
			})
		}
		if err := calls.Wait(); err != nil {
			result.err = err
		}
		addrs = leads
	}
	return result
}

// appendLeads appends the addresses in a reply that differ from the ones this node uses.
func (b *Book) appendLeads(leads []string, reply message) []string {
	v := b.cfg.View()
	for id, addr := range reply.Others {
		if have, _ := b.locate(v, id); have.Internode != addr && !removed(v, id) && !slices.Contains(leads, addr) {
			leads = append(leads, addr)
		}
	}
	return leads
}

// exchange announces this node to the member at addr, records its hint and returns its number.
func (b *Book) exchange(ctx context.Context, addr string) (ident.Node, message, error) {
	req, err := json.Marshal(message{Self: locationOf(&b.cfg.Self)})
	if err != nil {
		return 0, message{}, err
	}
	var peer ident.Node
	conf := b.cfg.Credentials.MemberConfig(pki.ProtoRPC, func(id ident.Node) error {
		if removed(b.cfg.View(), id) {
			return oerr.Errorf("addressbook.exchange", oerr.PermissionDenied, "node %d at %s was removed from the cluster", id, addr)
		}
		peer = id
		return nil
	})
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	raw, err := wire.CallOnce(ctx, b.cfg.Names, addr, conf, pki.ProtoRPC, wire.MethodAddresses, req)
	if err != nil {
		return 0, message{}, err
	}
	reply, err := decodeMessage(raw)
	if err != nil {
		return 0, message{}, err
	}
	b.record(peer, reply.Self)
	b.mu.Lock()
	delete(b.mu.greet, peer)
	b.mu.Unlock()
	return peer, reply, nil
}
