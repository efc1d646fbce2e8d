package mover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"time"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
	shardrc "objstore/shard/rc"
	"objstore/shard/shardtest"
)

const (
	partBytes      = 8 << 20
	multipartBytes = 10 * partBytes
	wantInFlight   = 16 << 20 // two parts, which a GET would reach whatever the port's rate
)

// The engine, the mover, direct placement, libmlx5 and the emulated 400 Gb/s port are those of a node.
// The drives and the calls between nodes are in memory.
func TestAMultipartGetKeeps16MiBInFlight(t *testing.T) {
	testcluster.Soak(t) // beside other tests, the emulated port can miss the deadlines of a transfer
	c := newFastCluster(t)
	check(t, double.SetFaults(double.Need(t), "delay any 1 -1"))
	defer func() { check(t, double.SetFaults(double.Need(t))) }()
	connections, rcToken := c.connect(t)
	for name, path := range map[string]struct {
		deps  Deps
		token rdma.Token
	}{
		"through the gateway":   {Deps{}, c.token},
		"with direct placement": {Deps{Direct: direct.NewGateway(c, c.fabric.InFlightBytes, newestLevel)}, c.token},
		"over RC":               {Deps{Connections: connections}, rcToken},
	} {
		t.Run(name, func(t *testing.T) {
			check(t, c.get(t, path.deps, path.token))
			if !bytes.Equal(c.client.Bytes()[:multipartBytes], c.body) {
				t.Error("wrong bytes")
			}
		})
	}
}

// inFlightGate counts the bytes that drives were asked for and the client has not acknowledged. It
// holds each read until more than wantInFlight are in flight, or the whole object has been requested.
// A GET therefore ends only if it keeps that much in flight, however fast the machine is.
type inFlightGate struct {
	delivered func() int64

	mu              sync.Mutex
	requested, peak int64
	open            chan struct{}
}

