package tcp_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

// An abandoned offer costs the RDMA connections on both of its rails, so a write that is only
// cancelled must have its offers answered or withdrawn.
func wantNothingAbandoned(t *testing.T, mover *shardtest.Memory) {
	t.Helper()
	testwait.Until(t, "the offers have ended", func() bool { return mover.Open() == 0 })
	if _, offers, abandoned := mover.Moved(); abandoned != 0 {
		t.Errorf("%d of %d offers were abandoned, expected none", abandoned, offers)
	}
}

// appendAll writes zeros block by block. As in a PUT, the calls do not have Create's context.
func appendAll(t *testing.T, w shard.Writer, s shard.Spec) error {
	t.Helper()
	buf, err := shard.NewPool(1<<20).Get(t.Context(), shard.BlockSize)
	if err != nil {
		t.Fatal(err)
	}
	defer buf.Release()
	clear(buf.B)
	defer w.Abort(nil)
	for block := range s.Length / shard.BlockSize {
		if err := w.Append(t.Context(), buf, buf.B, shard.AppendCRCs(nil, s.Blob, s.Index, block, buf.B)); err != nil {
			return err
		}
	}
	_, err = w.Commit(t.Context())
	return err
}

func TestAWriteThatIsCancelledWhileItOffersAbandonsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		offer      int64 // during which the context ends
		concurrent bool
	}{
		"before its first offer is sent": {1, false},
		"while its first offer is sent":  {1, true},
		"while a later offer is sent":    {2, true},
	} {
		t.Run(name, func(t *testing.T) {
			mover := shardtest.NewMemory()
			n := start(t, shardtest.NewMem(3), options{mover: mover})
			n.client.WaitForWord(patience)
			rng := rand.New(rand.NewPCG(1, 1))
			for range 20 {
				ctx, cancel := context.WithCancel(t.Context())
				var offers atomic.Int64
				mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
					switch {
					case pull:
						<-ctx.Done()
					case offers.Add(1) != c.offer:
					case c.concurrent:
						go cancel()
					default:
						cancel()
					}
					return nil
				})
				s, _, _ := randomSpec(rng, 8*shard.BlockSize)
				w, err := n.ep.Create(ctx, s)
				if err != nil {
					t.Fatal(err)
				}
				if err := appendAll(t, w, s); err == nil || (!c.concurrent && !oerr.Is(err, oerr.Canceled)) {
					t.Fatalf("the write ended with %v", err)
				}
			}
			wantNothingAbandoned(t, mover)
		})
	}
}

func TestAnAbortBehindTheCommitCancelsThePulls(t *testing.T) {
	for name, plain := range map[string]bool{"TLS": false, "plaintext": true} {
		t.Run(name, func(t *testing.T) {
			mover := shardtest.NewMemory()
			n := start(t, shardtest.NewMem(3), options{mover: mover, plain: plain})
			n.client.WaitForWord(patience)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended := make(chan error, 1)
			mover.SetFault(func(pulling context.Context, pull bool, _ uint64, _ []byte) error {
				if !pull {
					return nil
				}
				cancel()
				<-pulling.Done() // the rail is silent
				ended <- pulling.Err()
				return shard.Unmoved("test", shard.ReasonStalled, "injected")
			})
			s, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), 1<<20) // one offer, sent with the commit
			if err := putShard(ctx, n.ep, s, data, crcs); !oerr.Is(err, oerr.Canceled) {
				t.Fatalf("the write ended with %v", err)
			}
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("the pull ended with %v, expected that the abort cancels it", err)
			}
			wantNothingAbandoned(t, mover)
		})
	}
}

func TestWatchingForAnAbortLeavesTheConnectionUsable(t *testing.T) {
	for name, plain := range map[string]bool{"TLS": false, "plaintext": true} {
		t.Run(name, func(t *testing.T) {
			mover := shardtest.NewMemory()
			n := start(t, shardtest.NewMem(3), options{mover: mover, plain: plain})
			n.server.WatchForAbortsAtOnce()
			mover.SetFault(func(_ context.Context, pull bool, number uint64, _ []byte) error {
				if pull && number%3 == 0 { // its cells then follow the commit
					return shard.Unmoved("test", shard.ReasonTransport, "injected")
				}
				return nil
			})
			rng := rand.New(rand.NewPCG(1, 1))
			for range 30 {
				s, data, crcs := randomSpec(rng, 4*shard.BlockSize)
				if err := putShard(within(t, patience), n.ep, s, data, crcs); err != nil {
					t.Fatal(err)
				}
			}
			if m := n.server.Metrics(); m.Broken != 0 {
				t.Errorf("connections broke: %+v", m)
			}
		})
	}
}

func TestTheReportsOfAReaderThatHungUpAreStillRead(t *testing.T) {
	mover := shardtest.NewMemory()
	n := start(t, shardtest.NewMem(3), options{mover: mover, client: tcp.Config{LeaveTimeout: time.Millisecond}})
	s, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), 5<<20) // offered part by part
	if err := putShard(within(t, patience), n.ep, s, data, crcs); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var offers atomic.Int32
	noticed := make(chan struct{})
	mover.SetFault(func(serving context.Context, pull bool, _ uint64, _ []byte) error {
		if pull || offers.Add(1) == 1 {
			return nil
		}
		cancel()
		<-serving.Done() // the server has noticed that the client is gone
		close(noticed)
		runtime.Gosched() // lets whatever that triggers come first
		return shard.Unmoved("test", shard.ReasonEnded, "injected")
	})
	if _, err := n.ep.Read(ctx, shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, make([]byte, s.Length)); !oerr.Is(err, oerr.Canceled) {
		t.Fatalf("the read ended with %v", err)
	}
	<-noticed
	wantNothingAbandoned(t, mover)
}
