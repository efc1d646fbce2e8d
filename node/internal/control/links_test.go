package control

import (
	"slices"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/network/transport"
)

func TestAReportHasTheBrokenLinksExceptTheGossipOfAReturningPeer(t *testing.T) {
	now := time.Now()
	link := func(peer ident.Node, port string, state wire.PathState, age time.Duration) transport.Link {
		return transport.Link{Peer: peer, Port: port, Path: wire.Path{State: state, Since: now.Add(-age)}}
	}
	reaches, broken := describeLinks([]transport.Link{
		link(2, transport.PortInternode, wire.PathDirect, time.Hour), link(2, transport.PortGossipUDP, wire.PathUnreachable, 0),
		link(2, transport.PortRDMA, wire.PathUnreachable, time.Hour),
		link(3, transport.PortInternode, wire.PathDirect, time.Second), link(3, transport.PortGossipTCP, wire.PathUnreachable, time.Hour),
		link(4, transport.PortInternode, wire.PathRelayed, 0), link(5, transport.PortInternode, wire.PathUnreachable, 0),
		link(6, transport.PortInternode, wire.PathUnknown, 0),
	}, now)
	want := []condition.Link{{Peer: 2, Port: transport.PortGossipUDP}, {Peer: 4, Port: condition.PortInternode, Relayed: true}, {Peer: 5, Port: condition.PortInternode}}
	if !slices.Equal(reaches, []ident.Node{2, 3, 4}) || !slices.Equal(broken, want) {
		t.Errorf("reaches %v, but not %+v", reaches, broken)
	}
}
