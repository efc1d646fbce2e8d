package tcp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

//test:race-soak
func TestSmallReadsPassTheSuite(t *testing.T) { suite(t, options{small: true}) }

// gatedDrives answers every read with its offset's block number. Reads of drives other than 0 wait for open.
type gatedDrives struct {
	sink
	open    chan struct{}
	arrived atomic.Int64 // reads of those drives
}

func newGatedDrives() *gatedDrives { return &gatedDrives{open: make(chan struct{})} }

func (g *gatedDrives) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	if req.Drive != 0 {
		g.arrived.Add(1)
		select {
		case <-g.open:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	copy(dst, fmt.Sprint(req.Offset/shard.BlockSize))
	return make([]uint32, shard.Blocks(req.Length)), nil
}

func (g *gatedDrives) await(t *testing.T, reads int64) {
	t.Helper()
	testwait.Until(t, "the reads reach the drives", func() bool { return g.arrived.Load() >= reads })
}

func readBlock(ctx context.Context, ep shard.Endpoint, drive, block int, dst []byte) error {
	req := shard.ReadRequest{Ref: shard.Ref{Drive: ident.Drive(drive)}, Offset: uint64(block) * shard.BlockSize, Length: uint64(len(dst))}
	_, err := ep.Read(ctx, req, nil, dst)
	if err == nil && !bytes.HasPrefix(dst, fmt.Append(nil, block)) {
		err = fmt.Errorf("read %q for block %d", dst[:8], block)
	}
	return err
}

func TestOnlyReadsAbove128KiBTakeAConnection(t *testing.T) {
	n := start(t, newGatedDrives(), options{small: true})
	var total uint64
	for dials, size := range []uint64{128 << 10, 128<<10 + 1} {
		err := readBlock(t.Context(), n.ep, 0, 1, make([]byte, size))
		total += size
		if m := n.client.Metrics(); err != nil || m.Dials != uint64(dials) || m.BytesRead != total {
			t.Errorf("%d bytes: %v, %+v", size, err, m)
		}
	}
	testwait.Until(t, "the server counts the bytes", func() bool { return n.server.Metrics().BytesRead == total })
	if _, err := n.rpc.Call(within(t, patience), 2, wire.MethodShardTicket, []byte{1}); err != nil || n.rpc.Metrics().Dials != 2 {
		t.Errorf("a call must have another connection than small reads: %v, %+v", err, n.rpc.Metrics())
	}
}

func TestABurstOfSmallReadsWaitsOnOneConnection(t *testing.T) {
	const burst = 4 * wire.DefaultMaxConcurrent
	drives := newGatedDrives()
	n := start(t, drives, options{small: true})
	var reads errgroup.Group
	for i := range burst {
		reads.Go(func() error { return readBlock(t.Context(), n.ep, 1+i%16, i, make([]byte, 16<<10)) })
	}
	testwait.Until(t, "all reads have begun", func() bool { return n.client.Metrics().Reads == burst })
	drives.await(t, tcp.SmallPerPeer)
	for block := range 2 {
		if err := readBlock(t.Context(), n.ep, 0, block, make([]byte, 8)); err != nil {
			t.Errorf("a healthy drive beside 16 hung ones: %v", err)
		}
	}
	close(drives.open)
	if err, conns := reads.Wait(), n.wire.Metrics().Accepted; err != nil || conns != 1 {
		t.Errorf("%d connections: %v", conns, err)
	}
}

func TestCancelledReadsOfAHungDriveLeaveTheConnectionToOthers(t *testing.T) {
	drives := newGatedDrives()
	n := start(t, drives, options{small: true})
	const each = wire.DefaultMaxConcurrent
	dst := make([]byte, each*8)
	for round := range uint64(3) {
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error, each)
		for i := range each {
			go func() { results <- readBlock(ctx, n.ep, 1, i, dst[i*8:][:8]) }()
		}
		testwait.Until(t, "all reads have begun", func() bool { return n.client.Metrics().Reads == round*(each+1)+each })
		drives.await(t, tcp.SmallPerDrive)
		if err := readBlock(t.Context(), n.ep, 0, 1, make([]byte, 8)); err != nil {
			t.Errorf("the healthy drive: %v", err)
		}
		cancel()
		for range each {
			if err := <-results; !oerr.Is(err, oerr.Canceled) {
				t.Fatalf("got %v, want Canceled", err)
			}
		}
	}
	if got := drives.arrived.Load(); got != tcp.SmallPerDrive {
		t.Errorf("the hung drive has %d reads, want %d", got, tcp.SmallPerDrive)
	}
	close(drives.open)
	testwait.Until(t, "the late answers free their slots", func() bool { return n.client.OpenSmallReads(2) == 0 })
	if !bytes.Equal(dst, make([]byte, len(dst))) {
		t.Error("a late answer was written to its caller's memory")
	}
	if err := readBlock(t.Context(), n.ep, 1, 1, dst); err != nil || n.wire.Metrics().Accepted != 1 {
		t.Errorf("%d connections: %v", n.wire.Metrics().Accepted, err)
	}
}

