package clientport

import (
	"errors"
	"fmt"
	"math/rand/v2"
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
	maxRoutes = 4096
)

// Router chooses the port and the source GID for a client. The zero Router is ready.
type Router struct {
	mu struct {
		sync.Mutex
		routes  map[verbs.GID]adapter.Route
		expires time.Time // of all routes
	}
}

// Candidate is a port that Pick may choose.
type Candidate struct {
	State State
	Err   error // why the port is out of service; nil if it serves
}

// Pick returns the index of the best port in service for a client. Equally good ports are chosen at random: taking turns
// would pin each of two alternating clients to one port. The error wraps those of the ports on the client's link layer.
func (r *Router) Pick(ports []Candidate, to Dest) (int, error) {
	return pick(ports, to, r.route(to, len(ports) > 1))
}

func pick(ports []Candidate, to Dest, route adapter.Route) (int, error) {
	var (
		best    = adapter.MatchFamily
		equal   []int
		reasons []error
	)
	for i, p := range ports {
		if p.State.InfiniBand() != (to.LID != 0) {
			continue
		}
		if p.Err != nil {
			reasons = append(reasons, p.Err)
			continue
		}
		_, match, err := p.State.source(to, route)
		switch {
		case err != nil:
			reasons = append(reasons, err)
		case match > best:
			best, equal = match, append(equal[:0], i)
		case match == best:
			equal = append(equal, i)
		}
	}
	switch {
	case len(equal) > 0:
		return equal[rand.IntN(len(equal))], nil
	case len(reasons) > 0:
		return 0, errors.Join(reasons...)
	case to.LID != 0:
		return 0, errors.New("the client is on InfiniBand, and this node serves no InfiniBand port")
	}
	return 0, errors.New("the client is on Ethernet, and this node serves no Ethernet port")
}

// Source returns the GID that an active port sends from to reach a client.
func (r *Router) Source(s State, to Dest) (verbs.GIDEntry, error) {
	if s.InfiniBand() != (to.LID != 0) { // the device was reconfigured after Pick
		return verbs.GIDEntry{}, fmt.Errorf("the port is on %s, and the client is not", s.Port.LinkLayer)
	}
	if to.GID == s.GIDs[0].GID { // loopback needs no route
		return s.GIDs[0], nil
	}
	source, _, err := s.source(to, r.route(to, len(s.GIDs) > 1))
	return source, err
}

func (s State) source(to Dest, route adapter.Route) (verbs.GIDEntry, adapter.Match, error) {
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
	case match == adapter.MatchSubnet && sharesRouteSubnet(source.GID.Addr(), route):
		match = adapter.MatchRoute // the kernel's route names only one of several ports in a subnet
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
func (r *Router) route(to Dest, choice bool) adapter.Route {
	if !choice || to.LID != 0 {
		return adapter.Route{Dest: to.GID.Addr()}
	}
	r.mu.Lock()
	if now := time.Now(); now.After(r.mu.expires) {
		r.mu.routes, r.mu.expires = map[verbs.GID]adapter.Route{}, now.Add(routeLife)
	}
	route, ok := r.mu.routes[to.GID]
	r.mu.Unlock()
	if ok {
		return route
	}
	route = adapter.RouteTo(to.GID)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.mu.routes) < maxRoutes {
		r.mu.routes[to.GID] = route
	}
	return route
}
