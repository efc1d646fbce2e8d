package pace

import (
	"crypto/tls"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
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
	gateway  = ident.Node(1) // measures, on machine 1
	storage  = ident.Node(2) // has the shards, on machine 2
	inflight = 16 << 20      // the default of OBJ_RDMA_INFLIGHT_BYTES
	putBytes = 96 << 20      // 4 shards of 16 MiB, wherever they lie
	oneWay   = 16 << 20
	reach    = 5 * time.Minute // for the other machine to be there
)

// addr is where a node listens: its machine's address on the control link.
func addr(n ident.Node) string {
	return map[ident.Node]string{gateway: "10.78.0.1:9002", storage: "10.78.0.2:9002"}[n]
}

// node is one side.
type node struct {
	self                   ident.Node
	wire                   *wire.Server
	rpc                    *wire.Client
	fabric                 *rdma.Fabric
	put, receive, offering *shard.Pool
	shards                 *tcp.Client
	control                *control
	fellBack               atomic.Int64 // shards that RDMA did not carry
	iterations             int          // of the next ib_read_bw
	lost                   int          // runs
}

// start starts this machine's node, which serves ep.
func start(t *testing.T, self ident.Node, ep shard.Endpoint) *node {
	t.Helper()
	n := &node{self: self, control: newControl()}
	pki := wiretest.Shared(t, os.Getenv(folderEnv), self == gateway)
	var err error
	n.wire, err = wire.NewServer(wire.ServerConfig{Self: self, TLS: pki.Server(self), PeerOf: wiretest.PeerOf})
	must.Succeed(t, err)
	mine := pki.Client(self)
	tlsOf := func(ident.Node) *tls.Config { return mine }
	resolve := func(x ident.Node) (string, bool) { return addr(x), true }
	n.rpc, err = wire.NewClient(wire.ClientConfig{Self: self, Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf})
	must.Succeed(t, err)
	lib, err := verbs.Load()
	must.Succeed(t, err)
	mem, err := verbs.NewMemory(verbs.MemoryConfig{Size: rdma.Reserved + putBytes + 2*oneWay, NUMANode: -1, HugeTLB: true})
	must.Succeed(t, err)
	n.fabric, err = rdma.New(rdma.Config{Start: ident.New(), Library: lib, Memory: mem, Inflight: inflight, Class: rdma.ClassAuto, Caller: n.rpc,
		OnEvent: func(e rdma.Event) { t.Logf("node %d: %+v", self, e) }})
	must.Succeed(t, err)
	n.fabric.SetSelf(self)
	at := rdma.Reserved
	part := func(size int) *shard.Pool {
		p := shard.NewPoolIn(mem.Bytes()[at:at+size], int64(size))
		at += size
		return p
	}
	n.put, n.receive, n.offering = part(putBytes), part(oneWay), part(oneWay)
	server, err := tcp.NewServer(shardtest.Unspliced(ep), n.receive, tcp.ServerConfig{Mover: n.fabric, Offers: n.offering})
	must.Succeed(t, err)
	n.wire.HandleConn(wire.ALPNShard, server.ServeConn)
	n.wire.Handle(controlMethod, wire.RoleNode, n.control.handle)
	n.fabric.Handle(n.wire.Handle)
	n.shards, err = tcp.NewClient(tcp.Config{Resolve: resolve, TLS: tlsOf, PeerOf: wiretest.PeerOf, Mover: n.fabric,
		Fallback: func(ident.Node, shard.Reason) { n.fellBack.Add(1) }})
	must.Succeed(t, err)
	l, err := net.Listen("tcp", addr(self))
	must.Succeed(t, err)
	served := make(chan error, 1)
	go func() { served <- n.wire.Serve(l) }()
	t.Cleanup(func() {
		n.control.perftest.stop()
		must.Succeed(t, n.shards.Close())
		must.Succeed(t, n.fabric.Close())
		n.rpc.Close()
		n.wire.Close()
		must.Succeed(t, <-served)
		must.Succeed(t, mem.Close())
	})
	n.fabric.SetPeers([]ident.Node{gateway, storage})
	return n
}

// waitReady waits until the other node can be reached and the path to it carries shards.
func (n *node) waitReady(t *testing.T) {
	t.Helper()
	other := gateway + storage - n.self
	ready := func() bool {
		for _, p := range n.fabric.Paths() {
			if p.Node == other && p.State == "ready" {
				return true
			}
		}
		return false
	}
	if !testwait.Poll(t.Context(), reach, testwait.Slow, ready) {
		t.Fatalf("not connected within %s: %+v", reach, n.fabric.Paths())
	}
}
