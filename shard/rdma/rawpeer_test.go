package rdma

import (
	"bytes"
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
)

const (
	rawMemory = 8 << 20
	rawOwn    = 2 << 20 // where its own region begins; the page that others probe lies at 0
	rawAck    = 14      // 0.47 s with all retries: what it does is refused at once, or not answered at all
	rawPoison = 0xee
)

// rawPeer is a member of the cluster, with a certificate and a device, that speaks the handshake and keeps no rule: what it
// posts and says is up to the test.
type rawPeer struct {
	id   ident.Node
	to   ident.Node // whom it is connected to
	rpc  *wire.Client
	dev  *verbs.Device
	pd   *verbs.PD
	cq   *verbs.CQ
	mem  *verbs.Memory
	page *verbs.MR // that the other side probes
	own  *verbs.MR // of its own; the other side may read it
	port verbs.Port
	gid  verbs.GIDEntry

	start ident.ID
	gen   uint64
	qps   []*verbs.QP
	used  int // of qps: what was refused has stopped one
	mine  hello
	said  []byte // the hello that was sent last
	reply hello
}

// newRawPeer adds node id to c. It answers no hello: connections come of its own.
func newRawPeer(t *testing.T, c *testCluster, lib *verbs.Library, id, to ident.Node) *rawPeer {
	t.Helper()
	h := &rawPeer{id: id, to: to, start: ident.New(), gen: 1000}
	srv, err := wire.NewServer(wire.ServerConfig{Self: id, TLS: c.pki.Server(id), PeerOf: wiretest.PeerOf})
	check(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	served := make(chan error, 1)
	go func() { served <- srv.Serve(l) }()
	t.Cleanup(func() {
		srv.Close()
		check(t, <-served)
	})
	cfg := c.pki.Client(id)
	h.rpc, err = wire.NewClient(wire.ClientConfig{Self: id, TLS: func(ident.Node) *tls.Config { return cfg }, PeerOf: wiretest.PeerOf, MaxBackoff: 50 * time.Millisecond,
		Resolve: func(x ident.Node) (string, bool) { return c.nodes[x].addr, true }})
	check(t, err)
	t.Cleanup(func() { h.rpc.Close() })
	c.strangers[id] = l.Addr().String()
	devices, err := lib.Devices()
	check(t, err)
	h.dev, err = lib.Open(devices[0].Name)
	check(t, err)
	closing := func(x interface{ Close() error }) { t.Cleanup(func() { check(t, x.Close()) }) }
	closing(h.dev)
	h.port, err = h.dev.Port(1)
	check(t, err)
	gid, err := h.dev.FindGID(1, c.nodes[to].fabric.rails()[0].sources[0].gid, c.nodes[to].fabric.rails()[0].kind)
	check(t, err)
	h.gid = gid
	h.pd, err = h.dev.AllocPD()
	check(t, err)
	closing(h.pd)
	h.cq, err = h.dev.CreateCQ(4*queueDepth, 0)
	check(t, err)
	closing(h.cq)
	h.mem, err = verbs.NewMemory(verbs.MemoryConfig{Size: rawMemory, NUMANode: -1})
	check(t, err)
	closing(h.mem)
	h.page, err = h.pd.Register(h.mem, 0, probeSize, verbs.AccessLocalWrite|verbs.AccessRemoteRead)
	check(t, err)
	closing(h.page)
	h.own, err = h.pd.Register(h.mem, rawOwn, rawMemory-rawOwn, verbs.AccessLocalWrite|verbs.AccessRemoteRead)
	check(t, err)
	closing(h.own)
	copy(h.page.Bytes(), probePage(h.start))
	t.Cleanup(func() { h.hangUp(t) })
	return h
}

// hangUp destroys its queue pairs without a word.
func (h *rawPeer) hangUp(t testing.TB) {
	for _, q := range h.qps {
		check(t, q.Close())
	}
	h.qps, h.used = nil, 0
}

// hello makes new queue pairs and says hello, changed by f where it is not nil. The other side may be saying hello itself.
func (h *rawPeer) hello(t testing.TB, f func(*hello)) error {
	t.Helper()
	h.hangUp(t)
	for range queuePairs {
		q, err := h.pd.CreateQP(verbs.QPConfig{SendCQ: h.cq, RecvCQ: h.cq, SendWR: queueDepth / 2, RecvWR: 1, SendSGE: 1, RecvSGE: 1})
		check(t, err)
		h.qps = append(h.qps, q)
		check(t, q.Init(verbs.InitAttr{Port: 1, Access: verbs.AccessRemoteRead}))
	}
	var err error
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); <-time.After(20 * time.Millisecond) {
		h.gen++
		h.mine = hello{link: h.port.LinkLayer, mtu: h.port.ActiveMTU, initiator: 4, responder: 4, lid: h.port.LID, start: h.start, gen: h.gen, gid: h.gid.GID,
			chunk: chunkSize, probeKey: h.page.RKey(), probeAddr: h.page.Addr(0)}
		for i, q := range h.qps {
			h.mine.qps[i] = qpHello{q.Num(), uint32(h.gen+uint64(i)) & psnMask}
		}
		if f != nil {
			f(&h.mine)
		}
		h.said = h.mine.append(nil)
		var raw []byte
		if raw, err = h.call(t, wire.MethodRDMAHello, h.said); err == nil {
			h.reply, err = parseHello(raw)
			return err
		}
		if !oerr.Is(err, oerr.InProgress) && !oerr.Is(err, oerr.Canceled) {
			return err
		}
	}
	return err
}

