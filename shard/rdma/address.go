package rdma

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/shard/adapter"
)

// maxSources bounds the addresses that one rail chooses from.
const maxSources = 16

// source is a GID that a rail may send from. Its index is looked up for each connection, because indexes move.
type source struct {
	gid   verbs.GID
	bits  int // prefix length of its subnet
	class Class
}

// portAddress is how a rail is addressed at one moment.
type portAddress struct {
	sources   []source // those of the plan that the port has now
	lid       uint16
	pkey      uint16 // 0 on Ethernet
	pkeyIndex int
}

// chooseSources returns the addresses that the rail may use and that have a traffic class.
func (r *railPlan) chooseSources(cfg *Config, dev device) ([]source, error) {
	entries, err := r.candidates(dev, cfg.Prefer)
	if errors.Is(err, verbs.ErrNoGID) {
		err = oerr.Errorf("rdma.plan", oerr.InvalidArgument, "%w; check OBJ_RDMA_DEVICES (device[:port]@address)", err)
	}
	if err != nil {
		return nil, err
	}
	var sources []source
	var firstErr error
	for _, e := range entries[:min(len(entries), maxSources)] {
		class, err := cfg.classOf(r.info, r.atStart, e)
		if err != nil {
			firstErr = cmp.Or(firstErr, err)
			continue
		}
		sources = append(sources, source{gid: e.GID, bits: cfg.prefixLength(e), class: class})
	}
	if len(sources) == 0 {
		return nil, firstErr
	}
	return sources, nil
}

// candidates reads the usable GIDs. A named or preferred address excludes all others, which keeps unencrypted shards on the
// operator's network. The rest is sorted by address, IPv4 first, because the table's order can change with a reboot.
func (r *railPlan) candidates(dev device, prefer netip.Addr) ([]verbs.GIDEntry, error) {
	preferred := r.cfg.name()
	preferred.Addr = cmp.Or(preferred.Addr, prefer)
	fit, err := rdmaport.Addresses(dev, preferred, r.atStart)
	if errors.Is(err, verbs.ErrNoGID) {
		fit, err = rdmaport.Addresses(dev, r.cfg.name(), r.atStart)
	}
	if err != nil {
		return nil, err
	}
	if r.kind == verbs.GIDTypeIB {
		return fit[:1], nil
	}
	slices.SortStableFunc(fit, func(a, b verbs.GIDEntry) int { return a.GID.Addr().Compare(b.GID.Addr()) })
	return slices.CompactFunc(fit, func(a, b verbs.GIDEntry) bool { return a.GID == b.GID }), nil
}

// prefixLength returns the length of a local GID's subnet prefix, or of the whole address if the subnet is unknown.
func (c *Config) prefixLength(e verbs.GIDEntry) int {
	if e.Type == verbs.GIDTypeIB {
		return 64
	}
	subnets := c.subnets
	if subnets == nil {
		subnets = adapter.Subnets()
	}
	for _, subnet := range subnets {
		if subnet.Addr() == e.GID.Addr() {
			return subnet.Bits()
		}
	}
	return e.GID.Addr().BitLen()
}

func (c *Config) route(dest verbs.GID) adapter.Route {
	if c.subnets != nil {
		return adapter.Route{Dest: dest.Addr(), Subnets: c.subnets}
	}
	return adapter.RouteTo(dest)
}

// routeBits returns the prefix length of the route from a local address to dest, whatever its metric, or -1 if there is none.
func (c *Config) routeBits(from, dest verbs.GID) int {
	if c.subnets != nil || from.Addr().Is4() != dest.Addr().Is4() {
		return -1
	}
	route, err := adapter.RouteFrom(from.Addr(), dest.Addr())
	if err != nil {
		return -1
	}
	return route.Bits
}

// readAddress reads the rail's current addresses. An InfiniBand GID is recognized by its GUID, because the subnet manager
// can change the prefix at any time.
func (r *railPlan) readAddress(dev device, port verbs.Port, pkey uint16) (portAddress, error) {
	table, err := dev.GIDs(r.cfg.Port)
	if err != nil {
		return portAddress{}, err
	}
	a := portAddress{lid: port.LID}
	for _, s := range r.sources {
		i := slices.IndexFunc(table, func(e verbs.GIDEntry) bool {
			return e.Type == r.kind && (e.GID == s.gid || (r.kind == verbs.GIDTypeIB && bytes.Equal(e.GID[8:], s.gid[8:])))
		})
		if i >= 0 {
			s.gid = table[i].GID
			a.sources = append(a.sources, s)
		}
	}
	if len(a.sources) == 0 {
		return a, oerr.Errorf("rdma.address", oerr.Unavailable, "%w: the port no longer has the address %s", verbs.ErrNoGID, r.sources[0].gid.Addr())
	}
	if r.kind == verbs.GIDTypeIB {
		if a.pkeyIndex, a.pkey, err = dev.FindPKey(r.cfg.Port, pkey); err != nil {
			return a, fmt.Errorf("%w; check OBJ_RDMA_PKEY", err)
		}
	}
	return a, nil
}

// sourceFor picks the address to send from. It follows the route to the first destination that this port has a route to or shares
// a subnet with. If the kernel's best route leaves by another port, it takes the address with the most specific route of its own.
// Failing that, it takes an address of the same family, and then the first one.
func (a *portAddress) sourceFor(cfg *Config, dests []verbs.GID) source {
	if len(a.sources) == 1 {
		return a.sources[0]
	}
	table := make([]verbs.GIDEntry, len(a.sources))
	for i, s := range a.sources {
		table[i] = verbs.GIDEntry{Index: i, GID: s.gid, Type: verbs.GIDTypeRoCEv2}
	}
	chosen, best := 0, adapter.MatchNone
	for _, dest := range dests {
		if e, match := cfg.route(dest).Source(table, verbs.GIDTypeRoCEv2); match > best {
			chosen, best = e.Index, match
		}
		if best >= adapter.MatchSubnet {
			return a.sources[chosen]
		}
	}
	longest := -1
	for _, dest := range dests {
		for i, s := range a.sources {
			if bits := cfg.routeBits(s.gid, dest); bits > longest {
				chosen, longest = i, bits
			}
		}
	}
	return a.sources[chosen]
}

// validAt reports whether the port still has the addresses that the endpoint was connected with.
func (e *endpoint) validAt(now portAddress) bool {
	return e.addr.lid == now.lid && e.addr.pkey == now.pkey && e.addr.pkeyIndex == now.pkeyIndex && slices.Contains(now.sources, e.source)
}
