package tcp

import (
	"context"

	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
)

// Limits of small reads.
const (
	maxSmallRead = 128 << 10 // bytes; part of the wire format
	// The reads that a client has open on one connection, and those of them for one drive. The margin
	// is for the server's workers that have answered, but are not ready for the next call yet.
	smallPerPeer  = wire.DefaultMaxConcurrent / 2
	smallPerDrive = 32
	// smallReserve is further slots, of which a drive gets one. Several hung drives can fill the others.
	smallReserve = wire.DefaultMaxConcurrent / 4
	// servedPerDrive bounds the reply buffers that wait for one drive, over all connections.
	servedPerDrive = 64
)

// smallRead is a read that travels as a wire.Fetch.
//
// With a connection for each read, a burst of small GETs costs hundreds of TLS handshakes, and every
// cancelled read costs another. Small reads therefore share one connection to each peer.
//
// Calls are always encrypted, which more than doubles the CPU time of a 64 KiB read, so plaintext
// shards do not use them. There is no cancel message: it would add a write when the node is already
// late, and save at most maxSmallRead bytes. Nor does a timer gather frames, because that would
// delay every read on an idle cluster.
//
// Invariant: a read holds its slots until the server has answered, even if its caller has left. A hung
// drive thus occupies at most smallPerDrive of the connection's workers, and a burst waits here.
type smallRead struct {
	p        *peer
	drive    *driveQueue
	reserved bool // its slot is from the reserve
	dst      []byte
	crcs     []uint32
	room     [maxSmallRead / shard.BlockSize]uint32 // backs crcs
	req      [64]byte                               // backs the encoded request
}

// takesSmall reports whether a read of this length should use the shared connection.
func (p *peer) takesSmall(length uint64) bool {
	return p.c.cfg.SmallReads != nil && length <= maxSmallRead
}

// readSmall reads over the shared connection.
func (p *peer) readSmall(ctx context.Context, req *shard.ReadRequest, dst []byte) ([]uint32, error) {
	if p.c.ctx.Err() != nil {
		return nil, oerr.Errorf("shard.tcp.read", oerr.Closed, "the client was closed")
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.c.cfg.OpTimeout)
		defer cancel()
	}
	drive, err := p.smallDrives.acquire(ctx, req.Drive, smallPerDrive)
	if err != nil {
		return nil, err
	}
	r := &smallRead{p: p, drive: drive, dst: dst}
	if err := r.acquire(ctx); err != nil {
		p.smallDrives.release(drive)
		return nil, err
	}
	err = p.c.cfg.SmallReads.Fetch(ctx, p.node, wire.MethodShardRead, appendRead(r.req[:0], req), r)
	return r.crcs, err
}

// acquire waits for a common slot of the connection, or for the drive's slot in the reserve.
func (r *smallRead) acquire(ctx context.Context) error {
	select {
	case r.p.smallSlots <- struct{}{}:
		return nil
	default:
	}
	select {
	case r.p.smallSlots <- struct{}{}:
		return nil
	case r.drive.reserve <- struct{}{}:
		err := acquireSlot(ctx, r.p.smallReserve)
		if r.reserved = err == nil; !r.reserved {
			<-r.drive.reserve
		}
		return err
	case <-ctx.Done():
		return oerr.Errorf("shard.tcp.read", oerr.KindOf(ctx.Err()), "%s: waiting behind %d open reads: %w", r.p.who, smallPerPeer, ctx.Err())
	}
}

// smallReplySize returns the size of the reply to a read of n bytes: the data, then its checksums.
func smallReplySize(n int) int { return n + 4*shard.Blocks(uint64(n)) }

// Receive implements wire.Fetch.
func (r *smallRead) Receive(reply []byte) error {
	if want := smallReplySize(len(r.dst)); len(reply) != want {
		return oerr.Errorf("shard.tcp.read", oerr.Unavailable, "%s: read a reply of %d bytes, expected %d", r.p.who, len(reply), want)
	}
	r.crcs = parseCRCs(r.room[:0], reply[copy(r.dst, reply):])
	return nil
}

// Done implements wire.Fetch.
func (r *smallRead) Done() {
	if r.reserved {
		<-r.p.smallReserve
		<-r.drive.reserve
	} else {
		<-r.p.smallSlots
	}
	r.p.smallDrives.release(r.drive)
}

// ServeSmallRead is the wire.Handler of wire.MethodShardRead. It takes no memory from the server's pool,
// where reads that wait for a hung drive would hold up other drives' writes.
func (s *Server) ServeSmallRead(ctx context.Context, _ wire.Peer, body []byte) (reply []byte, err error) {
	const op = "shard.tcp.serve"
	s.n.reads.Add(1)
	d := dec{b: body}
	req := d.read()
	if err := d.end(); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if req.Length > maxSmallRead {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "small read of %d bytes, expected at most %d", req.Length, maxSmallRead)
	}
	drive, err := s.smallDrives.acquire(ctx, req.Drive, servedPerDrive)
	if err != nil {
		return nil, err
	}
	defer s.smallDrives.release(drive)
	data := wire.ReplyBuffer(ctx, smallReplySize(int(req.Length)))[:req.Length]
	crcs, err := s.ep.Read(ctx, req, nil, data)
	if err != nil {
		return nil, errorOf(err)
	}
	s.n.bytesRead.Add(req.Length)
	return appendCRCs(data, crcs), nil
}
