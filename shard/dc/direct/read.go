package direct

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"objstore/shard"
	"objstore/shard/dc"
)

// placeAll reads and sends an order's placements within a share of that many slots. They go together
// if one buffer can hold them, and otherwise half by half, so that an order never holds one buffer
// while it waits for a second.
func (s *Server) placeAll(ctx context.Context, slots int, ps []shard.Placement, send dc.SendFunc) error {
	if readBytes(ps) <= slots*dc.SlotSize {
		if err := s.placeTogether(ctx, ps, send); len(ps) == 1 || !errors.Is(err, dc.ErrFragmented) {
			return err
		}
	}
	if err := s.placeAll(ctx, slots, ps[:len(ps)/2], send); err != nil {
		return err
	}
	return s.placeAll(ctx, slots, ps[len(ps)/2:], send)
}

// placeTogether reads the placements into one buffer, concurrently, and sends them if every block
// is intact.
func (s *Server) placeTogether(ctx context.Context, ps []shard.Placement, send dc.SendFunc) error {
	buf, err := s.pool.Get(ctx, readBytes(ps))
	if err != nil {
		return err
	}
	defer buf.Release()
	reads, pieces := coalesce(ps)
	var others errgroup.Group
	at := reads[0].Length
	for _, r := range reads[1:] {
		dst := buf.B[at:][:r.Length]
		others.Go(func() error { return s.cfg.Shards.ReadChecked(ctx, r, buf, dst) })
		at += r.Length
	}
	err = s.cfg.Shards.ReadChecked(ctx, reads[0], buf, buf.B[:reads[0].Length])
	switch err = errors.Join(err, others.Wait()); {
	case err == nil:
		return send(buf, pieces)
	case ctx.Err() != nil:
		return ctx.Err()
	}
	return fmt.Errorf("%w: %w", errShard, err)
}

// coalesce lays the placements out one after another in a buffer. It merges adjacent reads of one
// shard, and returns the pieces with offsets in that buffer.
func coalesce(ps []shard.Placement) (reads []shard.ReadRequest, pieces []shard.Piece) {
	at := uint32(0)
	for _, p := range ps {
		if n := len(reads); n > 0 && adjacent(reads[n-1], p.Read) {
			reads[n-1].Length += p.Read.Length
		} else {
			reads = append(reads, p.Read)
		}
		for _, piece := range p.Pieces {
			piece.At += at
			pieces = append(pieces, piece)
		}
		at += uint32(p.Read.Length)
	}
	return reads, pieces
}

func adjacent(a, b shard.ReadRequest) bool {
	return a.Ref == b.Ref && a.Digest == b.Digest && a.Offset+a.Length == b.Offset
}

func readBytes(ps []shard.Placement) (n int) {
	for i := range ps {
		n += int(ps[i].Read.Length)
	}
	return n
}

func placedBytes(ps []shard.Placement) (n int64) {
	for i := range ps {
		n += ps[i].Bytes()
	}
	return n
}
