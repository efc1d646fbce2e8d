package client

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/parse"
)

// resolveEvery is how long the addresses of a name are used before it is looked up again.
const resolveEvery = 30 * time.Second

// lookupFunc is net.Resolver.LookupNetIP.
type lookupFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// target identifies a node. The Host header, the signature and the certificate check use the
// endpoint's name, whichever address is dialled.
type target struct {
	base url.URL
	addr netip.Addr // zero: each dial resolves the name
}

func (t target) String() string {
	u := url.URL{Scheme: t.base.Scheme, Host: t.base.Host}
	if t.addr.IsValid() {
		u.Host = strings.TrimSuffix(net.JoinHostPort(t.addr.String(), t.base.Port()), ":")
	}
	return u.String()
}

// dialAddress replaces the endpoint's name in HOST:PORT. A redirect may name another host.
func (t target) dialAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !t.addr.IsValid() || !strings.EqualFold(host, t.base.Hostname()) {
		return address
	}
	return net.JoinHostPort(t.addr.String(), port)
}

// parseEndpoints reads Config.Endpoint. It returns at least one URL, or an error.
func parseEndpoints(list string) ([]*url.URL, error) {
	if strings.ContainsAny(list, ",\n") {
		return parse.List(parseEndpoint)(list)
	}
	u, err := parseEndpoint(list)
	return []*url.URL{u}, err
}

func parseEndpoint(text string) (*url.URL, error) {
	if endpoint, err := parse.Endpoint("9000")(text); err == nil { // otherwise it must be a URL as it stands
		text = endpoint
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("endpoint %q, expected http://HOST:PORT, or several separated by commas", text)
	}
	return u, nil
}

// resolve brings the nodes up to date with DNS. Calls do not overlap.
func (s *nodeSet) resolve() {
	old := s.all()
	var nodes []*node
	for _, endpoint := range s.endpoints {
		for _, t := range s.targetsOf(endpoint, old) {
			same := func(n *node) bool { return n.target == t }
			if slices.ContainsFunc(nodes, same) {
				continue
			}
			if i := slices.IndexFunc(old, same); i >= 0 {
				nodes = append(nodes, old[i])
			} else {
				nodes = append(nodes, s.newNode(t))
			}
		}
	}
	removed := slices.DeleteFunc(slices.Clone(old), func(n *node) bool { return slices.Contains(nodes, n) })
	s.mu.Lock()
	s.mu.nodes = nodes
	for _, n := range removed {
		n.removed = true
	}
	if s.lookup != nil {
		s.mu.resolveAt = time.Now().Add(resolveEvery)
	}
	s.mu.Unlock()
	for _, n := range removed {
		_ = n.close() // a queue pair that stays open makes Client.Close fail
	}
}

// targetsOf returns an endpoint's nodes. If its lookup fails, the known ones remain.
func (s *nodeSet) targetsOf(endpoint *url.URL, known []*node) (targets []target) {
	for _, addr := range s.addressesOf(endpoint.Hostname()) {
		targets = append(targets, target{*endpoint, addr.Unmap()})
	}
	if len(targets) > 0 {
		return targets
	}
	for _, n := range known {
		if n.base == *endpoint {
			targets = append(targets, n.target)
		}
	}
	if len(targets) > 0 {
		return targets
	}
	return []target{{base: *endpoint}}
}

// addressesOf looks a name up. It prefers the family of the RDMA address, because nodes by default
// serve only memory at the HTTP source address.
func (s *nodeSet) addressesOf(host string) []netip.Addr {
	if s.lookup == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, connectTimeout)
	defer cancel()
	addrs, _ := s.lookup(ctx, "ip", host) // if no address is known, each dial reports the failure
	sameFamily := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool {
		return a.Unmap().BitLen() != s.source.Unmap().BitLen()
	})
	if len(sameFamily) > 0 {
		return sameFamily
	}
	return addrs
}
