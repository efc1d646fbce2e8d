package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"

	"objstore/internal/config"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	routing "objstore/shard/adapter"
)

// candidate is a port that the client could open, with its best address.
type candidate struct {
	device verbs.DeviceInfo
	direct *verbs.Direct // nil: use RC
	port   verbs.Port
	gid    verbs.GIDEntry
	match  routing.Match
	name   rdmaport.Name
	down   error // why it has no link or address yet
}

// compareCandidates sorts the best port first. The route decides, because servers by default serve only memory at the HTTP
// source address. RoCE comes before InfiniBand, which servers serve only when configured to.
func compareCandidates(a, b candidate) int {
	return cmp.Or(
		trueFirst(a.down == nil, b.down == nil),
		cmp.Compare(b.match, a.match),
		trueFirst(a.port.LinkLayer == verbs.LinkEthernet, b.port.LinkLayer == verbs.LinkEthernet),
		trueFirst(a.direct != nil, b.direct != nil),
		trueFirst(!a.device.Soft, !b.device.Soft),
		cmp.Compare(b.port.Mbps, a.port.Mbps))
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// onePort returns the selection of Device, Port and Address, and whether any of them is set.
func (cfg Config) onePort() (rdmaport.Name, bool) {
	name := rdmaport.Name{Device: cfg.Device, Number: cfg.Port, Addr: cfg.Address}
	return name, name != rdmaport.Name{}
}

// portNames returns the selections of ports that the client may open.
func (cfg Config) portNames() (names []rdmaport.Name, err error) {
	name, one := cfg.onePort()
	if cfg.Adapters == "" {
		return []rdmaport.Name{name}, nil
	}
	if one {
		return nil, errors.New("set either Adapters or Device, Port and Address, not both")
	}
	ports, err := config.ParseRDMAPorts(cfg.Adapters)
	if err != nil {
		return nil, fmt.Errorf("adapters: %w", err)
	}
	for _, p := range ports {
		names = append(names, rdmaport.Name{Device: p.Device, Number: p.Port, Addr: p.Addr})
	}
	return names, nil
}

// addsTo reports whether to open the port beside those that are open. A software device beside an
// adapter would only slow transfers down, so it must be named.
func (c candidate) addsTo(open []candidate, cfg Config) bool {
	needsName := c.device.Soft && !open[0].device.Soft
	if _, one := cfg.onePort(); one || (cfg.Adapters == "" && needsName) {
		return false
	}
	return !slices.ContainsFunc(open, func(other candidate) bool {
		return other.name == c.name || (c.down == nil && other.gid.GID == c.gid.GID)
	})
}

// findCandidates lists the usable ports, once for each transport, and why the others are unusable.
func findCandidates(lib *verbs.Library, cfg Config, want rdmaport.Name, route routing.Route) (found []candidate, reasons []error, err error) {
	ports, err := rdmaport.Scan(lib, want, func(dev *verbs.Device, p rdmaport.Port) error {
		direct, noDC := lib.Direct()
		if noDC == nil && !direct.Supported(dev) {
			noDC = errors.New("the adapter has no DC (ConnectX-5 or later has)")
		}
		if noDC != nil && cfg.Transport == TransportDC {
			return noDC
		}
		c := inspectPort(dev, p, route)
		if c.down != nil && want.Device == "" && want.Addr.IsValid() {
			return c.down // the address may belong to any other port
		}
		if cfg.Transport != TransportDC {
			found = append(found, c)
		}
		if cfg.Transport != TransportRC && noDC == nil {
			c.direct = direct
			found = append(found, c)
		}
		return nil
	})
	for _, p := range ports {
		if p.Err != nil {
			reasons = append(reasons, fmt.Errorf("%s: %w", p.Name.Device, p.Err))
		}
	}
	return found, reasons, err
}

// inspectPort rates a port for the route.
func inspectPort(dev *verbs.Device, p rdmaport.Port, route routing.Route) candidate {
	c := candidate{device: p.Info, name: p.Name, port: p.Attr, down: checkActive(p.Attr)}
	if c.down == nil {
		c.gid, c.match, c.down = pickGID(dev, p.Name, p.Attr, route)
	}
	if p.Attr.LinkLayer == verbs.LinkInfiniBand && hasAddress(c.device.NetDevs, route.From) {
		c.match = routing.MatchRoute // HTTP leaves by this adapter's IPoIB interface
	}
	return c
}

func checkActive(port verbs.Port) error {
	if port.State != verbs.PortActive {
		return fmt.Errorf("port %d is %s", port.Number, port.State)
	}
	return nil
}

// pickGID picks the best of an active port's GIDs for the route.
func pickGID(dev *verbs.Device, name rdmaport.Name, port verbs.Port, route routing.Route) (verbs.GIDEntry, routing.Match, error) {
	table, err := rdmaport.Addresses(dev, name, port)
	if err != nil {
		return verbs.GIDEntry{}, routing.MatchNone, err
	}
	gid, match := route.Source(table, rdmaport.Kind(port))
	if match == routing.MatchNone {
		gid = table[0] // HTTP and RDMA may use different address families
	}
	return gid, match, nil
}

// hasAddress reports whether one of the named network interfaces is known to have an address.
func hasAddress(netdevs []string, address netip.Addr) bool {
	for _, name := range netdevs {
		netdev, err := net.InterfaceByName(name)
		if err != nil {
			continue
		}
		addrs, _ := netdev.Addrs() // on failure the port only loses its preference
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr() == address {
				return true
			}
		}
	}
	return false
}

// routeTo looks the first endpoint that resolves up in the kernel's routes. The Route is zero if none does.
func routeTo(ctx context.Context, endpoints []*url.URL) routing.Route {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for _, endpoint := range endpoints {
		if addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", endpoint.Hostname()); err == nil && len(addrs) > 0 {
			return routing.RouteTo(verbs.GIDFromAddr(addrs[0]))
		}
	}
	return routing.Route{}
}
