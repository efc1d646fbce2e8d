package object

import "objstore/shard"

// readByDMA has the body's adapter fill a slab. It reports false if the slab has to be filled through Read.
func (in *intake) readByDMA(s *slab) (bool, error) {
	dma, ok := in.r.(shard.DMA)
	if in.dma = ok && dma.Reaches(s.buf); !in.dma || len(in.rest) > 0 || in.err != nil {
		return false, nil
	}
	var pieces [][]byte
	for p := range s.pieces() {
		pieces = append(pieces, p)
	}
	in.left -= s.body
	return true, dma.ReadInto(s.buf, pieces)
}

// send writes a window to the client, by DMA if all of it lies in one buffer that the client's adapter reaches.
func (r *reading) send(f *fetch) error {
	dma, ok := r.w.(shard.DMA)
	if !ok || f.rebuild != nil || !dma.Reaches(f.main.buf) {
		return f.writeTo(r)
	}
	var pieces [][]byte
	for p := range f.src.g.Plan(f.win.off, f.win.n) {
		pieces = append(pieces, f.bytes(p))
	}
	return dma.WriteFrom(f.main.buf, pieces)
}
