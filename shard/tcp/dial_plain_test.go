package tcp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

// member is one process of a node, with TLS on or off as in a real one. It counts the shard connections that it accepts.
type member struct {
	server         *wire.Server
	paths          *wire.Paths
	client         *tcp.Client
	plain, secured atomic.Int64
	stop           func()
}

func valueOf[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// startMember listens on addrs[self], and expects the other nodes at the other addresses.
func startMember(t *testing.T, pki *wiretest.PKI, self ident.Node, addrs map[ident.Node]string, requireTLS bool) *member {
	var peers []ident.Node
	for id := range addrs {
		if id != self {
			peers = append(peers, id)
		}
	}
	resolve := func(id ident.Node) (string, bool) { return addrs[id], addrs[id] != "" }
	serverTLS, clientTLS := pki.Server(self), pki.Client(self)
	serverTLS.NextProtos = []string{wire.ALPNRPC, wire.ALPNShard, wire.ALPNRelay}
	tlsOf := func(ident.Node) *tls.Config { return clientTLS }

	m := &member{}
	m.server = valueOf(wire.NewServer(wire.ServerConfig{Self: self, TLS: serverTLS, PeerOf: wiretest.PeerOf, HandshakeTimeout: patience}))
	m.paths = valueOf(wire.NewPaths(wire.PathsConfig{Self: self, Peers: func() []ident.Node { return slices.Clone(peers) }, Resolve: resolve,
		TLS: func(ident.Node, string) *tls.Config { return clientTLS }, DialTimeout: patience}))
	rpc := valueOf(wire.NewClient(wire.ClientConfig{Self: self, Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf, Paths: m.paths,
		MaxBackoff: 50 * time.Millisecond, DialTimeout: patience, TLSTimeout: patience}))
	m.client = valueOf(tcp.NewClient(tcp.Config{Resolve: resolve, TLS: tlsOf, PreferPlaintext: !requireTLS, PeerOf: wiretest.PeerOf,
		Caller: rpc, Paths: m.paths, MaxBackoff: 50 * time.Millisecond, DialTimeout: patience, TLSTimeout: patience}))

	pool, tickets := shard.NewPool(8<<20), tcp.NewTickets()
	shards := valueOf(tcp.NewServer(shardtest.NewMem(3), pool, tcp.ServerConfig{Tickets: tickets}))
	m.paths.Serve(m.server)
	m.server.HandleConn(wire.ALPNShard, func(ctx context.Context, c net.Conn, p wire.Peer) {
		m.secured.Add(1)
		shards.ServeConn(ctx, c, p)
	})
	if !requireTLS {
		m.server.Handle(wire.MethodShardTicket, wire.RoleNode, tickets.Handler())
		m.server.HandlePlain(tcp.PlainMagic, func(ctx context.Context, c net.Conn) {
			m.plain.Add(1)
			shards.ServePlain(ctx, c)
		})
	}
	var running sync.WaitGroup
	l := valueOf(net.Listen("tcp", addrs[self]))
	running.Go(func() {
		if err := m.server.Serve(l); err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	m.stop = sync.OnceFunc(func() {
		m.client.Close()
		rpc.Close()
		m.server.Close()
		running.Wait()
		shards.Close()
		pool.Close()
	})
	t.Cleanup(m.stop)
	return m
}

// exchange writes a shard to node 2 and reads it back.
func (m *member) exchange(t *testing.T, blob byte) {
	t.Helper()
	s := spec(blob, 256<<10)
	sent, err := write(within(t, patience), m.client.Endpoint(2), s, 64<<10)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := read(within(t, patience), m.client.Endpoint(2), s); err != nil || !bytes.Equal(got, sent) {
		t.Fatalf("read other bytes, or failed: %v", err)
	}
}

func TestPlaintextIsUsedOnlyWhileBothNodesAllowIt(t *testing.T) {
	for _, clientRequiresTLS := range []bool{false, true} {
		pki := wiretest.New(t)
		addrs := map[ident.Node]string{1: testport.Reserve(t), 2: testport.Reserve(t)}
		from := startMember(t, pki, 1, addrs, clientRequiresTLS)
		for i, serverRequiresTLS := range []bool{true, false, true, false} { // the third meets the tickets of the second
			to := startMember(t, pki, 2, addrs, serverRequiresTLS)
			testwait.Until(t, "the restarted node answers", func() bool {
				_, err := from.client.Endpoint(2).List(within(t, patience), 3, ident.ID{}, 0, 1)
				return err == nil
			})
			from.exchange(t, byte(i+1))
			wantPlain := !clientRequiresTLS && !serverRequiresTLS
			if plain, secured := to.plain.Load(), to.secured.Load(); (plain > 0) != wantPlain || (secured > 0) == wantPlain {
				t.Errorf("TLS required by the client %t, by the server %t: %d plaintext and %d TLS connections",
					clientRequiresTLS, serverRequiresTLS, plain, secured)
			}
			to.stop()
		}
	}
}

func TestARelayCarriesNoPlaintext(t *testing.T) {
	pki := wiretest.New(t)
	addrs := map[ident.Node]string{1: testport.Reserve(t), 2: testport.Reserve(t), 3: testport.Reserve(t)}
	broken := map[ident.Node]string{1: addrs[1], 2: testport.Reserve(t), 3: addrs[3]} // nothing listens there
	from := startMember(t, pki, 1, broken, false)
	to := startMember(t, pki, 2, addrs, false)
	relay := startMember(t, pki, 3, addrs, true)
	ctx, cancel := context.WithCancel(t.Context())
	var probes sync.WaitGroup
	defer probes.Wait()
	defer cancel()
	for _, m := range []*member{from, to, relay} {
		probes.Go(func() { m.paths.Run(ctx) })
	}
	testwait.Until(t, "node 1 finds the relay", func() bool { return from.paths.Path(2).State == wire.PathRelayed })
	from.exchange(t, 1)
	tickets := to.server.Metrics().Calls[wire.MethodShardTicket]
	if plain := to.plain.Load(); plain > 0 || to.secured.Load() == 0 || tickets > 0 {
		t.Errorf("%d plaintext and %d TLS connections, and %d calls for tickets", plain, to.secured.Load(), tickets)
	}
}
