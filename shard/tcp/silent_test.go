package tcp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/wire/wiretest"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

// silentMover holds the pulls from one node until heal is closed.
type silentMover struct {
	shard.Mover
	node    ident.Node
	heal    <-chan struct{}
	waiting atomic.Int64 // bytes
}

func (m *silentMover) Pull(ctx context.Context, node ident.Node, descriptor, dst []byte) error {
	if node == m.node {
		m.waiting.Add(int64(len(dst)))
		<-m.heal
	}
	return m.Mover.Pull(ctx, node, descriptor, dst)
}

// clientAs returns the server's shards as another node sees them.
func (n *node) clientAs(t *testing.T, id ident.Node, mover shard.Mover, counts *tally) shard.Endpoint {
	t.Helper()
	cfg := n.pki.Client(id)
	c, err := tcp.NewClient(tcp.Config{Resolve: func(ident.Node) (string, bool) { return n.addr, true }, PeerOf: wiretest.PeerOf,
		TLS: func(ident.Node) *tls.Config { return cfg }, DialTimeout: patience, TLSTimeout: patience, Mover: mover, Fallback: counts.reason})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.Moved(2)
}

// Node 3 starts more transfers than the server has buffers for, and none of them makes progress.
// The shards of node 4 must still travel by RDMA.
func TestASilentNodeLeavesBuffersToTheOthers(t *testing.T) {
	const poolBytes, shardBytes, flood = 8 << 20, 1 << 20, 12
	for _, op := range []string{"write", "read"} {
		t.Run(op, func(t *testing.T) {
			heal := make(chan struct{})
			memory := shardtest.NewMemory()
			counts := newTally()
			silent := &silentMover{Mover: memory, node: map[string]ident.Node{"write": 3, "read": 2}[op], heal: heal}
			n := start(t, shardtest.NewMem(3), options{mover: memory, pool: poolBytes, server: tcp.ServerConfig{Mover: silent}})
			unreachable, healthy := n.clientAs(t, 3, silent, newTally()), n.clientAs(t, 4, memory, counts)
			ctx, rng := within(t, patience), rand.New(rand.NewPCG(1, 1))
			stored, data, crcs := randomSpec(rng, shardBytes)
			if err := putShard(ctx, healthy, stored, data, crcs); err != nil {
				t.Fatal(err)
			}
			transfer := func(ep shard.Endpoint) func() {
				s, fresh, crcs := randomSpec(rng, shardBytes)
				return func() {
					var err error
					if op == "write" {
						err = putShard(ctx, ep, s, fresh, crcs)
					} else {
						_, err = ep.Read(ctx, shard.ReadRequest{Ref: stored.Ref, Length: shardBytes}, nil, fresh)
						if !bytes.Equal(fresh, data) {
							t.Error("read wrong bytes")
						}
					}
					if err != nil {
						t.Error(err)
					}
				}
			}
			var load sync.WaitGroup
			defer load.Wait()
			defer close(heal)
			for range flood {
				load.Go(transfer(unreachable))
			}
			testwait.Until(t, "all transfers have reached the server, and hold what they may", func() bool {
				return n.server.Metrics().Conns > flood && silent.waiting.Load() >= poolBytes/4*3
			})
			transfer(healthy)()
			if _, reasons := counts.take(); len(reasons) > 0 {
				t.Errorf("the healthy node fell back to TCP: %v", reasons)
			}
			if held := silent.waiting.Load(); held != poolBytes/4*3 {
				t.Errorf("the silent node holds %d of %d bytes, want three quarters", held, poolBytes)
			}
		})
	}
}

func TestOnlyAShardThatIsStillWantedCountsAsAFallback(t *testing.T) {
	for _, c := range []struct {
		name        string
		write, pull bool // pull: the pull fails, not the offer
	}{
		{"a read's pull", false, true},
		{"a read's offer", false, false},
		{"a write's pull", true, true},
		{"a write's offer", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			mover, counts := shardtest.NewMemory(), newTally()
			n := start(t, shardtest.NewMem(3), options{mover: mover, client: tcp.Config{Fallback: counts.reason}})
			rng := rand.New(rand.NewPCG(1, 1))
			stored, data, crcs := randomSpec(rng, 1<<20)
			if err := putShard(within(t, patience), n.ep, stored, data, crcs); err != nil {
				t.Fatal(err)
			}
			for want, cancelled := range []bool{true, false} {
				ctx, cancel := context.WithCancel(within(t, patience))
				mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
					if pull != c.pull {
						return nil
					}
					if cancelled {
						cancel()
					}
					return shard.Unmoved("test", shard.ReasonPermit, "injected")
				})
				var err error
				s, data, crcs := randomSpec(rng, 1<<20)
				if c.write {
					err = putShard(ctx, n.ep, s, data, crcs)
				} else {
					_, err = n.ep.Read(ctx, shard.ReadRequest{Ref: stored.Ref, Length: stored.Length}, nil, data)
				}
				cancel()
				if !cancelled && err != nil {
					t.Fatal(err)
				}
				testwait.Until(t, "the offers have ended", func() bool { return mover.Open() == 0 })
				if _, reasons := counts.take(); reasons[shard.ReasonPermit] != want || len(reasons) != want {
					t.Errorf("cancelled %t: counted %v, want %d", cancelled, reasons, want)
				}
			}
		})
	}
}