func (g *inFlightGate) read(ctx context.Context, call shardtest.Call) error {
	g.mu.Lock()
	g.requested += int64(call.Length)
	open, inFlight := g.open, g.requested-g.delivered()
	g.peak = max(g.peak, inFlight)
	if inFlight > wantInFlight || g.requested == multipartBytes {
		close(open)
		g.open = make(chan struct{})
	}
	g.mu.Unlock()
	select {
	case <-open:
		return shardtest.Delay(time.Millisecond)(ctx, call)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// fastCluster holds one multipart object at 8+4. Its nodes share one port, and a quarter of the
// staging memory that they would have together.
type fastCluster struct {
	refusing // drops one-way messages
	fabric   *dc.Fabric
	conns    *shardrc.Fabric
	drives   *shardtest.Cluster
	engine   *object.Engine
	handlers map[wire.Method]wire.Handler
	body     []byte
	client   *verbs.Memory
	token    rdma.Token
}

func (c *fastCluster) Call(ctx context.Context, _ ident.Node, m wire.Method, req []byte) ([]byte, error) {
	return c.handlers[m](ctx, wire.Peer{Node: 1, Role: wire.RoleNode}, req)
}

// allDrives reads from every drive of a cluster whose drives have their nodes' numbers.
type allDrives struct {
	shard.Endpoint
	cluster *shardtest.Cluster
}

func (a allDrives) Read(ctx context.Context, r shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	return a.cluster.Node(ident.Node(r.Drive)).Read(ctx, r, nil, dst)
}

func (a allDrives) ReadChecked(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) error {
	return shard.ReadThenCheck(ctx, a, req, buf, dst)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mapMemory(t *testing.T, size int) *verbs.Memory {
	mem, err := verbs.NewMemory(verbs.MemoryConfig{Size: size, NUMANode: -1})
	check(t, err)
	t.Cleanup(func() { check(t, mem.Close()) })
	return mem
}

func newFastCluster(t *testing.T) *fastCluster {
	r, profile := need(t), erasure.Profile{K: 8, M: 4}
	c := &fastCluster{drives: shardtest.NewCluster(profile.N()), client: mapMemory(t, multipartBytes),
		handlers: map[wire.Method]wire.Handler{}}
	mr, err := r.pd.Register(c.client, 0, multipartBytes, verbs.AccessLocalWrite|verbs.AccessRemoteWrite|verbs.AccessRemoteRead)
	check(t, err)
	t.Cleanup(func() { check(t, mr.Close()) })
	c.token, err = rdma.ParseToken(r.token)
	check(t, err)
	c.token.Addr = mr.Addr(0)
	c.token.Size = multipartBytes
	c.token.RKey = uint32(mr.RKey())

	buffers := mapMemory(t, 320<<20) // the engine's default on two cores
	c.fabric, err = dc.Open(context.Background(), dc.Config{Ports: []dc.Port{{Device: "mlx5_0"}}, Buffers: buffers, StagingBytes: 192 << 20},
		func(dc.Event) {})
	check(t, err)
	t.Cleanup(func() { check(t, c.fabric.Close()) })
	c.conns, err = shardrc.Open(context.Background(), shardrc.Config{Ports: []dc.Port{{Device: "mlx5_0"}}, Buffers: buffers}, c.fabric.Staging(),
		func(dc.Event) {})
	check(t, err)
	t.Cleanup(func() { check(t, c.conns.Close()) })
	server, err := direct.NewServer(direct.ServerConfig{Start: ident.New(), Fabric: c.fabric, Shards: allDrives{cluster: c.drives},
		Orders: 96, Judge: func(dc.Peer, netip.Addr) error { return nil }})
	check(t, err)
	server.Handle(func(m wire.Method, _ wire.Role, h wire.Handler) { c.handlers[m] = h })

	const long = time.Minute // no shard is given up or hedged
	source := objecttest.NewSource(profile, profile.N())
	c.engine, err = object.New(
		object.Config{Node: 1, StartID: ident.New(), GraceMin: long, GraceCold: long, GraceMax: long, Laggard: long,
			WriteIdle: 2 * long, LateMax: long, HedgeMin: long, HedgeCold: long, HedgeMax: long, ReadTimeout: 2 * long},
		object.Deps{Router: objecttest.NewRouter(source), Cluster: source, Dialer: c.drives,
			Pool: shard.NewPoolIn(buffers.Bytes(), int64(buffers.Len())), Buckets: struct{ object.Buckets }{},
			Alive:      func(ident.Node) bool { return true },
			CountShard: func(string, string, int, time.Duration) {}, OnEvent: func(blob.Event) {}})
	check(t, err)
	t.Cleanup(c.engine.Close)
	c.upload(t)
	return c
}

func (c *fastCluster) upload(t *testing.T) {
	c.body = make([]byte, multipartBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(c.body)
	id, err := c.engine.CreateUpload(t.Context(), &object.CreateUploadRequest{Bucket: objecttest.Bucket, Key: "key"})
	check(t, err)
	sealed := object.Sealed{ETag: "etag"}
	complete := &object.CompleteRequest{Bucket: objecttest.Bucket, Key: "key", UploadID: id,
		Seal: func(*metadata.Upload, []metadata.Part) (object.Sealed, error) { return sealed, nil }}
	for i := range multipartBytes / partBytes {
		body := object.Body{Reader: bytes.NewReader(c.body[i*partBytes:][:partBytes]), Length: partBytes,
			Seal: func() (object.Sealed, error) { return sealed, nil }}
		part, err := c.engine.PutPart(t.Context(), &object.PutPartRequest{Bucket: objecttest.Bucket, Key: "key", UploadID: id, Number: i + 1, Body: body})
		check(t, err)
		complete.Parts = append(complete.Parts, metadata.CompletePart{Number: part.Number, ETag: part.ETag})
	}
	_, err = c.engine.Complete(t.Context(), complete)
	check(t, err)
}

// connect makes an RC connection that is ready for one GET, and returns its token.
func (c *fastCluster) connect(t *testing.T) (*rc.Connections, rdma.Token) {
	r, token := need(t), c.token
	qp, err := r.pd.CreateQP(verbs.QPConfig{SendCQ: r.cq, RecvCQ: r.cq, SendWR: 1, RecvWR: 1, SendSGE: 1})
	check(t, err)
	connections := rc.New(context.Background(), 1, c.conns, rc.DefaultLimit)
	t.Cleanup(func() { check(t, errors.Join(connections.Close(), qp.Close())) })
	var server shardrc.Side
	token.Kind = rdma.RC
	token.Node, token.Conn, server, err = connections.Connect(t.Context(), rc.Owner{Source: netip.MustParseAddr(clientAddress)},
		shardrc.Side{GID: r.gid.GID, QPN: qp.Num(), MTU: verbs.MTUOf(4096), RdAtomic: 1})
	check(t, err)
	check(t, qp.Init(verbs.InitAttr{Port: 1, Access: verbs.AccessRemoteWrite}))
	check(t, qp.RTR(verbs.RTRAttr{Path: verbs.Path{Port: 1, GIDIndex: r.gid.Index, DGID: server.GID, Global: true, HopLimit: 1},
		MTU: server.MTU, DestQPN: server.QPN, RecvPSN: server.PSN, MaxDestRdAtomic: 1}))
	_, err = qp.PostRecv(verbs.RecvWR{})
	check(t, err)
	return connections, token
}

// get reads the object through an inFlightGate. It fails if a byte is read twice or takes another path.
func (c *fastCluster) get(t *testing.T, deps Deps, token rdma.Token) error {
	clear(c.client.Bytes())
	written := func() int64 { return c.fabric.Stats().WrittenBytes + c.conns.Stats().WrittenBytes }
	unstaged := func() int64 { return c.fabric.Stats().UnstagedBytes + c.conns.Stats().UnstagedBytes }
	writtenBefore, unstagedBefore := written(), unstaged()
	gate := &inFlightGate{open: make(chan struct{}), delivered: func() int64 { return written() - writtenBefore }}
	c.drives.SetFault(gate.read)
	ctx, cancel := context.WithTimeout(t.Context(), dc.KillAfter)
	defer cancel()
	obj, err := c.engine.OpenParts(ctx, objecttest.Bucket, "key", true, metadata.PartSelection{})
	if err != nil {
		return err
	}
	deps.Fabric, deps.Node = c.fabric, func(netip.Addr) bool { return false }
	s := New(Rule{}, deps)
	m, err := s.Accept(ctx, &rdma.Transfer{Direction: rdma.Get, Token: token, Remote: clientAddress + ":1", Began: time.Now()})
	if err != nil {
		return err
	}
	err = errors.Join(obj.WriteRange(ctx, read.Client{Writer: m, DMA: m.DMA(), Placer: m.Placer()}, 0, multipartBytes), m.Close())
	sent := unstaged() - unstagedBefore
	if stats, on := s.DirectStats(); on {
		sent = stats.PlacedBytes
	}
	gate.mu.Lock()
	defer gate.mu.Unlock()
	t.Logf("up to %d MiB were in flight", gate.peak>>20)
	if err == nil && (sent != multipartBytes || gate.requested != multipartBytes) {
		return fmt.Errorf("%d bytes were read and %d took the path, expected %d", gate.requested, sent, multipartBytes)
	}
	return err
}
