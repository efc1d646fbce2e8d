package verbs

import (
	"fmt"

	"objstore/internal/oerr"
)

// State is a queue pair's state (IBTA Vol. 1, 10.3.1). The values are the library's.
type State int32

const (
	StateReset State = 0
	StateInit  State = 1
	StateRTR   State = 2
	StateRTS   State = 3
	StateSQD   State = 4
	StateSQE   State = 5
	StateErr   State = 6
)

func (s State) String() string {
	names := [...]string{"RESET", "INIT", "RTR", "RTS", "SQD", "SQE", "ERR"}
	if s >= 0 && int(s) < len(names) {
		return names[s]
	}
	return fmt.Sprintf("state %d", int32(s))
}

// InitAttr brings a QP from RESET to INIT: receives may be posted from then on.
type InitAttr struct {
	Port      int    // 1 to Limits.Ports
	PKeyIndex int    // into the port's table; 0 on Ethernet
	Access    Access // what the peer may do over this QP; regions limit it further
}

// Path is the way to the peer.
type Path struct {
	Port         int    // of this side
	GIDIndex     int    // of this side's GID, resolved just now (Device.FindGID)
	DGID         GID    // of the peer; on InfiniBand used with Global only
	Global       bool   // with a global route header: always on Ethernet, between subnets on InfiniBand
	HopLimit     uint8  // 64 is usual; 0 means 64
	TrafficClass uint8  // on RoCE v2 the IP header's: DSCP<<2 | ECN
	FlowLabel    uint32 // 20 bits
	DLID         uint16 // InfiniBand: the peer's LID
	SL           uint8  // service level 0–15; on Ethernet the priority where no traffic class decides it
}

// RTRAttr brings a QP from INIT to RTR: it answers the peer from then on.
type RTRAttr struct {
	Path            Path
	MTU             MTU    // the smaller of both sides' active MTUs
	DestQPN         uint32 // of the peer, 24 bits
	RecvPSN         uint32 // the peer's SendPSN, 24 bits
	MaxDestRdAtomic uint8  // READs of the peer answered at once, at most Limits.MaxQPRdAtom
	MinRNRTimer     uint8  // 0–31: pause that is asked of a peer when no receive is posted (IBTA Vol. 1, table 46); 12 is 0.64 ms
}

// RTSAttr brings a QP from RTR to RTS: work may be posted from then on.
type RTSAttr struct {
	SendPSN     uint32 // 24 bits, drawn at random: late packets of an earlier connection then fit nowhere
	Timeout     uint8  // 1–31: nominally 4.096 µs × 2^Timeout for an answer; a ConnectX waits 8.192 µs × 2^max(Timeout, 16)
	RetryCount  uint8  // 0–6; 7 is refused: rxe retries for ever then
	RNRRetry    uint8  // 0–6; 7 is refused: it means for ever
	MaxRdAtomic uint8  // READs outstanding at once, at most the peer's MaxDestRdAtomic and Limits.MaxQPInitRdAtom
}

const (
	max24       = 1<<24 - 1
	defaultHops = 64
)

// Init brings the QP from RESET to INIT.
func (q *QP) Init(a InitAttr) error {
	const op = "verbs.QP.Init"
	if err := checkQPAccess(op, a.Access); err != nil {
		return err
	}
	return q.modify(op, func(b block) uint32 {
		b.put32(attrState, uint32(StateInit))
		b.put16(attrPKeyIndex, uint16(a.PKeyIndex))
		b.put8(attrPort, uint8(a.Port))
		b.put32(attrAccess, uint32(a.Access))
		return maskState | maskPKeyIndex | maskPort | maskAccess
	})
}

// checkQPAccess differs from a region's check: remote write over a QP needs nothing else.
func checkQPAccess(op string, a Access) error {
	if a&^(AccessLocalWrite|AccessRemoteWrite|AccessRemoteRead) != 0 {
		return oerr.Errorf(op, oerr.InvalidArgument, "access rights %#x are no rights of a QP", uint32(a))
	}
	return nil
}

// RTR brings the QP from INIT to RTR. On Ethernet the kernel resolves the peer's address: one that does not answer
// blocks for a second or more. Call it on a goroutine that may.
func (q *QP) RTR(a RTRAttr) error {
	const op = "verbs.QP.RTR"
	if err := a.validate(op); err != nil {
		return err
	}
	return q.modify(op, func(b block) uint32 {
		b.put32(attrState, uint32(StateRTR))
		b.put32(attrPathMTU, uint32(a.MTU))
		b.put32(attrDestQPN, a.DestQPN)
		b.put32(attrRQPSN, a.RecvPSN)
		b.put8(attrMaxDestRd, a.MaxDestRdAtomic)
		b.put8(attrMinRNR, a.MinRNRTimer)
		a.Path.encode(b, attrAH)
		return maskState | maskAV | maskPathMTU | maskDestQPN | maskRQPSN | maskMaxDestRd | maskMinRNR
	})
}

