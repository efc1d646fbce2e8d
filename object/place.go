package object

import (
	"context"

	"objstore/blob/read"
	"objstore/shard"
)

// deliver brings the ranges to w. If w allows it, storage nodes place the large, unencrypted ones
// while the gateway sends the others.
func (s sender) deliver(ctx context.Context, w read.Client, ranges ...bodyRange) error {
	p := w.Placer
	if p == nil {
		return s.send(ctx, w, ranges...)
	}
	var placed, others []bodyRange
	var at int64
	for _, x := range ranges {
		x.at = at
		at += x.n
		if why := s.detour(p, x); why != shard.NoDetour {
			p.CountDetour(why, x.n)
			others = append(others, x)
		} else {
			placed = append(placed, x)
		}
	}
	if len(placed) == 0 {
		return s.send(ctx, w, ranges...)
	}
	placing := s.e.reader.Place(ctx, w, s.e.extents(s.bucket, placed...))
	defer placing.Close()
	if err := s.sendAt(ctx, w, others); err != nil {
		return err
	}
	return placing.Finish()
}

// detour returns why no byte of a range is placed, if there is a reason.
func (s sender) detour(p shard.Placer, x bodyRange) shard.Detour {
	switch {
	case x.key != nil:
		return shard.DetourEncrypted
	case x.v.Inline, len(x.v.Parts) == 0, s.batch && x.isSmall(), !read.WorthPlacing(p, x.n):
		return shard.DetourSmall
	}
	return shard.NoDetour
}

// sendAt sends each range to its position, and adjacent ones together.
func (s sender) sendAt(ctx context.Context, w read.Client, ranges []bodyRange) error {
	for len(ranges) > 0 {
		n := 1
		for n < len(ranges) && ranges[n].at == ranges[n-1].at+ranges[n-1].n {
			n++
		}
		if err := w.Placer.At(ranges[0].at); err != nil {
			return err
		}
		if err := s.send(ctx, w, ranges[:n]...); err != nil {
			return err
		}
		ranges = ranges[n:]
	}
	return nil
}
