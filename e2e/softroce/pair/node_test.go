package pair

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
	"objstore/shard"
	"objstore/shard/rdma"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

const (
	near, far     = ident.Node(1), ident.Node(2) // each on the machine of its number
	farDrive      = ident.Drive(3)
	nodePort      = "7101"
	controlPort   = "7100"
	poolBytes     = 48 << 20 // of the suite's own cells
	serverBytes   = 16 << 20 // of each of the server's two pools
	inflightBytes = 16 << 20
	patience      = 60 * time.Second // for what takes moments on an idle machine
	maxBackoff    = 100 * time.Millisecond
	dialLimit     = 20 * time.Second // and for TLS: a machine without a processor of its own stands still for seconds
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// needMachine skips what runs only in a machine of the pair.
func needMachine(t *testing.T, number string) {
	t.Helper()
	if os.Getenv("SOFTROCE_PAIR") == "" {
		t.Skip("runs inside emulated machines only: make test-softroce")
	}
	if os.Getenv("NODE") != number {
		t.Skipf("runs in machine %s", number)
	}
}

// address is a machine's on the link without RDMA.
func address(n ident.Node, port string) string {
	return net.JoinHostPort(fmt.Sprintf("10.78.0.%d", n), port)
}

// rail is a machine's device, at its address on the link with RDMA.
func rail(n ident.Node) rdma.RailConfig {
	return rdma.RailConfig{Device: os.Getenv("RDMA_DEV"), Port: 1, Address: netip.AddrFrom4([4]byte{10, 77, 0, byte(n)})}
}

// node is one node without metadata: what serves and carries shards.
type node struct {
	id                     ident.Node
	fabric                 *rdma.Fabric
	put, receive, offering *shard.Pool
	shards                 *tcp.Client
}

// start starts a node that serves ep. Everything of it has ended, and all its memory has come back, when the test ends.
func start(t *testing.T, pki *wiretest.PKI, id ident.Node, ep shard.Endpoint, fallback func(ident.Node, shard.Reason)) *node {
	t.Helper()
	n := &node{id: id}
	lib, err := verbs.Load()
	must.Succeed(t, err)
	server, err := wire.NewServer(wire.ServerConfig{Self: id, TLS: pki.Server(id), PeerOf: wiretest.PeerOf})
	must.Succeed(t, err)
	cfg := pki.Client(id)
	tlsOf := func(ident.Node) *tls.Config { return cfg }
	resolve := func(x ident.Node) (string, bool) { return address(x, nodePort), true }
	rpc, err := wire.NewClient(wire.ClientConfig{Self: id, Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf,
		MaxBackoff: maxBackoff, DialTimeout: dialLimit})
	must.Succeed(t, err)
	mem, err := verbs.NewMemory(verbs.MemoryConfig{Size: rdma.Reserved + poolBytes + 2*serverBytes, NUMANode: -1})
	must.Succeed(t, err)
	n.fabric, err = rdma.New(rdma.Config{Start: ident.New(), Library: lib, Rails: []rdma.RailConfig{rail(id)}, Memory: mem,
		Inflight: inflightBytes, Class: rdma.ClassAuto, Caller: rpc, OnEvent: func(e rdma.Event) { t.Logf("node %d: %+v", id, e) }})
	must.Succeed(t, err)
	n.fabric.SetSelf(id)
	at := rdma.Reserved
	part := func(size int) *shard.Pool {
		p := shard.NewPoolIn(mem.Bytes()[at:at+size], int64(size))
		at += size
		return p
	}
	n.put, n.receive, n.offering = part(poolBytes), part(serverBytes), part(serverBytes)
	srv, err := tcp.NewServer(shardtest.Unspliced(ep), n.receive, tcp.ServerConfig{Mover: n.fabric, Offers: n.offering})
	must.Succeed(t, err)
	server.HandleConn(wire.ALPNShard, srv.ServeConn)
	n.fabric.Handle(server.Handle)
	n.shards, err = tcp.NewClient(tcp.Config{Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf, MaxBackoff: maxBackoff,
		DialTimeout: dialLimit, TLSTimeout: dialLimit, Mover: n.fabric, Fallback: fallback})
	must.Succeed(t, err)
	l, err := net.Listen("tcp", address(id, nodePort))
	must.Succeed(t, err)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	t.Cleanup(func() {
		must.Succeed(t, n.shards.Close())
		must.Succeed(t, n.fabric.Close())
		rpc.Close()
		server.Close()
		must.Succeed(t, <-served)
		for _, p := range []*shard.Pool{n.put, n.receive, n.offering} {
			if used := p.InUse(); used != 0 {
				t.Errorf("node %d: %d bytes of a pool of %d are out after Close", id, used, p.Budget())
			}
			p.Close()
		}
		must.Succeed(t, mem.Close())
		if s := lib.Stats(); s != (verbs.Stats{}) {
			t.Errorf("node %d: left behind: %+v", id, s)
		}
	})
	return n
}

// join makes the two nodes known to each other here, and waits for the path.
func (n *node) join(t *testing.T) {
	t.Helper()
	n.fabric.SetPeers([]ident.Node{near, far})
	testwait.Until(t, "the path is ready", func() bool {
		for _, p := range n.fabric.Paths() {
			if p.State == "ready" {
				return true
			}
		}
		return false
	})
}

// inPool is an endpoint whose cells are copied through registered memory: the suite's own buffers are on the heap.
type inPool struct {
	shard.Endpoint
	pool *shard.Pool
}

func (v *inPool) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	if len(dst) == 0 || uint64(len(dst)) != req.Length {
		return v.Endpoint.Read(ctx, req, nil, dst)
	}
	b, err := v.pool.Get(ctx, len(dst))
	if err != nil {
		return nil, oerr.Wrap("pair.read", err)
	}
	defer b.Release()
	crcs, err := v.Endpoint.Read(ctx, req, nil, b.B)
	copy(dst, b.B)
	return crcs, err
}

func (v *inPool) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := v.Endpoint.Create(ctx, spec)
	if err != nil {
		return nil, err
	}
	return &inPoolWriter{w, v.pool}, nil
}

type inPoolWriter struct {
	shard.Writer
	pool *shard.Pool
}

func (w *inPoolWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	if len(data) == 0 {
		return w.Writer.Append(ctx, buf, data, crcs)
	}
	b, err := w.pool.Get(ctx, len(data))
	if err != nil {
		return oerr.Wrap("pair.append", err)
	}
	defer b.Release()
	copy(b.B, data)
	return w.Writer.Append(ctx, b, b.B, crcs)
}

func (w *inPoolWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}
