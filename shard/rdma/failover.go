package rdma

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
)

// failoverWithin is how soon a pull must fail for the backup rail to be tried. If the whole fabric is silent, waiting for a second
// timeout would leave a read no time for TCP.
const failoverWithin = 500 * time.Millisecond

// failoverOffer offers the same memory on two rails. Each part holds the buffer until its own endpoint cannot read it.
type failoverOffer struct{ primary, backup *offer }

// Descriptor implements shard.Offer.
func (o failoverOffer) Descriptor() []byte { return slices.Concat(o.primary.desc, o.backup.desc) }

// Withdraw implements shard.Offer.
func (o failoverOffer) Withdraw() {
	o.primary.Withdraw()
	o.backup.Withdraw()
}

// Abandon implements shard.Offer.
func (o failoverOffer) Abandon() {
	o.primary.Abandon()
	o.backup.Abandon()
}

// parseDescriptors reads a descriptor and the backup that may follow it. Without one, backup has no pieces.
func parseDescriptors(b []byte) (primary, backup descriptor, err error) {
	if len(b) < descriptorHead || len(b) != 2*(descriptorHead+int(b[1])*pieceSize) {
		primary, err = parseDescriptor(b)
		return primary, backup, err
	}
	if primary, err = parseDescriptor(b[:len(b)/2]); err != nil {
		return primary, backup, err
	}
	if backup, err = parseDescriptor(b[len(b)/2:]); err == nil && backup.length() != primary.length() {
		err = shard.Unmoved("rdma.descriptor", shard.ReasonDescriptor, "the backup has %d bytes, expected %d", backup.length(), primary.length())
	}
	return primary, backup, err
}

// pullWithBackup reads an offer into the memory at offset at, over the backup rail if the primary fails. A failed pull has
// nothing posted any more, so the two attempts cannot overlap.
func (f *Fabric) pullWithBackup(ctx context.Context, node ident.Node, primary, backup *descriptor, at int) error {
	began := time.Now()
	err := f.pullOrReport(ctx, node, primary, at)
	if err == nil || ctx.Err() != nil || (!f.cfg.Require && time.Since(began) > failoverWithin) {
		return err
	}
	return f.pullOrReport(ctx, node, backup, at)
}

// pullOrReport pulls over one rail, and tells the peer if that connection is closed. The peer posts nothing for its offers, so
// it would not find out by itself. If the message is lost, the next offer on that connection causes another.
func (f *Fabric) pullOrReport(ctx context.Context, node ident.Node, d *descriptor, at int) error {
	e, err := f.of(ctx, node, d.gen)
	if err == nil {
		err = e.pull(ctx, e.reads(d, at))
	}
	if err != nil && !f.hasGeneration(node, d.gen) {
		f.cfg.Caller.Send(node, wire.MethodRDMAClosed, binary.LittleEndian.AppendUint64(nil, d.gen))
	}
	return err
}

func (f *Fabric) hasGeneration(node ident.Node, gen uint64) bool {
	return slices.ContainsFunc(f.paths(node), func(p *path) bool {
		e, building := p.of(gen)
		return e != nil || building
	})
}

func (f *Fabric) handleClosed(_ context.Context, from wire.Peer, msg []byte) ([]byte, error) {
	if len(msg) != 8 {
		return nil, oerr.Errorf("rdma.closed", oerr.InvalidArgument, "read %d bytes, expected 8", len(msg))
	}
	for _, p := range f.paths(from.Node) {
		if e := p.current(); e != nil && e.gen == binary.LittleEndian.Uint64(msg) {
			e.retire(shard.ReasonConnecting)
		}
	}
	return nil, nil
}
