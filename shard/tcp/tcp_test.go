package tcp_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/test/testport"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is what a loaded machine may take for anything that has to happen. The product's own limits on connections are
// as long here, unless a test is about them.
const patience = time.Minute

// node is node 2 with its shards on the internode port, and node 1's client.
type node struct {
	pki     *wiretest.PKI
	wire    *wire.Server
	rpc     *wire.Client
	server  *tcp.Server
	client  *tcp.Client
	tickets *tcp.Tickets
	pool    *shard.Pool
	offers  *shard.Pool
	addr    string
	ep      shard.Endpoint // what node 1 sees
}

type options struct {
	spliced shard.Local // served in place of the endpoint
	plain   bool
	small   bool // the client tries small reads
	pool    int64
	client  tcp.Config
	mover   *shardtest.Memory
	server  tcp.ServerConfig
}

func start(t testing.TB, ep shard.Endpoint, o options) *node {
	t.Helper()
	if o.pool == 0 {
		o.pool = 64 << 20
	}
	n := &node{pki: wiretest.New(t), tickets: tcp.NewTickets(), pool: shard.NewPool(o.pool), offers: shard.NewPool(o.pool)}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var err error
	n.wire, err = wire.NewServer(wire.ServerConfig{Self: 2, TLS: n.pki.Server(2), PeerOf: wiretest.PeerOf, HandshakeTimeout: patience})
	check(err)
	o.server.Tickets = n.tickets
	if o.server.FrameLimit == 0 {
		o.server.FrameLimit = patience
	}
	if o.mover != nil {
		o.server.Mover, o.server.Offers, o.client.Mover = cmp.Or[shard.Mover](o.server.Mover, o.mover), n.offers, o.mover
	}
	drives := shardtest.Unspliced(ep)
	if o.spliced != nil {
		drives = o.spliced
	}
	n.server, err = tcp.NewServer(drives, n.pool, o.server)
	check(err)
	n.wire.Handle(wire.MethodShardTicket, wire.RoleNode, n.tickets.Handler())
	n.wire.Handle(wire.MethodShardRead, wire.RoleNode, n.server.ServeSmallRead)
	n.wire.HandleConn(wire.ALPNShard, n.server.ServeConn)
	n.wire.HandlePlain(tcp.PlainMagic, n.server.ServePlain)
	l, err := net.Listen("tcp", testport.Reserve(t))
	check(err)
	n.addr = l.Addr().String()
	served := make(chan error, 1)
	go func() { served <- n.wire.Serve(l) }()

	cfg := n.pki.Client(1)
	tlsOf := func(ident.Node) *tls.Config { return cfg }
	resolve := func(x ident.Node) (string, bool) { return n.addr, x == 2 }
	n.rpc, err = wire.NewClient(wire.ClientConfig{Self: 1, Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf, MaxBackoff: 50 * time.Millisecond,
		DialTimeout: patience, TLSTimeout: patience})
	check(err)
	o.client.DialTimeout, o.client.TLSTimeout = patience, patience
	o.client.Resolve, o.client.PeerOf, o.client.Caller = resolve, wiretest.PeerOf, n.rpc
	o.client.MaxBackoff = 50 * time.Millisecond
	if o.small {
		o.client.SmallReads = n.rpc
	}
	if !o.plain {
		o.client.TLS = tlsOf
	}
	n.client, err = tcp.NewClient(o.client)
	check(err)
	n.ep = n.client.Endpoint(2)
	if o.mover != nil {
		n.ep = n.client.Moved(2)
	}
	t.Cleanup(func() {
		n.client.Close()
		n.rpc.Close()
		n.wire.Close()
		n.server.Close()
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
		if used := n.pool.InUse(); used != 0 {
			t.Errorf("%d bytes of the server's pool are out after Close", used)
		}
		if used := n.offers.InUse(); used != 0 {
			t.Errorf("%d bytes of the server's offers are out after Close", used)
		}
		n.pool.Close()
		n.offers.Close()
		if o.mover != nil {
			for _, v := range o.mover.Violations() {
				t.Error(v)
			}
			if open := o.mover.Open(); open != 0 {
				t.Errorf("%d offers are open after Close", open)
			}
		}
	})
	return n
}

func TestTLSPassesTheSuite(t *testing.T) { suite(t, options{}) }

//test:race-soak
func TestPlaintextPassesTheSuite(t *testing.T) { suite(t, options{plain: true}) }

func suite(t *testing.T, o options) {
	shardtest.Run(t, func(t *testing.T) shardtest.Subject {
		m := shardtest.NewMem(3)
		n := start(t, m, o)
		s := shardtest.MemSubject(m, 3)
		s.Endpoint, s.Pools = n.ep, []*shard.Pool{n.pool}
		return s
	})
}

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// restart replaces the server by a new one on the same address: connections are cut, tickets are void.
func (n *node) restart(t *testing.T, ep shard.Endpoint) {
	t.Helper()
	n.wire.Close()
	ws, err := wire.NewServer(wire.ServerConfig{Self: 2, TLS: n.pki.Server(2), PeerOf: wiretest.PeerOf, HandshakeTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	tickets := tcp.NewTickets()
	s, err := tcp.NewServer(shardtest.Unspliced(ep), n.pool, tcp.ServerConfig{Tickets: tickets})
	if err != nil {
		t.Fatal(err)
	}
	ws.Handle(wire.MethodShardTicket, wire.RoleNode, tickets.Handler())
	ws.HandleConn(wire.ALPNShard, s.ServeConn)
	ws.HandlePlain(tcp.PlainMagic, s.ServePlain)
	l, err := net.Listen("tcp", n.addr)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- ws.Serve(l) }()
	t.Cleanup(func() {
		ws.Close()
		<-served
	})
}
