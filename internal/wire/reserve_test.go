package wire_test

import (
	"context"
	"io"
	"net"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

func TestShardConnectionsLeaveRoomForRPC(t *testing.T) {
	const maxConns, wantServed, magic = 16, 14, "plain"
	for name, dial := range map[string]func(*pair) (net.Conn, error){
		"TLS": func(p *pair) (net.Conn, error) {
			return wire.DialTLS(t.Context(), nil, p.addr, p.pki.Client(1), wire.ALPNShard, patience, patience)
		},
		"plaintext": func(p *pair) (net.Conn, error) {
			c, err := wire.DialTCP(t.Context(), nil, p.addr, patience)
			if err == nil {
				_, err = io.WriteString(c, magic)
			}
			return c, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, wire.ServerConfig{MaxConns: maxConns, MaxPending: 2}, wire.ClientConfig{})
			hold := func(ctx context.Context, c net.Conn) {
				if _, err := c.Write([]byte{1}); err == nil {
					<-ctx.Done()
				}
			}
			p.server.HandlePlain(magic, hold)
			p.server.HandleConn(wire.ALPNShard, func(ctx context.Context, c net.Conn, _ wire.Peer) { hold(ctx, c) })
			served := 0
			for range maxConns {
				c, err := dial(p)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = c.Close() })
				if _, err := c.Read(make([]byte, 1)); err == nil {
					served++
				}
			}
			testwait.Until(t, "refused connections end", func() bool { return p.server.Metrics().Conns == int64(served) })
			if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil || served != wantServed {
				t.Errorf("RPC beside %d shard connections, want %d: %v", served, wantServed, err)
			}
		})
	}
}