func TestAServerBoundsTheSmallReadsOfOneDriveOverAllPeers(t *testing.T) {
	drives := newGatedDrives()
	n := start(t, drives, options{small: true})
	serve := func(ctx context.Context, drive ident.Drive) error {
		_, err := n.server.ServeSmallRead(ctx, wire.Peer{}, tcp.EncodeRead(shard.ReadRequest{Ref: shard.Ref{Drive: drive}, Length: 8}))
		return err
	}
	var reads errgroup.Group
	for range tcp.ServedPerDrive {
		reads.Go(func() error { return serve(t.Context(), 1) })
	}
	drives.await(t, tcp.ServedPerDrive)
	cannotWait, cancel := context.WithCancel(t.Context())
	cancel()
	if err := serve(cannotWait, 1); err == nil || drives.arrived.Load() != tcp.ServedPerDrive {
		t.Errorf("the hung drive has %d reads, want %d: %v", drives.arrived.Load(), tcp.ServedPerDrive, err)
	}
	if err := serve(cannotWait, 0); err != nil {
		t.Errorf("the healthy drive: %v", err)
	}
	close(drives.open)
	if err := reads.Wait(); err != nil {
		t.Error(err)
	}
}

func TestASmallReadIsRepeatedOnceIfItsConnectionBreaks(t *testing.T) {
	drives := newGatedDrives()
	n := start(t, drives, options{})
	p := newProxy(t, func() string { return n.addr })
	rpc, err := wire.NewClient(wire.ClientConfig{Self: 1, DialTimeout: patience, TLSTimeout: patience,
		Resolve: func(ident.Node) (string, bool) { return p.l.Addr().String(), true },
		TLS:     func(ident.Node) *tls.Config { return n.pki.Client(1) }})
	if err != nil {
		t.Fatal(err)
	}
	defer rpc.Close()
	client, result := through(t, n, p, tcp.Config{SmallReads: rpc}), make(chan error, 1)
	go func() { result <- readBlock(t.Context(), client.Endpoint(2), 1, 1, make([]byte, 8)) }()
	for try := range int64(2) {
		drives.await(t, try+1)
		p.cut()
	}
	if err := <-result; !oerr.Is(err, oerr.Unavailable) || client.OpenSmallReads(2) != 0 {
		t.Errorf("got %v with %d open reads, want Unavailable and none", err, client.OpenSmallReads(2))
	}
}

func TestAShortReplyToASmallReadIsAnError(t *testing.T) {
	n := start(t, &sink{}, options{small: true})
	n.wire.Handle(wire.MethodShardRead, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) { return make([]byte, 8), nil })
	if err := readBlock(t.Context(), n.ep, 0, 1, make([]byte, 8)); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("got %v, want Unavailable", err)
	}
}

func FuzzServeSmallRead(f *testing.F) {
	for _, length := range []uint64{0, 1, 128 << 10, 128<<10 + 1, 1 << 63} {
		f.Add(tcp.EncodeRead(shard.ReadRequest{Length: length}))
	}
	drives := newGatedDrives()
	close(drives.open)
	server, err := tcp.NewServer(shardtest.Unspliced(drives), shard.NewPool(2<<20), tcp.ServerConfig{})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, req []byte) {
		reply, err := server.ServeSmallRead(t.Context(), wire.Peer{}, req)
		if len(reply) > 128<<10+8 || (err != nil && !oerr.Is(err, oerr.InvalidArgument)) {
			t.Errorf("a reply of %d bytes: %v", len(reply), err)
		}
	})
}
