package rdma

import (
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// The handshake's layout; docs/formats/internode.md has the table.
const (
	helloVersion = 1
	helloSize    = 80 + 8*queuePairs
	readySize    = 1 + 1 + 8
	psnMask      = 1<<24 - 1
)

// Flags of a hello.
const (
	flagExtended = 1 << iota // required: the sender understands backup descriptors and RDMAClosed
	flagGRH
)

// hello is what one side says of itself; the reply is one, too.
type hello struct {
	rail      uint8 // number of the called node's rail
	grh       bool  // the sender's InfiniBand port requires a global route header
	link      verbs.LinkLayer
	mtu       verbs.MTU
	sl        uint8
	class     uint8 // for information: each side marks what it sends with its own
	initiator uint8 // READs of a queue pair that it can have outstanding
	responder uint8 // and that it can answer at once
	lid       uint16
	pkey      uint16   // 0: not stated
	start     ident.ID // of the process
	gen       uint64   // of the connection: drawn by who says hello, counts up within start
	gid       verbs.GID
	chunk     uint32 // bytes of the largest READ it will make
	probeKey  verbs.RKey
	probeAddr uint64
	qps       [queuePairs]qpHello
}

type qpHello struct{ num, psn uint32 }

func (h *hello) append(b []byte) []byte {
	le := binary.LittleEndian
	b = append(b, helloVersion, h.rail, byte(h.link), byte(h.mtu), h.sl, h.class, h.initiator, h.responder)
	b = le.AppendUint16(b, h.lid)
	b = le.AppendUint16(b, h.pkey)
	b = append(b, h.start[:]...)
	b = le.AppendUint64(b, h.gen)
	b = append(b, h.gid[:]...)
	b = le.AppendUint32(b, h.chunk)
	b = le.AppendUint32(b, uint32(h.probeKey))
	b = le.AppendUint64(b, h.probeAddr)
	flags := uint64(flagExtended)
	if h.grh {
		flags |= flagGRH
	}
	b = le.AppendUint64(b, flags)
	b = le.AppendUint32(b, queuePairs)
	for _, q := range h.qps {
		b = le.AppendUint32(le.AppendUint32(b, q.num), q.psn)
	}
	return b
}

// parseHello checks everything that can be checked without a device.
func parseHello(b []byte) (h hello, err error) {
	const op = "rdma.hello"
	bad := func(format string, args ...any) (hello, error) {
		return hello{}, oerr.Errorf(op, oerr.InvalidArgument, format, args...)
	}
	if len(b) != helloSize {
		return bad("read %d bytes, expected %d", len(b), helloSize)
	}
	le := binary.LittleEndian
	if b[0] != helloVersion {
		return bad("read version %d, expected %d", b[0], helloVersion)
	}
	h = hello{rail: b[1], link: verbs.LinkLayer(b[2]), mtu: verbs.MTU(b[3]), sl: b[4], class: b[5], initiator: b[6], responder: b[7],
		lid: le.Uint16(b[8:]), pkey: le.Uint16(b[10:]), start: ident.ID(b[12:28]), gen: le.Uint64(b[28:]), gid: verbs.GID(b[36:52]),
		chunk: le.Uint32(b[52:]), probeKey: verbs.RKey(le.Uint32(b[56:])), probeAddr: le.Uint64(b[60:]),
		grh: b[68]&flagGRH != 0}
	switch {
	case h.mtu < 1 || h.mtu > 5:
		return bad("read MTU code %d, expected 1 to 5", h.mtu)
	case h.sl > 15:
		return bad("read service level %d, expected at most 15", h.sl)
	case h.initiator == 0 || h.responder == 0:
		return bad("read %d READs as initiator, %d as responder, expected at least 1", h.initiator, h.responder)
	case h.start.IsZero() || h.gen == 0:
		return bad("no process start or no generation")
	case h.gid.IsZero():
		return bad("no GID")
	case h.chunk < minChunk || h.chunk > slabSize:
		return bad("read chunks of %d bytes, expected %d to %d", h.chunk, minChunk, slabSize)
	case h.probeAddr == 0 || h.probeAddr > 1<<63:
		return bad("read probe address %x", h.probeAddr)
	case le.Uint64(b[68:])&^(flagExtended|flagGRH) != 0:
		return bad("reserved bytes are not zero")
	case b[68]&flagExtended == 0:
		return bad("the sender does not state that it understands backup descriptors")
	case le.Uint32(b[76:]) != queuePairs:
		return bad("read %d queue pairs, expected %d", le.Uint32(b[76:]), queuePairs)
	}
	for i := range h.qps {
		q := qpHello{le.Uint32(b[80+8*i:]), le.Uint32(b[84+8*i:])}
		if q.num == 0 || q.num > psnMask || q.psn > psnMask {
			return bad("queue pair %d: read number %x, PSN %x, expected 24 bits", i, q.num, q.psn)
		}
		h.qps[i] = q
	}
	return h, nil
}

// ready says that the endpoint of a generation is in service.
type ready struct {
	rail uint8
	gen  uint64
}

func (r ready) append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(append(b, helloVersion, r.rail), r.gen)
}

func parseReady(b []byte) (ready, error) {
	if len(b) != readySize || b[0] != helloVersion {
		return ready{}, oerr.Errorf("rdma.ready", oerr.InvalidArgument, "read %d bytes, expected %d of version %d", len(b), readySize, helloVersion)
	}
	return ready{b[1], binary.LittleEndian.Uint64(b[2:])}, nil
}
