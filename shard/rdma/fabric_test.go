package rdma

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testMemory = 96 << 20

// patience is what a loaded machine may take for anything that has to happen. The limits of what is below the fabric are as
// long here.
const patience = time.Minute

// testNode is one node: wire server and client, transfer memory cut into pools, Fabric, shard server and client.
type testNode struct {
	id                     ident.Node
	wire                   *wire.Server
	rpc                    *wire.Client
	mem                    *verbs.Memory
	fabric                 *Fabric
	put, receive, offering *shard.Pool
	server                 *tcp.Server
	shards                 *tcp.Client
	addr                   string
	cluster                *testCluster
}

type testCluster struct {
	pki       *wiretest.PKI
	nodes     map[ident.Node]*testNode
	strangers map[ident.Node]string // addresses of members that are no testNode; filled before anybody is told of them
}

type testOptions struct {
	lib      func(id ident.Node) opener
	rails    []RailConfig
	inflight int64
	require  bool
	fallback func(ident.Node, shard.Reason)
	events   func(ident.Node, Event)
	prefer   netip.Addr
	depth    int
	leave    time.Duration             // tcp.Config.LeaveTimeout
	config   func(ident.Node, *Config) // last changes; may be nil
}

func newTestCluster(t testing.TB) *testCluster {
	return &testCluster{wiretest.New(t), map[ident.Node]*testNode{}, map[ident.Node]string{}}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start starts a node that serves ep. Nodes know each other once connect was called.
func (c *testCluster) start(t testing.TB, id ident.Node, ep shard.Endpoint, o testOptions) *testNode {
	t.Helper()
	n := &testNode{id: id, cluster: c}
	var err error
	n.wire, err = wire.NewServer(wire.ServerConfig{Self: id, TLS: c.pki.Server(id), PeerOf: wiretest.PeerOf, HandshakeTimeout: patience})
	check(t, err)
	cfg := c.pki.Client(id)
	tlsOf := func(ident.Node) *tls.Config { return cfg }
	resolve := func(x ident.Node) (string, bool) {
		if p := c.nodes[x]; p != nil {
			return p.addr, true
		}
		addr, ok := c.strangers[x]
		return addr, ok
	}
	n.rpc, err = wire.NewClient(wire.ClientConfig{Self: id, Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf, MaxBackoff: 50 * time.Millisecond,
		DialTimeout: patience, TLSTimeout: patience})
	check(t, err)
	n.mem, err = verbs.NewMemory(verbs.MemoryConfig{Size: testMemory, NUMANode: -1})
	check(t, err)
	if o.inflight == 0 {
		o.inflight = 16 << 20
	}
	fc := Config{Start: ident.New(), Rails: o.rails, Memory: n.mem, Inflight: o.inflight, Class: ClassAuto, Caller: n.rpc, Prefer: o.prefer, depth: o.depth,
		Require: o.require, RetryPause: 50 * time.Millisecond}
	if o.events != nil {
		fc.OnEvent = func(e Event) { o.events(id, e) }
	}
	if o.config != nil {
		o.config(id, &fc)
	}
	n.fabric, err = newFabric(fc, o.lib(id))
	check(t, err)
	n.fabric.SetSelf(id)
	at := Reserved
	part := func(size int) *shard.Pool {
		p := shard.NewPoolIn(n.mem.Bytes()[at:at+size], int64(size))
		at += size
		return p
	}
	n.put, n.receive, n.offering = part(48<<20), part(16<<20), part(16<<20)
	n.server, err = tcp.NewServer(shardtest.Unspliced(ep), n.receive, tcp.ServerConfig{Mover: n.fabric, Offers: n.offering, FrameLimit: patience})
	check(t, err)
	n.wire.HandleConn(wire.ALPNShard, n.server.ServeConn)
	n.fabric.Handle(n.wire.Handle)
	n.shards, err = tcp.NewClient(tcp.Config{Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf, MaxBackoff: 50 * time.Millisecond,
		DialTimeout: patience, TLSTimeout: patience, Mover: n.fabric, Require: o.require, Fallback: o.fallback,
		LeaveTimeout: o.leave})
	check(t, err)
	l, err := net.Listen("tcp", testport.Reserve(t))
	check(t, err)
	n.addr = l.Addr().String()
	served := make(chan error, 1)
	go func() { served <- n.wire.Serve(l) }()
	c.nodes[id] = n
	t.Cleanup(func() {
		check(t, n.shards.Close())
		check(t, n.fabric.Close())
		n.rpc.Close()
		n.wire.Close()
		check(t, <-served)
		for name, p := range map[string]*shard.Pool{"put": n.put, "receive": n.receive, "offers": n.offering} {
			if used := p.InUse(); used != 0 {
				t.Errorf("node %d: %d bytes of the %s pool are out after Close", id, used, name)
			}
			p.Close()
		}
		check(t, n.mem.Close())
	})
	return n
}

// connect tells all nodes of each other and waits until every path is ready.
func (c *testCluster) connect(t testing.TB) {
	t.Helper()
	var ids []ident.Node
	for id := range c.nodes {
		ids = append(ids, id)
	}
	for _, n := range c.nodes {
		n.fabric.SetPeers(ids)
	}
	for _, n := range c.nodes {
		for _, id := range ids {
			if id != n.id {
				n.waitReady(t, id)
			}
		}
	}
}

// slabs returns the regions of the first rail, whose device is open.
func (n *testNode) slabs() []region {
	o, _ := n.fabric.rails()[0].dev.Current()
	return o.slabs
}

func (n *testNode) waitReady(t testing.TB, peer ident.Node) {
	t.Helper()
	testwait.Until(t, "the path is ready", func() bool {
		for _, p := range n.fabric.paths(peer) {
			if ready, _, _ := p.usable(); ready {
				return true
			}
		}
		return false
	})
}

func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// pair of nodes over the double: node 1 is the client of node 2, which has drive 3.
func doublePairOf(t testing.TB, d *double, o testOptions) (*testCluster, *testNode, *testNode, *shardtest.Mem) {
	lib := doubleOptions(d).lib
	if o.lib == nil {
		o.lib = lib
	}
	c := newTestCluster(t)
	m := shardtest.NewMem(3)
	a, b := c.start(t, 1, shardtest.NewMem(1), o), c.start(t, 2, m, o)
	c.connect(t)
	return c, a, b, m
}

// doubleOptions gives nodes 1 and 2 a device each.
func doubleOptions(d *double) testOptions {
	for i, name := range []string{"d1", "d2"} {
		if d.devices[name] == nil {
			addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})
			d.add(name, addr.String(), verbs.GIDFromAddr(addr))
		}
	}
	return testOptions{lib: func(id ident.Node) opener { return d.only(fmt.Sprintf("d%d", id)) }}
}

