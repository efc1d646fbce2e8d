package clientport

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

// A route lookup takes several system calls, too many for each request, so the Router caches the results.
const (
	routeLife = 5 * time.Second
	maxRoutes = 4096 // in each cache
)

// Router rates the ports for a client, and chooses their source GIDs. The zero Router is ready.
type Router struct {
	best     routeCache[verbs.GID, adapter.Route]
	bySource routeCache[[2]netip.Addr, *adapter.SourceRoute]
}

// Candidate is a port that Rate may accept.
type Candidate struct {
	State State
	Err   error // why the port is out of service; nil if it serves
}

// Reach rates a port's way to a client. Ports with the same Reach share the client's traffic.
type Reach uint8

// The ratings, worst first.
const (
	ReachNone    Reach = iota // the port must not be used
	ReachUnknown              // it has an address of the client's family, but no known route
	ReachBackup               // it has a route, but another port has a more specific one
	ReachSubnet               // its subnet contains the client, but the kernel prefers another subnet
	ReachBest                 // no port has a more specific route; metrics do not matter
)

// route is what the kernel knows about one client.
type route struct {
	adapter.Route
	// from returns the route from a local address, or nil. It is nil itself if IP routes do not apply.
	from func(source netip.Addr) *adapter.SourceRoute
}

// Rate returns the Reach of each port. If no port can be used, the error wraps those of the ports
// on the client's link layer. It also wraps ErrUnreachable if one of them serves, and else ErrDown.
func (r *Router) Rate(ports []Candidate, to Dest) ([]Reach, error) {
	return rate(ports, to, r.route(to, len(ports) > 1))
}

func rate(ports []Candidate, to Dest, route route) ([]Reach, error) {
	reach, entries := make([]Reach, len(ports)), make([]*adapter.SourceRoute, len(ports))
	var reasons []error
	verdict := ErrDown
	for i, p := range ports {
		if p.State.InfiniBand() != (to.LID != 0) {
			continue
		}
		if p.Err != nil {
			reasons = append(reasons, p.Err)
			continue
		}
		verdict = ErrUnreachable
		source, match, err := p.State.source(to, route)
		if err != nil {
			reasons = append(reasons, err)
			continue
		}
		reach[i], entries[i] = route.rate(source.GID.Addr(), match)
	}
	for i, own := range entries {
		moreSpecific := func(e *adapter.SourceRoute) bool { return e != nil && e.Table == own.Table && e.Bits > own.Bits }
		if own != nil && slices.ContainsFunc(entries, moreSpecific) {
			reach[i] = ReachBackup
		}
	}
	switch {
	case slices.ContainsFunc(reach, func(r Reach) bool { return r != ReachNone }):
		return reach, nil
	case len(reasons) > 0:
		return nil, fmt.Errorf("%w: %w", verdict, errors.Join(reasons...))
	case to.LID != 0:
		return nil, DownBecause(errors.New("the client is on InfiniBand, and this node serves no InfiniBand port"))
	}
	return nil, DownBecause(errors.New("the client is on Ethernet, and this node serves no Ethernet port"))
}

// rate rates one source address. It also returns the address's route if the client is behind a
// router, so that the caller can compare it with those of other ports.
func (r route) rate(source netip.Addr, match adapter.Match) (Reach, *adapter.SourceRoute) {
	onLink := slices.ContainsFunc(r.Subnets, func(p netip.Prefix) bool { return p.Contains(r.Dest) })
	switch {
	case match == adapter.MatchSubnet:
		return ReachSubnet, nil
	case match == adapter.MatchRoute && onLink:
		return ReachBest, nil
	}
	entry := r.entry(source)
	switch {
	case entry == nil && match != adapter.MatchRoute:
		return ReachUnknown, nil
	case onLink: // another interface needs no router
		return ReachBackup, nil
	}
	return ReachBest, entry
}

func (r route) entry(source netip.Addr) *adapter.SourceRoute {
	if r.from == nil || source.Is4() != r.Dest.Is4() {
		return nil
	}
	return r.from(source)
}

