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

	"objstore/internal/verbs"
	routing "objstore/shard/adapter"
)

// candidate is an active port that the client could open, with its best address.
type candidate struct {
	device verbs.DeviceInfo
	direct *verbs.Direct // nil: use RC
	port   verbs.Port
	gid    verbs.GIDEntry
	match  routing.Match
}

// compareCandidates sorts the best port first. The route decides, because servers by default serve only memory at the HTTP
// source address. RoCE comes before InfiniBand, which servers serve only when configured to.
func compareCandidates(a, b candidate) int {
	return cmp.Or(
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

// candidatesOf lists the usable ports of a device, once for each transport. The error says why others are unusable.
func candidatesOf(lib *verbs.Library, info verbs.DeviceInfo, cfg Config, route routing.Route) ([]candidate, error) {
	if info.Transport != verbs.TransportIB {
		return nil, errors.New("the adapter speaks iWARP, expected RoCE or InfiniBand")
	}
	dev, err := lib.Open(info.Name)
	if err != nil {
		return nil, err
	}
	direct, noDC := lib.Direct()
	if noDC == nil && !direct.Supported(dev) {
		noDC = errors.New("the adapter has no DC (ConnectX-5 or later has)")
	}
	if noDC != nil && cfg.Transport == TransportDC {
		return nil, errors.Join(noDC, dev.Close())
	}
	var found []candidate
	var reasons []error
	for number := cmp.Or(cfg.Port, 1); number <= cmp.Or(cfg.Port, dev.Limits().Ports); number++ {
		c, err := inspectPort(dev, number, cfg.Address, route)
		if err != nil {
			reasons = append(reasons, err)
			continue
		}
		if cfg.Transport != TransportDC {
			found = append(found, c)
		}
		if cfg.Transport != TransportRC && noDC == nil {
			c.direct = direct
			found = append(found, c)
		}
	}
	return found, errors.Join(append(reasons, dev.Close())...)
}

// inspectPort picks a port's GID: the one with the given address if that is valid, otherwise the best for the route.
func inspectPort(dev *verbs.Device, number int, address netip.Addr, route routing.Route) (candidate, error) {
	port, err := dev.Port(number)
	if err != nil {
		return candidate{}, err
	}
	if port.State != verbs.PortActive {
		return candidate{}, fmt.Errorf("port %d is %s", number, port.State)
	}
	table, err := dev.GIDs(number)
	if err != nil {
		return candidate{}, err
	}
	kind := verbs.GIDTypeRoCEv2
	if port.LinkLayer == verbs.LinkInfiniBand {
		kind = verbs.GIDTypeIB
	}
	table = slices.DeleteFunc(table, func(e verbs.GIDEntry) bool {
		if address.IsValid() {
			return e.Type != kind || e.GID != verbs.GIDFromAddr(address)
		}
		return e.Type != kind || kind != verbs.GIDTypeIB && e.GID.LinkLocal()
	})
	if len(table) == 0 {
		return candidate{}, fmt.Errorf("port %d has no %s address that fits", number, kind)
	}
	c := candidate{device: dev.Info(), port: port}
	if c.gid, c.match = route.Source(table, kind); c.match == routing.MatchNone {
		c.gid = table[0] // HTTP and RDMA may use different address families
	}
	if kind == verbs.GIDTypeIB && hasAddress(c.device.NetDevs, route.From) {
		c.match = routing.MatchRoute // HTTP leaves by this adapter's IPoIB interface
	}
	return c, nil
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

// routeTo looks the endpoint up in the kernel's routes. The Route is zero if the name does not resolve.
func routeTo(ctx context.Context, endpoint *url.URL) routing.Route {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", endpoint.Hostname())
	if err != nil || len(addrs) == 0 {
		return routing.Route{}
	}
	return routing.RouteTo(verbs.GIDFromAddr(addrs[0]))
}
