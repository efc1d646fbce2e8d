package shardtest

import (
	"bytes"
	"context"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

func batchRead(ref shard.Ref, off, n uint64) *shard.BatchRead {
	return &shard.BatchRead{Ref: ref, Offset: off, Length: n, Dst: make([]byte, n)}
}

func testReadBatch(s *suite) {
	spec, data, _ := s.put(1<<20 + 4<<10)
	var good []*shard.BatchRead
	for range 30 {
		good = append(good, batchRead(spec.Ref, s.rng.Uint64N(16)*shard.BlockSize, shard.BlockSize), batchRead(spec.Ref, 1<<20, 4<<10))
	}
	good = append(good, batchRead(spec.Ref, 0, spec.Length))
	bad := map[oerr.Kind]*shard.BatchRead{
		oerr.ShardMissing:    batchRead(s.spec(4096).Ref, 0, 4096),
		oerr.InvalidArgument: batchRead(spec.Ref, 2<<20, 4096),
	}
	if damaged, _, _ := s.put(4096); s.Corrupt != nil && s.Corrupt(damaged.Ref, 7) {
		bad[oerr.Corrupt] = batchRead(damaged.Ref, 0, 4096)
	}
	all := append([]*shard.BatchRead(nil), good...)
	for _, r := range bad {
		all = append(all, r)
	}
	s.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	s.Endpoint.ReadBatch(s.ctx, all)
	for _, r := range good {
		if r.Err != nil || !bytes.Equal(r.Dst, data[r.Offset:][:r.Length]) {
			s.Errorf("%d bytes at %d: read wrong (error %v)", r.Length, r.Offset, r.Err)
		}
	}
	for kind, r := range bad {
		s.wantKind("bad read in a batch", r.Err, kind)
	}

	misfit := batchRead(spec.Ref, 1, 4096)
	s.Endpoint.ReadBatch(s.ctx, []*shard.BatchRead{misfit, good[0]})
	if good[0].Err != nil {
		s.Errorf("read behind an unaligned one: %v", good[0].Err)
	}
	s.wantKind("unaligned read", misfit.Err, oerr.InvalidArgument)
}

func testHungBatch(s *suite) {
	s.need("Hang", s.Hang != nil)
	spec, _, _ := s.put(4096)
	defer s.Hang()()
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Millisecond)
	defer cancel()
	reads := []*shard.BatchRead{batchRead(spec.Ref, 0, 4096), batchRead(spec.Ref, 0, 4096)}
	s.Endpoint.ReadBatch(ctx, reads)
	for _, r := range reads {
		s.wantKind("read of a hung drive", r.Err, oerr.DeadlineExceeded)
	}
}
