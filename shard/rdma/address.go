package rdma

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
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
	table, err := dev.GIDs(r.cfg.Port)
	if err != nil {
		return nil, err
	}
	entries := r.candidates(table, cfg.Prefer)
	if len(entries) == 0 {
		var lines []string
		for _, e := range table {
			lines = append(lines, e.String())
		}
		return nil, oerr.Errorf("rdma.plan", oerr.InvalidArgument,
			"device %s: 0 addresses fit: give the port an address, or correct OBJ_RDMA_DEVICES (device[:port]@address); its table is: %s",
			r.cfg, strings.Join(lines, "; "))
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

// candidates filters a GID table. A named or preferred address excludes all others, which keeps unencrypted shards on the
// operator's network. The rest is sorted by address, IPv4 first, because the table's order can change with a reboot.
func (r *railPlan) candidates(table []verbs.GIDEntry, prefer netip.Addr) []verbs.GIDEntry {
	var fit []verbs.GIDEntry
	for _, e := range table {
		switch {
		case e.Type != r.kind:
		case e.GID.Addr() == cmp.Or(r.cfg.Address, prefer):
			return []verbs.GIDEntry{e}
		case r.cfg.Address.IsValid():
		case r.kind == verbs.GIDTypeIB:
			return []verbs.GIDEntry{e}
		case !e.GID.LinkLocal():
			fit = append(fit, e)
		}
	}
	slices.SortStableFunc(fit, func(a, b verbs.GIDEntry) int { return a.GID.Addr().Compare(b.GID.Addr()) })
	return slices.CompactFunc(fit, func(a, b verbs.GIDEntry) bool { return a.GID == b.GID })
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
			return e.Type == r.kind && (e.GID == s.gid || r.kind == verbs.GIDTypeIB && bytes.Equal(e.GID[8:], s.gid[8:]))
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
		if a.pkeyIndex, a.pkey, err = adapter.FindPKey(dev, r.cfg.Port, pkey); err != nil {
			return a, fmt.Errorf("%w; check OBJ_RDMA_PKEY", err)
		}
	}
	return a, nil
}

// sourceFor picks the address to send from. It follows the route to the first destination that this port has a route to or shares
// a subnet with. Failing that, it takes an address of the same family, and then the first one.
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
			break
		}
	}
	return a.sources[chosen]
}

// validAt reports whether the port still has the addresses that the endpoint was connected with.
func (e *endpoint) validAt(now portAddress) bool {
	return e.addr.lid == now.lid && e.addr.pkey == now.pkey && e.addr.pkeyIndex == now.pkeyIndex && slices.Contains(now.sources, e.source)
}
