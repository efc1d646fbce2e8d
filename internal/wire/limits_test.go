package wire_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

const largeCluster = 128 // nodes

func newLargeClusterPair(t *testing.T, maxConns int) *pair {
	return newPair(t, wire.ServerConfig{MaxConns: maxConns, Members: func() int { return largeCluster }}, wire.ClientConfig{})
}

func dialTCP(t *testing.T, p *pair) net.Conn {
	t.Helper()
	c, err := wire.DialTCP(t.Context(), nil, p.addr, patience)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// fillWithShards opens shard connections until the server refuses one, and returns how many it serves.
func fillWithShards(t *testing.T, p *pair) (served int64) {
	const magic = "plain"
	p.server.HandlePlain(magic, func(ctx context.Context, c net.Conn) {
		wire.Authenticated(ctx)
		if _, err := c.Write([]byte{1}); err == nil {
			<-ctx.Done()
		}
	})
	for ; ; served++ {
		c := dialTCP(t, p)
		if _, err := io.WriteString(c, magic); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			testwait.Until(t, "the refused connection ends", func() bool { return p.server.Metrics().Conns == served })
			return served
		}
	}
}

//test:race-soak
func TestEveryMemberCanOpenRPCConnectionsToAPortFullOfShards(t *testing.T) {
	p := newLargeClusterPair(t, 1024)
	if served := fillWithShards(t, p); served < 512 {
		t.Errorf("%d shard connections were served, want at least half of the limit", served)
	}
	for i := range 3 * (largeCluster - 1) {
		c, err := wire.DialTLS(t.Context(), nil, p.addr, p.pki.Client(1), wire.ALPNRPC, patience, patience)
		if err != nil {
			t.Fatalf("RPC connection %d: %v", i+1, err)
		}
		t.Cleanup(func() { _ = c.NetConn().Close() })
	}
	if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil {
		t.Error(err)
	}
}

func TestShardDialsOfAllMembersDoNotEvictAnRPCHandshake(t *testing.T) {
	p := newLargeClusterPair(t, 8192)
	rpc := dialTCP(t, p)
	const dials = (largeCluster - 1) * wire.MaxShardDials
	for range dials {
		dialTCP(t, p)
	}
	testwait.Until(t, "all dials are accepted", func() bool { return p.server.Metrics().Accepted == dials+1 })
	cfg := p.pki.Client(1)
	cfg.NextProtos = []string{wire.ALPNRPC}
	err := tls.Client(rpc, cfg).HandshakeContext(within(t, patience))
	if evicted := p.server.Metrics().Ended[wire.ReasonTooManyNew]; err != nil || evicted > 0 {
		t.Errorf("%d handshakes were evicted; RPC handshake: %v", evicted, err)
	}
}

func TestPendingConnectionsOfALargeClusterCannotFillASmallPort(t *testing.T) {
	const maxConns = 512
	p := newLargeClusterPair(t, maxConns)
	for range maxConns {
		dialTCP(t, p)
	}
	testwait.Until(t, "most dials are evicted", func() bool {
		m := p.server.Metrics()
		return m.Accepted == maxConns && m.Conns <= maxConns/4
	})
	if _, err := p.client.Call(within(t, patience), 2, wire.MethodPing, nil); err != nil {
		t.Error(err)
	}
}