// Source returns the GID that an active port sends from to reach a client.
func (r *Router) Source(s State, to Dest) (verbs.GIDEntry, error) {
	if s.InfiniBand() != (to.LID != 0) { // the device was reconfigured after Rate
		return verbs.GIDEntry{}, fmt.Errorf("the port is on %s, and the client is not", s.Port.LinkLayer)
	}
	if to.GID == s.GIDs[0].GID { // loopback needs no route
		return s.GIDs[0], nil
	}
	source, _, err := s.source(to, r.route(to, len(s.GIDs) > 1))
	return source, err
}

func (s State) source(to Dest, route route) (verbs.GIDEntry, adapter.Match, error) {
	if want := to.Partition; want != (Partition{}) && want != s.Partition() {
		return verbs.GIDEntry{}, adapter.MatchNone, fmt.Errorf(
			"the port at %s is not in partition %#04x of subnet %x", s.Address(), want.PKey, want.Subnet)
	}
	if s.InfiniBand() && to.GID.IsZero() {
		if s.Port.GRHRequired {
			return verbs.GIDEntry{}, adapter.MatchNone, fmt.Errorf("the port at LID %d requires a GRH, and the client names no GID", s.Port.LID)
		}
		return s.GIDs[0], adapter.MatchFamily, nil
	}
	source, match := route.Source(s.GIDs, adapter.KindOf(s.Port))
	switch {
	case s.InfiniBand() && match < adapter.MatchSubnet: // in this port's subnet, the client's LID belongs to another host
		return source, adapter.MatchNone, fmt.Errorf("the client %s is not in the InfiniBand subnet of %s", to.GID, s.Address())
	case match == adapter.MatchNone:
		return source, match, fmt.Errorf("the port at %s has no address of the same family as the client %s", s.Address(), route.Dest)
	case match == adapter.MatchSubnet && sharesRouteSubnet(source.GID.Addr(), route.Route):
		match = adapter.MatchRoute // the kernel's route names only one of several ports in a subnet
	case match == adapter.MatchFamily: // of several VLANs, take the one with the most specific route
		bits := -1
		for _, e := range s.GIDs {
			if entry := route.entry(e.GID.Addr()); entry != nil && entry.Bits > bits {
				source, bits = e, entry.Bits
			}
		}
	}
	return source, match, nil
}

// sharesRouteSubnet reports whether a local address is in the same subnet as the route's source address.
func sharesRouteSubnet(addr netip.Addr, route adapter.Route) bool {
	return slices.ContainsFunc(route.Subnets, func(p netip.Prefix) bool {
		return p.Addr() == route.From && p.Contains(addr) && slices.Contains(route.Subnets, netip.PrefixFrom(addr, p.Bits()))
	})
}

// route asks the kernel only if there is a choice to make and IP routes apply.
func (r *Router) route(to Dest, choice bool) route {
	dest := to.GID.Addr()
	if !choice || to.LID != 0 {
		return route{Dest: dest}
	}
	from := func(source netip.Addr) *adapter.SourceRoute {
		return r.bySource.get([2]netip.Addr{source, dest}, func() *adapter.SourceRoute {
			if entry, err := adapter.RouteFrom(source, dest); err == nil {
				return &entry
			}
			return nil // the port is still used if no other has a route
		})
	}
	return route{r.best.get(to.GID, func() adapter.Route { return adapter.RouteTo(to.GID) }), from}
}

// routeCache keeps up to maxRoutes lookups, and forgets them all every routeLife.
type routeCache[K comparable, V any] struct {
	mu struct {
		sync.Mutex
		values  map[K]V
		expires time.Time
	}
}

func (c *routeCache[K, V]) get(key K, lookUp func() V) V {
	c.mu.Lock()
	if now := time.Now(); now.After(c.mu.expires) {
		c.mu.values, c.mu.expires = map[K]V{}, now.Add(routeLife)
	}
	value, ok := c.mu.values[key]
	c.mu.Unlock()
	if ok {
		return value
	}
	value = lookUp()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.values) < maxRoutes {
		c.mu.values[key] = value
	}
	return value
}
