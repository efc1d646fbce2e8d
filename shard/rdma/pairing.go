package rdma

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
)

// errPeerNotReady marks a failure that says nothing about the fabric: the peer is down or still starting.
var errPeerNotReady = errors.New("the peer is not ready")

// railEntry describes a rail to other nodes, in the reply to RDMARails.
type railEntry struct {
	Number    uint8           `json:"number"`
	Link      verbs.LinkLayer `json:"link"`
	Addresses []netip.Prefix  `json:"addresses"`
}

// remoteRail is what a node knows of the other end before it creates an endpoint.
type remoteRail struct {
	number uint8 // the rail number in the handshake, which is always the called node's
	gids   []verbs.GID
}

// railEntries lists all rails, including those that are down: a link failure must not change how the others are paired.
func (f *Fabric) railEntries() []railEntry {
	var entries []railEntry
	for _, r := range f.rails() {
		entry := railEntry{Number: r.number, Link: r.atStart.LinkLayer}
		sources := r.sources
		if r.kind == verbs.GIDTypeIB {
			sources = r.address().sources // with the current subnet prefix
		}
		for _, s := range sources {
			entry.Addresses = append(entry.Addresses, netip.PrefixFrom(s.gid.Addr(), s.bits))
		}
		entries = append(entries, entry)
	}
	return entries
}

func (f *Fabric) handleRails(_ context.Context, from wire.Peer, _ []byte) ([]byte, error) {
	if len(f.paths(from.Node)) == 0 {
		return nil, oerr.Errorf("rdma.rails", oerr.Unavailable, "node %d is not known yet", from.Node)
	}
	return json.Marshal(f.railEntries())
}

func parseRailEntries(b []byte) ([]railEntry, error) {
	const op = "rdma.rails"
	var entries []railEntry
	if err := json.Unmarshal(b, &entries); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	for i, e := range entries {
		if i > 0 && e.Number <= entries[i-1].Number {
			return nil, oerr.Errorf(op, oerr.InvalidArgument, "rail %d follows rail %d, expected ascending numbers", e.Number, entries[i-1].Number)
		}
		if len(e.Addresses) == 0 || len(e.Addresses) > maxSources || slices.Contains(e.Addresses, netip.Prefix{}) {
			return nil, oerr.Errorf(op, oerr.InvalidArgument, "rail %d: expected 1 to %d valid addresses", e.Number, maxSources)
		}
	}
	return entries, nil
}

// findRemote asks the peer for its rails and returns the one that is paired with this path's.
func (p *path) findRemote(ctx context.Context) (remoteRail, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	reply, err := p.f.cfg.Caller.Call(ctx, p.node, wire.MethodRDMARails, nil)
	if wire.UnknownMethod(err) {
		return remoteRail{}, oerr.Errorf("rdma.rails", oerr.NotImplemented, "node %d runs without OBJ_RDMA_INTERNODE=on", p.node)
	}
	if err != nil {
		return remoteRail{}, fmt.Errorf("%w: %w", errPeerNotReady, err)
	}
	theirs, err := parseRailEntries(reply)
	if err != nil {
		return remoteRail{}, err
	}
	partner, ok := pairRails(p.f.railEntries(), theirs)[p.r.number]
	if !ok {
		return remoteRail{}, oerr.Errorf("rdma.rails", oerr.NotImplemented, "node %d has no %s rail left to pair with %s", p.node, p.r.atStart.LinkLayer, p.r.cfg)
	}
	remote := remoteRail{number: partner.Number}
	for _, a := range partner.Addresses {
		remote.gids = append(remote.gids, verbs.GIDFromAddr(a.Addr()))
	}
	return remote, nil
}

// pairRails maps local rail numbers to remote rails, one to one. Both nodes must get the same pairs, or two rails would keep
// replacing each other's connection. They do, because every rule is symmetric and both lists are taken in order.
func pairRails(local, remote []railEntry) map[uint8]railEntry {
	pairs := map[uint8]railEntry{}
	free := slices.Clone(remote)
	for _, rule := range []func(a, b railEntry) bool{
		func(a, b railEntry) bool { return shareSubnet(a, b) && a.Number == b.Number },
		shareSubnet,
		func(a, b railEntry) bool { return a.Number == b.Number },
		func(railEntry, railEntry) bool { return true },
	} {
		for _, a := range local {
			if _, paired := pairs[a.Number]; paired {
				continue
			}
			if i := slices.IndexFunc(free, func(b railEntry) bool { return a.Link == b.Link && rule(a, b) }); i >= 0 {
				pairs[a.Number] = free[i]
				free = slices.Delete(free, i, i+1)
			}
		}
	}
	return pairs
}

func shareSubnet(a, b railEntry) bool {
	return slices.ContainsFunc(a.Addresses, func(p netip.Prefix) bool { return slices.ContainsFunc(b.Addresses, p.Overlaps) })
}
