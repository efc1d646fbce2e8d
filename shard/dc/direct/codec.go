package direct

import (
	"encoding/binary"
	"net/netip"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/dc"
)

// Sizes of the wire format in bytes (docs/formats/internode.md).
const (
	version      = 1
	batchVersion = 2  // of an order with more than one placement
	maxBatch     = 32 // placements of one order
	level5Batch  = 4  // the same below format.LargeOrders
	orderFixed   = 160
	readSize     = 56 // the last fields of orderFixed
	pieceSize    = 12
	subnetSize   = 8 // follows the access key if the order has a partition key
	answerFixed  = 28
	maxKeyLen    = 128 // of an access key; what is longer is cut
	maxDetail    = 256 // of what a node says
	maxTarget    = 1<<24 - 1
	maxClock     = 1 << 53 // µs; 285 years
)

// The flags of an order. The other bits are reserved, and refused.
const (
	flagGlobal    = 1 << 0 // dc.Peer.Global
	flagRelaxed   = 1 << 1 // dc.Window.Relaxed
	flagRevocable = 1 << 2 // Target.Revocable
	flagProbe     = 1 << 3 // test the path to the client, and ignore the placements

	knownFlags = flagGlobal | flagRelaxed | flagRevocable | flagProbe
)

// order is what a gateway asks of a node.
type order struct {
	transfer   ident.ID
	remaining  time.Duration // whole milliseconds, 1 ms to Budget
	start      ident.ID      // of the node's process as the gateway knows it; zero: not known
	clock      time.Duration // whole microseconds: what that process's clock showed at least when this was sent
	requester  netip.Addr    // whose memory this is, as the gateway has judged; IPv4 as such
	accessKey  string        // who signed the request
	peer       dc.Peer
	window     dc.Window
	placements []shard.Placement // 1 to maxBatch
	revocable  bool
	probe      bool
}

func (o *order) flags() byte {
	return flag(o.peer.Global, flagGlobal) | flag(o.window.Relaxed, flagRelaxed) |
		flag(o.revocable, flagRevocable) | flag(o.probe, flagProbe)
}

func appendOrder(b []byte, o *order) []byte {
	le, p, v := binary.LittleEndian, &o.placements[0], byte(version)
	if len(o.placements) > 1 {
		v = batchVersion
	}
	key := o.accessKey[:min(len(o.accessKey), maxKeyLen)]
	b = append(b, v, byte(len(p.Pieces)), byte(len(key)), o.flags())
	b = le.AppendUint32(b, uint32(o.remaining/time.Millisecond))
	b = append(append(b, o.transfer[:]...), o.start[:]...)
	b = le.AppendUint64(b, uint64(o.clock/time.Microsecond))
	from := o.requester.As16()
	b = append(append(b, from[:]...), o.peer.GID[:]...)
	b = le.AppendUint64(b, o.window.Addr)
	b = le.AppendUint32(b, uint32(o.window.Size))
	b = le.AppendUint32(b, uint32(o.window.Key))
	b = le.AppendUint32(b, o.peer.Target)
	b = le.AppendUint16(le.AppendUint16(b, o.peer.LID), o.peer.Partition.PKey)
	b = append(appendPlacement(b, p), key...)
	if o.peer.Partition.PKey != 0 {
		b = append(b, o.peer.Partition.Subnet[:]...)
	}
	for _, p := range o.placements[1:] {
		b = appendPlacement(append(b, byte(len(p.Pieces))), &p)
	}
	return b
}

func appendPlacement(b []byte, p *shard.Placement) []byte {
	le, r := binary.LittleEndian, &p.Read
	b = le.AppendUint32(b, uint32(r.Drive))
	b = le.AppendUint32(b, uint32(r.Incarnation))
	b = le.AppendUint64(b, r.Epoch)
	b = append(append(b, r.Blob[:]...), r.Index, 0, 0, 0)
	b = le.AppendUint32(b, uint32(r.Length))
	b = le.AppendUint64(b, r.Offset)
	b = le.AppendUint64(b, r.Digest)
	for _, x := range p.Pieces {
		b = le.AppendUint32(le.AppendUint32(le.AppendUint32(b, x.At), x.Len), x.Window)
	}
	return b
}

