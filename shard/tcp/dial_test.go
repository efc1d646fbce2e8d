package tcp_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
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
