package s3rdma

import (
	"context"
	"net"
	"net/netip"

	"objstore/internal/base/retry"
)

func (c *clientRDMA) isNode(a netip.Addr) bool { return (*c.nodes.Load())[a] }

// watchAddresses refreshes the addresses of all nodes until ctx ends.
func (s *Service) watchAddresses(ctx context.Context, c *clientRDMA) {
	for {
		s.lookUpAddresses(ctx, c, true)
		if !retry.Pause(ctx, addressesEvery) {
			return
		}
	}
}

// lookUpAddresses collects the addresses of every node: of this one from its interfaces, of the others from group 0 and,
// with ask, from themselves. What a node said stays known while it does not answer.
func (s *Service) lookUpAddresses(ctx context.Context, c *clientRDMA, ask bool) {
	all := map[netip.Addr]bool{}
	add := func(text string) {
		if a, err := netip.ParseAddr(text); err == nil {
			all[a.Unmap().WithZone("")] = true
		}
	}
	for _, a := range InterfaceAddresses() {
		add(a)
	}
	v := s.deps.View()
	for id, nd := range v.Nodes {
		if nd.Removed {
			continue
		}
		for _, at := range []string{nd.S3, nd.Admin, nd.Internode, nd.Gossip} {
			if h, _, err := net.SplitHostPort(at); err == nil {
				add(h)
			}
		}
		if ask && id != s.deps.Self {
			if addresses, err := s.deps.Addresses(ctx, id); err == nil {
				c.said[id] = addresses
			}
		}
		for _, a := range c.said[id] { // of one that does not answer now, too
			add(a)
		}
	}
	c.nodes.Store(&all)
}

// InterfaceAddresses returns this machine's IP addresses, except loopback.
func InterfaceAddresses() []string {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return nil // the next look finds them
	}
	var out []string
	for _, a := range list {
		if p, ok := a.(*net.IPNet); ok && !p.IP.IsLoopback() {
			out = append(out, p.IP.String())
		}
	}
	return out
}
