package mover

import (
	"context"
	"errors"
	"fmt"
	"io"

	"objstore/internal/edge/clientwait"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard"
	"objstore/shard/dc"
	shardrc "objstore/shard/rc"
)

// Cause is what a failed transfer most likely means, as a metric's label.
type Cause string

// The causes.
const (
	CauseMTU      Cause = "mtu"           // both sides' RDMA MTUs differ, or the client forbids what its token promises
	CauseNoAnswer Cause = "no_answer"     // nobody answered: another DC access key, a client that is gone, or no way there
	CauseAccess   Cause = "remote_access" // the client's memory refused: deregistered, or never what the token said
	CauseReceive  Cause = "no_receive"    // over a connection: the client posted no receive for the last write of a GET
	CauseStopped  Cause = "stopped"       // time was up, or the client closed its HTTP connection
	CauseLate     Cause = "late"          // the body was not ready in time to post its last bytes
	CauseBusy     Cause = "busy"          // no initiator or staging memory became free in time
	CausePortDown Cause = "port_down"     // this node's port or adapter failed
	CauseWindow   Cause = "window"        // more bytes than the token's window
	CauseOther    Cause = "other"
)

// Hint says what an operator can do about a cause.
func (c Cause) Hint(mtu int) string {
	switch c {
	case CauseMTU:
		if mtu == 0 { // no port has DC, and RC negotiates the MTU
			return "the client's queue pair has another MTU than was agreed, or forbids the access that its token promises"
		}
		return fmt.Sprintf("this node's port has active_mtu %d, and DC needs the same RDMA MTU on all nodes and clients; "+
			"ibv_devinfo shows it, and objstore admin info names a node that differs", mtu)
	case CauseNoAnswer:
		return "compare the client's DC access key with OBJ_S3_RDMA_DC_KEY, then the route and traffic class between both ports; a client that died looks the same"
	case CauseAccess:
		return "the client's memory was not, or no longer, registered for what its token says"
	case CauseReceive:
		return "a client that gets over a connection has to post a receive before each GET (docs/rdma-protocol.md#rc-connections)"
	case CausePortDown:
		return "the node's RDMA port or adapter failed; objstore admin info shows why"
	case CauseLate:
		return rdma.Late(nil).Advice
	case CauseBusy:
		return "no DC initiator or staging memory became free in time; send fewer requests at once, or raise OBJ_S3_RDMA_BUFFER_BYTES"
	case CauseStopped:
		return "the client hung up or did not acknowledge a probe, or a work request did not complete in time"
	}
	return ""
}

func causeOf(err error) Cause {
	switch {
	case errors.Is(err, dc.ErrDown): // first: it may quote the status of a failed self-test
		return CausePortDown
	case errors.Is(err, clientwait.ErrPaused):
		return CauseLate
	case errors.Is(err, dc.ErrNotDelivered), errors.Is(err, verbs.StatusRemoteInvalid):
		return CauseMTU
	case errors.Is(err, verbs.StatusRetryExceeded):
		return CauseNoAnswer
	case errors.Is(err, verbs.StatusRemoteAccess):
		return CauseAccess
	case errors.Is(err, verbs.StatusRNRRetryExceeded):
		return CauseReceive
	case errors.Is(err, dc.ErrStopped):
		return CauseStopped
	case errors.Is(err, dc.ErrBusy), errors.Is(err, dc.ErrStaging):
		return CauseBusy
	case outOfTime(err):
		return CauseLate
	case errors.Is(err, dc.ErrWindow):
		return CauseWindow
	case errors.Is(err, verbs.StatusFlushed) && !errors.Is(err, shardrc.ErrGone):
		return CausePortDown // a failing adapter flushes its queues before its event is read
	}
	return CauseOther
}

// order is a *dc.Order or a *rc.Lease.
type order interface {
	io.Reader
	io.Writer
	Close() error
}

// transfer is one body on its way.
type transfer struct {
	s       *Server
	o       order
	dc      *dc.Order   // the same, when it is one
	rc      rc.Transfer // the same, when it is over a connection and has bytes
	dma     adapterBody // the same, unless it has no bytes
	t       rdma.Transfer
	hungUp  <-chan struct{} // closed when the client has left
	confirm func() error    // DC only: fails if the client has closed its connection
	placed  int64           // bytes that storage nodes wrote
	detour  shard.Detour    // DC only: why a GET does not qualify for direct placement
	closed  bool
	result  error // of closing o
}

// Read implements rdma.Mover.
func (m *transfer) Read(p []byte) (int, error) {
	n, err := m.o.Read(p)
	if err != nil && err != io.EOF {
		err = m.failed(err)
	}
	return n, err
}

// Write implements rdma.Mover.
func (m *transfer) Write(p []byte) (int, error) {
	n, err := m.o.Write(p)
	return n, m.failed(err)
}

// Close implements rdma.Mover.
func (m *transfer) Close() error {
	err := m.o.Close()
	if !m.closed {
		m.closed, m.result = true, err
		m.ended(err)
		if err == nil && m.detour != shard.NoDetour {
			m.s.directed.detours[m.detour].Add(m.dc.Written())
		}
	}
	return m.failed(err)
}

// WritesEnded implements rdma.Mover.
func (m *transfer) WritesEnded() bool {
	if m.dc != nil {
		return m.dc.Settled()
	}
	return m.closed && (m.result == nil || outOfTime(m.result))
}

// BytesPlaced implements rdma.Mover.
func (m *transfer) BytesPlaced() int64 { return m.placed }

func (m *transfer) ended(err error) {
	if err == nil || causeOf(err) == CauseStopped && errors.Is(err, context.Canceled) { // a hang-up is no failure
		return
	}
	if m.revoked(err) {
		return
	}
	e := m.s.event(EventFailed, &m.t, err)
	e.Cause, e.MTU = causeOf(err), m.mtu(err)
	if at, ok := errors.AsType[*dc.PortError](err); ok {
		e.Port = at.Port
	}
	m.s.deps.Event(e)
	if !m.badToken(e.Cause) {
		return
	}
	if e.Penalty = m.s.penalties.record(clientOf(&m.t), m.t.Began, m.s.deps.Now()); e.Penalty > 0 {
		e.Kind = EventPenalty
		m.s.deps.Event(e)
	}
}

// failed gives an error the kind that is answered 500: whatever went wrong on this way, the request itself was right.
func (s *Server) failed(err error, mtu int) error {
	if outOfTime(err) { // answered 503: a retry, or HTTP, may succeed
		return refusal(leaseReason(err), err)
	}
	cause := causeOf(err)
	return oerr.E("rdma.transfer", oerr.Internal, &rdma.Failure{Reason: string(cause), Advice: cause.Hint(mtu), Err: err})
}

// empty is a transfer of no bytes.
type empty struct{ s *Server }

func (empty) Read([]byte) (int, error)    { return 0, io.EOF }
func (e empty) Write([]byte) (int, error) { return 0, e.s.failed(dc.ErrWindow, 0) }
func (empty) Close() error                { return nil }
func (empty) WritesEnded() bool           { return true }
func (empty) BytesPlaced() int64          { return 0 }
func (empty) DMA() shard.GatherWriter     { return nil }
func (empty) Placer() shard.Placer        { return nil }
func (empty) SetLength(int64)             {}

func (empty) Scatter([]shard.Destination) error {
	return &rdma.Refusal{Reason: rdma.ReasonOperation}
}
