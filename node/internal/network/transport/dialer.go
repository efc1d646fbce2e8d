package transport

import (
	"sync"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// dialer finds the endpoint for a node's shards: this node's drives directly, others over TCP or, where that is on and the
// shard is large enough, with their cells moved by RDMA. Whether RDMA can carry a shard now is that endpoint's to find out,
// which counts the reason when it cannot.
type dialer struct {
	self  ident.Node
	local shard.Endpoint
	tcp   func(ident.Node) shard.Endpoint

	rdma    func(ident.Node) shard.Endpoint // nil: off
	rdmaMin uint64                          // bytes of a whole shard
	mu      struct {
		sync.RWMutex
		peers map[ident.Node]shard.Endpoint
	}
}

func newDialer(self ident.Node, local shard.Endpoint, tcp func(ident.Node) shard.Endpoint) *dialer {
	d := &dialer{self: self, local: local, tcp: tcp}
	d.mu.peers = map[ident.Node]shard.Endpoint{}
	return d
}

// Endpoint implements shard.Dialer.
func (d *dialer) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	if node == d.self {
		return d.local, "local"
	}
	if d.rdma != nil && length >= d.rdmaMin {
		return d.rdma(node), "rdma"
	}
	d.mu.RLock()
	ep := d.mu.peers[node]
	d.mu.RUnlock()
	if ep != nil {
		return ep, "tcp"
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if ep = d.mu.peers[node]; ep == nil {
		ep = d.tcp(node)
		d.mu.peers[node] = ep
	}
	return ep, "tcp"
}

// via is Endpoint with the transport said: "" leaves it to the rule for real shards of this length.
func (d *dialer) via(node ident.Node, length uint64, transport string) (shard.Endpoint, string, error) {
	switch transport {
	case "":
		ep, name := d.Endpoint(node, length)
		return ep, name, nil
	case "tcp":
		return d.tcp(node), transport, nil
	case "rdma":
		if d.rdma == nil {
			return nil, "", oerr.Errorf("node.speed", oerr.InvalidArgument, "cannot measure RDMA: node %d runs with OBJ_RDMA_INTERNODE=off", d.self)
		}
		return d.rdma(node), transport, nil
	}
	return nil, "", oerr.Errorf("node.speed", oerr.InvalidArgument, "transport: invalid value %q; use tcp or rdma", transport)
}
