package tcp_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

func TestAColdBurstDoesNotEvictItsOwnHandshakes(t *testing.T) {
	const burst = 8 * wire.DefaultMaxPending
	for name, plain := range map[string]bool{"TLS": false, "plaintext": true} {
		t.Run(name, func(t *testing.T) {
			n := start(t, &sink{}, options{plain: plain, client: tcp.Config{MaxConns: burst}})
			var calls errgroup.Group
			for range burst {
				calls.Go(func() error {
					_, err := n.ep.Stat(t.Context(), shard.Ref{}, false)
					return err
				})
			}
			err := calls.Wait()
			if evicted := n.wire.Metrics().Ended[wire.ReasonTooManyNew]; err != nil || evicted > 0 {
				t.Errorf("%d handshakes were evicted: %v", evicted, err)
			}
		})
	}
}

// silentPeer never answers a request for tickets.
type silentPeer struct{ wire.Caller }

func (silentPeer) Call(ctx context.Context, _ ident.Node, _ wire.Method, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestADeadPeerFailsAllWaitersAfterOneDialTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The backoff has passed by the time a waiter runs, as it may on a busy machine.
		client, err := tcp.NewClient(tcp.Config{Caller: silentPeer{}, MaxBackoff: time.Nanosecond,
			Resolve: func(ident.Node) (string, bool) { return "", true }})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		began, results := time.Now(), make(chan error)
		for range tcp.DefaultMaxConns {
			go func() {
				_, err := client.Endpoint(2).Stat(t.Context(), shard.Ref{}, false)
				results <- err
			}()
		}
		for range tcp.DefaultMaxConns {
			if err := <-results; !oerr.Is(err, oerr.Unavailable) {
				t.Errorf("got %v, want Unavailable", err)
			}
		}
		if took, dials := time.Since(began), client.Metrics().Dials; took != tcp.DefaultDialTimeout+tcp.DefaultTLSTimeout || dials != 8 {
			t.Errorf("%d dials in %s, want 8 in one timeout", dials, took)
		}
	})
}

// The kernel completes a TCP connection before the server has seen it. Only the server's proof shows that the
// connection no longer counts as pending there, and that the server is the node that issued the ticket.
func TestAPlaintextDialWaitsForTheServersProof(t *testing.T) {
	n := start(t, &sink{}, options{plain: true})
	var config net.ListenConfig
	impostor, err := config.Listen(t.Context(), "tcp", testport.Reserve(t))
	if err != nil {
		t.Fatal(err)
	}
	defer impostor.Close()
	client, err := tcp.NewClient(tcp.Config{Caller: n.rpc, DialTimeout: patience,
		Resolve: func(ident.Node) (string, bool) { return impostor.Addr().String(), true }})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	result := make(chan error, 1)
	go func() {
		_, err := client.Endpoint(2).Stat(t.Context(), shard.Ref{}, false)
		result <- err
	}()

	conn, err := impostor.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const half = 32
	if _, err := conn.Write(make([]byte, half)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(conn); err != nil || len(got) != len(tcp.PlainMagic)+half {
		t.Errorf("a server with a wrong proof received %d bytes (%v), want only the magic and half a ticket", len(got), err)
	}
	if err := <-result; !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("got %v, want Unavailable", err)
	}
}

// firstBatchStale answers the first request for tickets with tickets that the server does not know, as after its restart.
type firstBatchStale struct {
	wire.Caller
	calls atomic.Int32
}

func (c *firstBatchStale) Call(ctx context.Context, node ident.Node, method wire.Method, req []byte) ([]byte, error) {
	tickets, err := c.Caller.Call(ctx, node, method, req)
	if c.calls.Add(1) == 1 {
		clear(tickets)
	}
	return tickets, err
}

func TestAWriteReplacesTicketsThatTheServerForgot(t *testing.T) {
	n := start(t, shardtest.NewMem(3), options{plain: true})
	client, err := tcp.NewClient(tcp.Config{Caller: &firstBatchStale{Caller: n.rpc}, DialTimeout: patience,
		Resolve: func(ident.Node) (string, bool) { return n.addr, true }})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := write(within(t, patience), client.Endpoint(2), spec(1, 64<<10), 64<<10); err != nil {
		t.Fatal(err)
	}
	if refused := n.server.Metrics().BadTickets; refused != 1 {
		t.Errorf("the server refused %d tickets, want 1", refused)
	}
}

// heldHandshakes returns a client whose handshakes each wait for their outcome from the channel.
func heldHandshakes(t *testing.T, n *node) (*tcp.Client, chan<- error) {
	outcomes, conf := make(chan error), n.pki.Client(1)
	conf.VerifyConnection = func(tls.ConnectionState) error { return <-outcomes }
	client, err := tcp.NewClient(tcp.Config{DialTimeout: patience, TLSTimeout: patience,
		TLS: func(ident.Node) *tls.Config { return conf }, Resolve: func(ident.Node) (string, bool) { return n.addr, true }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		close(outcomes)
		client.Close()
	})
	return client, outcomes
}

func TestADialOutlivesItsCaller(t *testing.T) {
	client, outcomes := heldHandshakes(t, start(t, newGatedDrives(), options{}))
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() { result <- readBlock(ctx, client.Endpoint(2), 0, 1, make([]byte, 8)) }()
	testwait.Until(t, "the dial begins", func() bool { return client.Metrics().Dials == 1 })
	cancel()
	if err := <-result; !oerr.Is(err, oerr.Canceled) {
		t.Errorf("got %v, want Canceled", err)
	}
	outcomes <- nil
	testwait.Until(t, "the connection joins the pool", func() bool { return client.Metrics().Conns == 1 })
}

func TestABurstUsesTheOpenConnectionWhileHandshakesTimeOut(t *testing.T) {
	const burst = 4 * wire.MaxShardDials
	drives := newGatedDrives()
	client, outcomes := heldHandshakes(t, start(t, drives, options{}))
	var reads errgroup.Group
	read := func() error { return readBlock(t.Context(), client.Endpoint(2), 1, 1, make([]byte, 8)) }
	reads.Go(read)
	outcomes <- nil
	drives.await(t, 1)
	for range burst {
		reads.Go(read)
	}
	testwait.Until(t, "the dials begin", func() bool { return client.Metrics().Dials == 1+wire.MaxShardDials })
	drives.open <- struct{}{}
	drives.await(t, 2)
	outcomes <- context.DeadlineExceeded
	testwait.Until(t, "the next dial begins", func() bool { return client.Metrics().Dials == 2+wire.MaxShardDials })
	close(drives.open)
	if err := reads.Wait(); err != nil {
		t.Error(err)
	}
}