// parseOrder reads an order and checks everything that can be told from it alone: that all pieces lie in what is read
// and in the window, and that the window does not wrap.
func parseOrder(b []byte) (*order, error) {
	const op = "direct.order"
	le := binary.LittleEndian
	if len(b) < orderFixed || b[0] != version && b[0] != batchVersion {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read %d bytes, expected version %d or %d and at least %d", len(b), version, batchVersion, orderFixed)
	}
	pieces, key := int(b[1]), int(b[2])
	keyAt, pkey := orderFixed+pieces*pieceSize, le.Uint16(b[102:])
	end := keyAt + key
	if pkey != 0 {
		end += subnetSize
	}
	if key > maxKeyLen || len(b) < end || (len(b) > end) != (b[0] == batchVersion) {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read %d bytes with %d pieces and an access key of %d", len(b), pieces, key)
	}
	if b[3]&^knownFlags != 0 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "reserved bytes are not zero")
	}
	ms, clock := le.Uint32(b[4:]), le.Uint64(b[40:])
	if ms == 0 || ms > uint32(Budget/time.Millisecond) || clock > maxClock {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read %d ms that remain and clock %d, expected 1 to %d ms", ms, clock, Budget/time.Millisecond)
	}
	o := &order{remaining: time.Duration(ms) * time.Millisecond, transfer: ident.ID(b[8:24]), start: ident.ID(b[24:40]),
		clock: time.Duration(clock) * time.Microsecond, requester: netip.AddrFrom16([16]byte(b[48:64])).Unmap(), accessKey: string(b[keyAt:][:key]),
		peer:   dc.Peer{GID: verbs.GID(b[64:80]), Target: le.Uint32(b[96:]), LID: le.Uint16(b[100:]), Global: b[3]&flagGlobal != 0},
		window: dc.Window{Addr: le.Uint64(b[80:]), Size: uint64(le.Uint32(b[88:])), Key: verbs.RKey(le.Uint32(b[92:])), Relaxed: b[3]&flagRelaxed != 0}}
	o.revocable, o.probe = b[3]&flagRevocable != 0, b[3]&flagProbe != 0
	if pkey != 0 {
		o.peer.Partition = dc.Partition{Subnet: [subnetSize]byte(b[end-subnetSize:]), PKey: pkey}
	}
	if o.window.Addr+o.window.Size < o.window.Addr || o.peer.Target > maxTarget {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read a window of %d bytes at %#x and DC target %#x", o.window.Size, o.window.Addr, o.peer.Target)
	}
	_, err := o.parsePlacement(b[orderFixed-readSize:], pieces)
	for rest := b[end:]; len(rest) > 0 && err == nil; {
		rest, err = o.parsePlacement(rest[1:], int(rest[0]))
	}
	return o, err
}

// parsePlacement adds the placement at the start of b to the order, and returns what follows it.
func (o *order) parsePlacement(b []byte, pieces int) (rest []byte, err error) {
	const op = "direct.order"
	switch {
	case len(o.placements) == maxBatch:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "more than %d placements", maxBatch)
	case len(b) < readSize+pieces*pieceSize:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read a placement of %d bytes with %d pieces", len(b), pieces)
	case b[33]|b[34]|b[35] != 0:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "reserved bytes are not zero")
	}
	le := binary.LittleEndian
	ref := shard.Ref{Drive: ident.Drive(le.Uint32(b)), Incarnation: ident.Incarnation(le.Uint32(b[4:])),
		Epoch: le.Uint64(b[8:]), Blob: ident.ID(b[16:32]), Index: b[32]}
	p := shard.Placement{Read: shard.ReadRequest{Ref: ref, Length: uint64(le.Uint32(b[36:])), Offset: le.Uint64(b[40:]), Digest: le.Uint64(b[48:])}}
	for b = b[readSize:]; pieces > 0; pieces, b = pieces-1, b[pieceSize:] {
		p.Pieces = append(p.Pieces, shard.Piece{At: le.Uint32(b), Len: le.Uint32(b[4:]), Window: le.Uint32(b[8:])})
	}
	o.placements = append(o.placements, p)
	return b, p.Validate(o.window.Size)
}

func flag(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

// answer is what a node says of an order.
type answer struct {
	ending dc.Ending
	reason Reason
	start  ident.ID      // of the node's process
	clock  time.Duration // whole microseconds: what its clock shows
	detail string
}

func appendAnswer(b []byte, a *answer) []byte {
	b = append(b, version, byte(a.ending), byte(a.reason), 0)
	b = append(b, a.start[:]...)
	b = binary.LittleEndian.AppendUint64(b, uint64(a.clock/time.Microsecond))
	return append(b, a.detail[:min(len(a.detail), maxDetail)]...)
}

func parseAnswer(b []byte) (answer, error) {
	const op = "direct.answer"
	if len(b) < answerFixed || len(b) > answerFixed+maxDetail || b[0] != version || b[3] != 0 {
		return answer{}, oerr.Errorf(op, oerr.InvalidArgument, "read an answer of %d bytes, expected version %d and %d to %d", len(b), version, answerFixed, answerFixed+maxDetail)
	}
	a := answer{ending: dc.Ending(b[1]), reason: Reason(b[2]), start: ident.ID(b[4:20]), detail: string(b[answerFixed:])}
	clock := binary.LittleEndian.Uint64(b[20:])
	if a.ending < dc.Completed || a.ending > dc.Unknown || (a.ending == dc.Completed) != (a.reason == ReasonNone) || clock > maxClock {
		return answer{}, oerr.Errorf(op, oerr.InvalidArgument, "read ending %d with reason %d and clock %d", b[1], b[2], clock)
	}
	a.clock = time.Duration(clock) * time.Microsecond
	return a, nil
}
