package addressbook

import (
	"context"
	"encoding/json"
	"maps"
	"net"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const maxMessageBytes = 256 << 10

// location says where one process of a node listens.
type location struct {
	StartID   ident.ID `json:"start_id"`
	Internode string   `json:"internode"`
	Gossip    string   `json:"gossip"`
}

func locationOf(n *cluster.Node) location {
	return location{StartID: n.StartID, Internode: n.Internode, Gossip: n.Gossip}
}

// message is the request and the reply of wire.MethodAddresses. The sender's number comes from its certificate.
// Unknown fields are ignored.
type message struct {
	Self location `json:"self"`
	// Others holds the internode addresses that the sender uses for other nodes. Only a reply has it.
	Others map[ident.Node]string `json:"others,omitempty"`
}

func decodeMessage(data []byte) (message, error) {
	const op = "addressbook.decode"
	var m message
	if len(data) > maxMessageBytes {
		return message{}, oerr.Errorf(op, oerr.InvalidArgument, "message of %d bytes, at most %d are allowed", len(data), maxMessageBytes)
	}
	if err := json.Unmarshal(data, &m); err != nil {
		return message{}, oerr.E(op, oerr.InvalidArgument, err)
	}
	if m.Self.StartID.IsZero() || len(m.Others) > cluster.MaxNodes {
		return message{}, oerr.Errorf(op, oerr.InvalidArgument, "start ID %s and %d addresses, expected a random ID and at most %d", m.Self.StartID, len(m.Others), cluster.MaxNodes)
	}
	addrs := slices.AppendSeq([]string{m.Self.Internode, m.Self.Gossip}, maps.Values(m.Others))
	for _, addr := range addrs {
		if host, port, err := net.SplitHostPort(addr); err != nil || host == "" || port == "" || len(addr) > cluster.MaxAddrLen {
			return message{}, oerr.Errorf(op, oerr.InvalidArgument, "address %.80q, expected HOST:PORT", addr)
		}
	}
	return m, nil
}

// Handle serves wire.MethodAddresses. Register it for wire.RoleNode.
func (b *Book) Handle(_ context.Context, from wire.Peer, req []byte) ([]byte, error) {
	m, err := decodeMessage(req)
	if err != nil {
		return nil, err
	}
	b.record(from.Node, m.Self)
	reply := message{Self: locationOf(&b.cfg.Self), Others: map[ident.Node]string{}}
	for _, id := range b.peers(b.cfg.View()) {
		if addr, ok := b.Resolve(id); ok && id != from.Node {
			reply.Others[id] = addr
		}
	}
	return json.Marshal(reply)
}
