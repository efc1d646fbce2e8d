package object

import (
	"context"
	"iter"
	"slices"

	"objstore/shard"
)

// readByDMA has the body's adapter fill pieces of buf. It reports false if they have to be filled through Read.
func (in *intake) readByDMA(buf *shard.Buf, pieces iter.Seq[[]byte]) (bool, error) {
	dma, ok := in.r.(shard.DMA)
	if in.dma = ok && dma.Reaches(buf); !in.dma || len(in.rest) > 0 || in.err != nil {
		return false, nil
	}
	list := slices.Collect(pieces)
	for _, p := range list {
		in.left -= int64(len(p))
	}
	return true, dma.ReadInto(buf, list)
}

// reaches reports whether the client's adapter can send all of a window straight from its one buffer.
func (r *reading) reaches(w *loaded) bool {
	dma, ok := r.w.(shard.DMA)
	return ok && r.decrypter == nil && w.rebuild == nil && dma.Reaches(w.main.buf)
}

// gather returns first, and the windows after it that have arrived and can go in the same transfer.
func (r *reading) gather(first *claim) []*claim {
	batch := []*claim{first}
	for room := r.depth() - first.n; room > 0 && len(r.ahead) > 0 && r.reaches(first.w); {
		if w := r.ahead[0].w; !w.ready() || !r.reaches(w) {
			break
		}
		room -= r.ahead[0].n
		batch = append(batch, r.takeAhead())
	}
	return batch
}

// send writes a batch from gather to the client, by DMA if possible.
func (r *reading) send(ctx context.Context, batch []*claim) error {
	if r.decrypter != nil {
		return r.decrypter.sendWindow(ctx, batch[0])
	}
	if len(batch) > 1 {
		var spans []shard.Span
		for _, c := range batch {
			for p := range c.w.bytes(c.window) {
				spans = append(spans, shard.Span{Buf: c.w.main.buf, Data: p})
			}
		}
		return r.w.(shard.GatherWriter).WriteSpans(spans)
	}
	c := batch[0]
	if r.reaches(c.w) {
		return r.w.(shard.DMA).WriteFrom(c.w.main.buf, slices.Collect(c.w.bytes(c.window)))
	}
	for p := range c.w.bytes(c.window) {
		if _, err := r.Write(p); err != nil {
			return err
		}
	}
	return nil
}
