package tcp_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"objstore/shard"
	"objstore/shard/shardtest"
)

// bufDrives counts the bytes that it may read straight into a pool buffer.
type bufDrives struct {
	shard.Endpoint
	bytes atomic.Uint64
}

func (d *bufDrives) Read(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) ([]uint32, error) {
	if buf != nil {
		d.bytes.Add(req.Length)
	}
	return d.Endpoint.Read(ctx, req, buf, dst)
}

func TestDrivesGetTheBuffersOfFramesAndOffers(t *testing.T) {
	for name, o := range map[string]options{"frames": {}, "offers": {mover: shardtest.NewMemory()}} {
		drives := &bufDrives{Endpoint: shardtest.NewMem(3)}
		s, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), 2<<20)
		if err := putShard(within(t, patience), drives, s, data, crcs); err != nil {
			t.Fatal(err)
		}
		req := shard.ReadRequest{Ref: s.Ref, Length: s.Length}
		err := start(t, drives, o).ep.ReadChecked(within(t, patience), req, nil, make([]byte, s.Length))
		if got := drives.bytes.Load(); err != nil || got != s.Length {
			t.Errorf("%s: Read got a buffer for %d of %d bytes; error %v", name, got, s.Length, err)
		}
	}
}

func TestAReadSurvivesTheFailureOfAnyPullOfABatch(t *testing.T) {
	mover := shardtest.NewMemory()
	n := start(t, shardtest.NewMem(3), options{mover: mover})
	s, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), 3<<20)
	if err := putShard(within(t, patience), n.ep, s, data, crcs); err != nil {
		t.Fatal(err)
	}
	for part := range 3 {
		dst, counts := make([]byte, s.Length), newTally()
		mover.SetFault(func(_ context.Context, pull bool, _ uint64, into []byte) error {
			if pull && &into[0] == &dst[part<<20] {
				return shard.Unmoved("test", shard.ReasonTransport, "injected")
			}
			return nil
		})
		ep := shard.Counted(n.ep, "rdma", counts.count)
		err := ep.ReadChecked(within(t, patience), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, dst)
		if err != nil || !bytes.Equal(dst, data) {
			t.Fatalf("part %d fails: read wrong (error %v)", part, err)
		}
		if b, _ := counts.take(); b["rdma"] < part<<20 || b["tcp"] == 0 || b["rdma"]+b["tcp"] != len(data) {
			t.Errorf("part %d fails: counted %v", part, b)
		}
	}
}
