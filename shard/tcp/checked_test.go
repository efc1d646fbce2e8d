package tcp_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"testing"

	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestReadCheckedTellsDamageOnTheDriveFromDamageInTransit(t *testing.T) {
	for name, fault := range map[string]shardtest.MoveFault{
		"pulled": nil,
		"damaged in transit": func(_ context.Context, pull bool, _ uint64, arrived []byte) error {
			if pull {
				arrived[0] ^= 1
			}
			return nil
		},
		"sent over TCP": func(context.Context, bool, uint64, []byte) error {
			return shard.Unmoved("test", shard.ReasonTransport, "injected")
		},
	} {
		mover, drive := shardtest.NewMemory(), shardtest.NewMem(3)
		n := start(t, drive, options{mover: mover})
		s, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), 3<<20)
		if err := putShard(within(t, patience), n.ep, s, data, crcs); err != nil {
			t.Fatal(err)
		}
		mover.SetFault(fault)
		req, dst := shard.ReadRequest{Ref: s.Ref, Offset: shard.BlockSize, Length: s.Length - shard.BlockSize}, make([]byte, s.Length-shard.BlockSize)
		if err := n.ep.ReadChecked(within(t, patience), req, nil, dst); err != nil || !bytes.Equal(dst, data[shard.BlockSize:]) {
			t.Errorf("%s: %v, or wrong bytes", name, err)
		}
		drive.Corrupt(s.Ref, 2<<20)
		if err := n.ep.ReadChecked(within(t, patience), req, nil, dst); !oerr.IsCorrupt(err) {
			t.Errorf("%s: a corrupt shard was read with %v", name, err)
		}
	}
}
