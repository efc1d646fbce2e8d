package traffic

import (
	"time"

	"objstore/internal/edge/meter"
	"objstore/internal/ident"
	"objstore/shard"
)

// Dialer is a shard.Dialer whose endpoints also tell Meter of the bytes that shard.Counted counts. So the bytes per peer add up
// to objstore_shard_bytes_total, and belong to the transport that carried them.
type Dialer struct {
	shard.Dialer
	Meter *meter.Meter
}

// Endpoint implements shard.Dialer.
func (d Dialer) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := d.Dialer.Endpoint(node, length)
	if transport == "local" {
		return ep, transport
	}
	return &peerEndpoint{ep, transport, d.Meter.Peer(node)}, transport
}

type peerEndpoint struct {
	shard.Endpoint
	transport string
	peer      *meter.Peer
}

// CountingItself implements shard.Endpoint.
func (e *peerEndpoint) CountingItself(count shard.Count) shard.Endpoint {
	return shard.Counted(e.Endpoint, e.transport, func(transport string, bytes int, took time.Duration) {
		e.peer.Add(transport, bytes)
		count(transport, bytes, took)
	})
}