func (h *rawPeer) call(t testing.TB, m wire.Method, req []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return h.rpc.Call(ctx, h.to, m, req)
}

// join brings its queue pairs into service towards those of the reply.
func (h *rawPeer) join(t testing.TB) {
	t.Helper()
	for i, q := range h.qps {
		path := verbs.Path{Port: 1, GIDIndex: h.gid.Index, DGID: h.reply.gid, Global: h.port.LinkLayer == verbs.LinkEthernet, DLID: h.reply.lid, HopLimit: hopLimit}
		check(t, q.RTR(verbs.RTRAttr{Path: path, MTU: min(h.port.ActiveMTU, h.reply.mtu), DestQPN: h.reply.qps[i].num, RecvPSN: h.reply.qps[i].psn,
			MaxDestRdAtomic: 4, MinRNRTimer: minRNRTimer}))
		check(t, q.RTS(verbs.RTSAttr{SendPSN: h.mine.qps[i].psn, Timeout: rawAck, RetryCount: 6, RNRRetry: 1, MaxRdAtomic: 4}))
	}
}

func (h *rawPeer) ready(t testing.TB) error {
	_, err := h.call(t, wire.MethodRDMAReady, ready{0, h.gen}.append(nil))
	return err
}

// connect makes a connection as a correct node does.
func (h *rawPeer) connect(t testing.TB) {
	t.Helper()
	check(t, h.hello(t, nil))
	h.join(t)
	check(t, h.ready(t))
}

// do posts one work request on a queue pair that works, and returns how it ended. Its memory is poisoned before.
func (h *rawPeer) do(t testing.TB, op verbs.Opcode, n int, remote verbs.Remote) verbs.Status {
	t.Helper()
	if h.used == len(h.qps) {
		h.connect(t)
	}
	q := h.qps[h.used]
	copy(h.own.Bytes(), bytes.Repeat([]byte{rawPoison}, n))
	wr := verbs.SendWR{ID: h.gen, Op: op, Remote: remote, Local: []verbs.SGE{{Addr: h.own.Addr(0), Length: uint32(n), Key: h.own.LKey()}}}
	if _, err := q.Post(wr); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var cs [1]verbs.Completion
	if _, err := h.cq.Wait(ctx, cs[:]); err != nil {
		t.Fatal(err)
	}
	if cs[0].Status != verbs.StatusSuccess {
		h.used++
	}
	return cs[0].Status
}
