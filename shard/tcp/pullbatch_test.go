package tcp_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"objstore/shard"
	"objstore/shard/shardtest"
)

// A shard of four offers is appended at once, so all of them arrive together with the commit.
func TestOffersThatArriveTogetherAreStoredUpToTheFirstFailure(t *testing.T) {
	const size = 3<<20 + 8192
	spec, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), size)
	injected := shard.Unmoved("test", shard.ReasonTransport, "injected")
	for name, c := range map[string]struct {
		pool             int64
		failed, damaged  uint64 // the number of a pull
		refuseFrom, upTo int64  // the calls of Offer that fail
		pulled           int
		appends          int64 // 0: depends on timing
	}{
		"no failure":          {pulled: size, appends: 1},
		"little memory":       {pool: 2 << 20, pulled: size, appends: 4},
		"a failed pull":       {failed: 3, pulled: 2 << 20, appends: 3},
		"damaged bytes":       {damaged: 2, pulled: 1 << 20, appends: 4},
		"an offer is retried": {refuseFrom: 3, upTo: 3, pulled: size},
		"offers stop":         {refuseFrom: 2, upTo: 9, pulled: 1 << 20, appends: 4},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := within(t, patience)
			mover := shardtest.NewMemory()
			drive := shardtest.NewMem(3)
			carried := newTally()
			var offers, appends atomic.Int64
			drive.SetFault(func(_ context.Context, call shardtest.Call) error {
				if call.Op == shardtest.OpAppend {
					appends.Add(1)
				}
				return nil
			})
			mover.SetFault(func(_ context.Context, pull bool, number uint64, arrived []byte) error {
				switch {
				case !pull:
					if n := offers.Add(1); n >= c.refuseFrom && n <= c.upTo {
						return injected
					}
				case number == c.failed:
					return injected
				case number == c.damaged:
					arrived[0] ^= 1
				}
				return nil
			})
			n, pool := start(t, drive, options{mover: mover, plain: true, pool: c.pool}), shard.NewPool(4<<20)
			defer pool.Close()
			buf, err := pool.Get(ctx, size)
			if err != nil {
				t.Fatal(err)
			}
			defer buf.Release()
			copy(buf.B, data)
			w, err := shard.Counted(n.ep, "rdma", carried.count).Create(ctx, spec)
			if err != nil {
				t.Fatal(err)
			}
			appendErr := w.Append(ctx, buf, buf.B, crcs)
			_, commitErr := w.Commit(ctx)
			got := make([]byte, size)
			readErr := drive.ReadChecked(ctx, shard.ReadRequest{Ref: spec.Ref, Length: size}, nil, got)
			if err := errors.Join(appendErr, commitErr, readErr); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("%v, or wrong bytes", err)
			}
			if by, _ := carried.take(); by["rdma"] != c.pulled || by["tcp"] != size-c.pulled {
				t.Errorf("carried %v, expected %d bytes by RDMA and the rest by TCP", by, c.pulled)
			}
			if c.appends != 0 && appends.Load() != c.appends {
				t.Errorf("%d appends, expected %d", appends.Load(), c.appends)
			}
			wantNothingAbandoned(t, mover)
		})
	}
}
