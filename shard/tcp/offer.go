package tcp

import (
	"fmt"

	"objstore/shard"
)

// maxOffers is how many offers of one operation may be open at one time.
const maxOffers = 4

// offer is what kindOffer and kindOffered say. Transfers are numbered from 1 within an operation, in order.
type offer struct {
	transfer   uint64
	n          uint32 // bytes of cells, at most maxData
	crcs       []uint32
	descriptor []byte // valid until the next frame is read
}

func appendOffer(b []byte, o *offer) []byte {
	b = le.AppendUint32(le.AppendUint64(b, o.transfer), o.n)
	b = appendCRCs(b, o.crcs)
	return append(b, o.descriptor...)
}

// offer reads an offer; the descriptor is what is left.
func (d *dec) offer() offer {
	o := offer{transfer: d.u64(), n: d.u32()}
	if d.err == nil && (o.transfer == 0 || o.n == 0 || o.n > maxData) {
		d.fail("offer %d of %d bytes, expected 1 to %d", o.transfer, o.n, maxData)
		return o
	}
	blocks := shard.Blocks(uint64(o.n))
	o.crcs = parseCRCs(make([]uint32, 0, blocks), d.take(4*blocks)) // the store may keep them
	o.descriptor = d.b
	d.b = nil
	if len(o.descriptor) == 0 || len(o.descriptor) > shard.MaxDescriptor {
		d.fail("descriptor of %d bytes, expected 1 to %d", len(o.descriptor), shard.MaxDescriptor)
	}
	return o
}

// report is a transfer and, where it failed, why.
type report struct {
	transfer uint64
	reason   shard.Reason
}

func (d *dec) done() report { return report{transfer: d.u64()} }

func (d *dec) failed() report {
	r := report{d.u64(), shard.Reason(d.u8())}
	if r.reason == shard.ReasonNone {
		d.fail("a failure without a reason")
	}
	return r
}

// appendReport appends a whole frame about one transfer.
func appendReport(b []byte, kind byte, r report) []byte {
	at := len(b)
	b = le.AppendUint64(openFrame(b), r.transfer)
	if r.reason != shard.ReasonNone {
		b = append(b, byte(r.reason))
	}
	sealFrame(b, at, kind, 0, 0)
	return b
}

// nextIs fails unless transfer is the one expected.
func nextIs(transfer, want uint64) error {
	if transfer != want {
		return fmt.Errorf("%w: read transfer %d, expected %d", errFrame, transfer, want)
	}
	return nil
}
