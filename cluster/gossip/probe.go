package gossip

import (
	"context"
	"net"

	"github.com/hashicorp/memberlist"

	"objstore/internal/ident"
)

// Gossip hides a blocked port: it probes indirectly, and falls back from UDP to TCP. These probes test
// one port of one member, so that status can name the fault before a second one makes it matter.

// PingUDP sends one ping to the member at addr, and waits a short time for its answer.
func (g *Gossip) PingUDP(ctx context.Context, node ident.Node, addr string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return err
	}
	_, err = g.list.Ping(memberName(node), to)
	return err
}

// PingTCP opens a stream to addr and closes it after the label, which a member accepts without a log line.
func (g *Gossip) PingTCP(ctx context.Context, _ ident.Node, addr string) error {
	d := net.Dialer{Timeout: tcpTimeout}
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	return memberlist.AddLabelHeaderToStream(c, "objstore/"+g.cfg.Cluster.String())
}
