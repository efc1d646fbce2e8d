package rdma

import (
	"context"
	"encoding/binary"
	"sync/atomic"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard"
)

// descriptor names the memory of an offer: pieces that lie in one slab each.
type descriptor struct {
	gen    uint64
	count  int
	pieces [maxPieces]piece
}

type piece struct {
	addr   uint64
	length uint32
	key    verbs.RKey
}

const (
	descriptorVersion = 1
	descriptorHead    = 1 + 1 + 8
	pieceSize         = 8 + 4 + 4
)

func (d *descriptor) append(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(append(b, descriptorVersion, byte(d.count)), d.gen)
	for _, p := range d.pieces[:d.count] {
		b = le.AppendUint32(le.AppendUint32(le.AppendUint64(b, p.addr), p.length), uint32(p.key))
	}
	return b
}

// length is what the pieces add up to, in bytes.
func (d *descriptor) length() int {
	n := 0
	for _, p := range d.pieces[:d.count] {
		n += int(p.length)
	}
	return n
}

func parseDescriptor(b []byte) (d descriptor, err error) {
	const op = "rdma.descriptor"
	le := binary.LittleEndian
	if len(b) < descriptorHead || b[0] != descriptorVersion {
		return d, shard.Unmoved(op, shard.ReasonDescriptor, "read %d bytes, expected at least %d of version %d", len(b), descriptorHead, descriptorVersion)
	}
	d.count, d.gen = int(b[1]), le.Uint64(b[2:])
	if d.count == 0 || d.count > maxPieces || len(b) != descriptorHead+d.count*pieceSize {
		return d, shard.Unmoved(op, shard.ReasonDescriptor, "read %d pieces in %d bytes, expected 1 to %d", d.count, len(b), maxPieces)
	}
	b = b[descriptorHead:]
	for i := range d.count {
		p := piece{le.Uint64(b), le.Uint32(b[8:]), verbs.RKey(le.Uint32(b[12:]))}
		if p.length == 0 || p.length > slabSize || p.addr+uint64(p.length) < p.addr {
			return d, shard.Unmoved(op, shard.ReasonDescriptor, "piece %d: read %d bytes at %x, expected 1 to %d", i, p.length, p.addr, slabSize)
		}
		d.pieces[i] = p
		b = b[pieceSize:]
	}
	return d, nil
}

// offer is memory that one node may read over one endpoint.
type offer struct {
	e     *endpoint
	buf   *shard.Buf
	n     int
	desc  []byte
	ended atomic.Bool
}

var _ shard.Offer = (*offer)(nil)

// Offer implements shard.Mover.
func (f *Fabric) Offer(ctx context.Context, node ident.Node, buf *shard.Buf, data []byte) (shard.Offer, error) {
	const op = "rdma.offer"
	at, ok := f.mem.offset(data)
	if !ok {
		return nil, shard.Unmoved(op, shard.ReasonUnregistered, "%d bytes outside the transfer memory", len(data))
	}
	if at%slabSize+len(data) > maxPieces*slabSize {
		return nil, shard.Unmoved(op, shard.ReasonDescriptor, "%d bytes touch more than %d slabs", len(data), maxPieces)
	}
	e, backup, err := f.pick(ctx, node)
	if err != nil {
		return nil, err
	}
	e.r.n.offers.Add(1)
	o := e.offer(buf, at, len(data))
	if backup == nil {
		return o, nil
	}
	return failoverOffer{o, backup.offer(buf, at, len(data))}, nil
}

// offer lets the peer read size bytes of buf, which lie at offset at of the transfer memory.
func (e *endpoint) offer(buf *shard.Buf, at, size int) *offer {
	d := descriptor{gen: e.gen}
	for left := size; left > 0; {
		slab, in := at/slabSize, at%slabSize
		n := min(left, slabSize-in)
		reg := e.o.slabs[slab]
		d.pieces[d.count] = piece{reg.Addr(in), uint32(n), reg.RKey()}
		d.count++
		left -= n
		at += n
	}
	o := &offer{e: e, buf: buf, n: size, desc: d.append(make([]byte, 0, descriptorHead+d.count*pieceSize))}
	buf.Retain()
	e.r.n.offered.Add(int64(o.n))
	return o
}

// Descriptor implements shard.Offer.
func (o *offer) Descriptor() []byte { return o.desc }

// Withdraw implements shard.Offer.
func (o *offer) Withdraw() {
	if !o.ended.Swap(true) {
		o.release()
	}
}

// Abandon implements shard.Offer: the endpoint goes, and the memory comes back when it is gone.
func (o *offer) Abandon() {
	if !o.ended.Swap(true) {
		o.e.r.n.quarantined.Add(int64(o.n))
		o.e.abandon(o)
	}
}

// free ends the quarantine of an abandoned offer.
func (o *offer) free() {
	o.e.r.n.quarantined.Add(-int64(o.n))
	o.release()
}

func (o *offer) release() {
	o.e.r.n.offered.Add(-int64(o.n))
	o.buf.Release()
}