func TestShardsOverTheDoublePassTheSuite(t *testing.T) {
	shardtest.Run(t, func(t *testing.T) shardtest.Subject {
		_, a, b, m := doublePairOf(t, newDouble(), testOptions{leave: time.Second})
		s := shardtest.MemSubject(m, 3)
		s.Endpoint, s.Pools = a.shards.Moved(2), []*shard.Pool{a.put, b.receive, b.offering}
		return registered(s, a)
	})
}

// registered makes the suite's memory the transfer memory: what it reads into and appends from is copied, as its own
// buffers are on the heap.
func registered(s shardtest.Subject, n *testNode) shardtest.Subject {
	s.Endpoint = &viaPool{s.Endpoint, n.put}
	return s
}

type viaPool struct {
	shard.Endpoint
	pool *shard.Pool
}

func (v *viaPool) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	if len(dst) == 0 || uint64(len(dst)) != req.Length {
		return v.Endpoint.Read(ctx, req, nil, dst)
	}
	b, err := v.pool.Get(ctx, len(dst))
	if err != nil {
		return nil, oerr.Wrap("test.read", err)
	}
	defer b.Release()
	crcs, err := v.Endpoint.Read(ctx, req, nil, b.B)
	copy(dst, b.B)
	return crcs, err
}

func (v *viaPool) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := v.Endpoint.Create(ctx, spec)
	if err != nil {
		return nil, err
	}
	return &viaWriter{w, v.pool}, nil
}

type viaWriter struct {
	shard.Writer
	pool *shard.Pool
}

func (w *viaWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	if len(data) == 0 {
		return w.Writer.Append(ctx, buf, data, crcs)
	}
	b, err := w.pool.Get(ctx, len(data))
	if err != nil {
		return oerr.Wrap("test.append", err)
	}
	defer b.Release()
	copy(b.B, data)
	return w.Writer.Append(ctx, b, b.B, crcs)
}

func (w *viaWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

// testShard is a shard of node 2's drive with reproducible bytes.
func testShard(seed byte, length int) (shard.Spec, []byte, []uint32) {
	s := shard.Spec{Ref: shard.Ref{Drive: 3, Incarnation: 1, Epoch: 1, Index: 1}, K: 2, M: 2, CellSize: 64 << 10, Length: uint64(length), BodyLen: uint64(length), Attempt: 1}
	s.Blob = ident.New()
	data := make([]byte, length)
	rand.NewChaCha8([32]byte{seed}).Read(data)
	return s, data, shard.AppendCRCs(nil, s.Blob, s.Index, 0, data)
}