func (a RTRAttr) validate(op string) error {
	switch {
	case a.MTU.Bytes() == 0:
		return oerr.Errorf(op, oerr.InvalidArgument, "MTU code %d, expected 1 to 5", a.MTU)
	case a.DestQPN > max24 || a.RecvPSN > max24:
		return oerr.Errorf(op, oerr.InvalidArgument, "QP number %#x and PSN %#x, expected 24 bits", a.DestQPN, a.RecvPSN)
	case a.MinRNRTimer > 31:
		return oerr.Errorf(op, oerr.InvalidArgument, "RNR timer code %d, expected 0 to 31", a.MinRNRTimer)
	case a.Path.FlowLabel >= 1<<20 || a.Path.SL > 15:
		return oerr.Errorf(op, oerr.InvalidArgument, "flow label %#x and service level %d, expected 20 bits and 0 to 15", a.Path.FlowLabel, a.Path.SL)
	case a.Path.GIDIndex < 0 || a.Path.GIDIndex > 255 || a.Path.Port < 1 || a.Path.Port > 255:
		return oerr.Errorf(op, oerr.InvalidArgument, "GID index %d on port %d, expected 0 to 255 on 1 to 255", a.Path.GIDIndex, a.Path.Port)
	case a.Path.Global && a.Path.DGID.IsZero() || !a.Path.Global && a.Path.DLID == 0:
		return oerr.Errorf(op, oerr.InvalidArgument, "the path has no destination: a GID with Global, a LID without")
	}
	return nil
}

// encode writes struct ibv_ah_attr at off.
func (p Path) encode(b block, off int) {
	if p.Global {
		copy(b.bytes()[off+ahDGID:], p.DGID[:])
		b.put32(off+ahFlowLabel, p.FlowLabel)
		b.put8(off+ahSGIDIndex, uint8(p.GIDIndex))
		hops := p.HopLimit
		if hops == 0 {
			hops = defaultHops
		}
		b.put8(off+ahHopLimit, hops)
		b.put8(off+ahTrafficClass, p.TrafficClass)
		b.put8(off+ahIsGlobal, 1)
	}
	b.put16(off+ahDLID, p.DLID)
	b.put8(off+ahSL, p.SL)
	b.put8(off+ahPort, uint8(p.Port))
}

// RTS brings the QP from RTR to RTS.
func (q *QP) RTS(a RTSAttr) error {
	const op = "verbs.QP.RTS"
	switch {
	case a.SendPSN > max24:
		return oerr.Errorf(op, oerr.InvalidArgument, "PSN %#x, expected 24 bits", a.SendPSN)
	case a.Timeout < 1 || a.Timeout > 31:
		return oerr.Errorf(op, oerr.InvalidArgument, "timeout code %d, expected 1 to 31: 0 would wait for ever", a.Timeout)
	case a.RetryCount > 6 || a.RNRRetry > 6:
		return oerr.Errorf(op, oerr.InvalidArgument, "%d retries and %d RNR retries, expected at most 6: 7 may retry for ever", a.RetryCount, a.RNRRetry)
	}
	return q.modify(op, a.encode)
}

func (a RTSAttr) encode(b block) (mask uint32) {
	b.put32(attrState, uint32(StateRTS))
	b.put32(attrSQPSN, a.SendPSN)
	b.put8(attrTimeout, a.Timeout)
	b.put8(attrRetry, a.RetryCount)
	b.put8(attrRNRRetry, a.RNRRetry)
	b.put8(attrMaxRdAtomic, a.MaxRdAtomic)
	return maskState | maskSQPSN | maskTimeout | maskRetry | maskRNRRetry | maskMaxRdAtomic
}

// Fail brings the QP to ERR from any state: the adapter stops, and everything outstanding completes with an error,
// mostly StatusFlushed. The memory of a work request is free when its completion has been polled.
func (q *QP) Fail() error {
	return q.modify("verbs.QP.Fail", func(b block) uint32 {
		b.put32(attrState, uint32(StateErr))
		return maskState
	})
}

// Reset brings the QP to RESET from any state. Work that is outstanding is dropped without completions: drain after
// Fail first.
func (q *QP) Reset() error {
	return q.modify("verbs.QP.Reset", func(b block) uint32 {
		b.put32(attrState, uint32(StateReset))
		return maskState
	})
}

// modify writes a struct ibv_qp_attr with set, which returns the mask of what it set, and applies it.
func (q *QP) modify(op string, set func(block) uint32) error {
	q.change.Lock()
	defer q.change.Unlock()
	if q.node.isClosed() {
		return closed(op)
	}
	lib := q.pd.dev.lib
	b, err := lib.arena.get(sizeQPAttr)
	if err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	defer lib.arena.put(b)
	mask := set(b)
	if e := code(lib.sym.modifyQP, q.ptr, b.addr, uintptr(mask)); e != 0 {
		return oerr.E(op, kindOf(e), fmt.Errorf("QP %d of %s: %w", q.num, q.pd.dev.info.Name, e))
	}
	return nil
}

// State asks the device for the QP's state now.
func (q *QP) State() (State, error) {
	const op = "verbs.QP.State"
	q.change.Lock()
	defer q.change.Unlock()
	if q.node.isClosed() {
		return 0, closed(op)
	}
	lib := q.pd.dev.lib
	b, err := lib.arena.get(blockSize)
	if err != nil {
		return 0, oerr.E(op, oerr.Unavailable, err)
	}
	defer lib.arena.put(b)
	if e := lib.status(lib.sym.queryQP, q.ptr, b.addr, maskState, b.addr+blockSize/2); e != 0 {
		return 0, failed(op, e)
	}
	return State(b.int(attrState)), nil
}
