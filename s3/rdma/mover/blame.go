package mover

import (
	"errors"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/shard/dc"
)

// failed is Server.failed for an error of this transfer, marked if its client can have caused it.
func (m *transfer) failed(err error) error {
	if err == nil {
		return nil
	}
	if m.byClient(err) {
		err = oerr.ByClient(err)
	}
	return m.s.failed(err, m.mtu(err))
}

// byClient reports whether a client can cause the error on a healthy node.
//
// That includes getting no answer, although a silent port of this node looks the same. The node
// tells them apart by probing other nodes. Errors that nobody has classified are the node's.
func (m *transfer) byClient(err error) bool {
	if errors.Is(err, dc.ErrDown) || errors.Is(err, dc.ErrStuck) {
		return false
	}
	switch causeOf(err) {
	case CauseMTU, CauseNoAnswer, CauseAccess, CauseReceive, CauseStopped, CauseLate:
		return true
	case CausePortDown: // only flushed; a client fails an RC queue pair by sending to it
		return m.dc == nil
	}
	status, _ := errors.AsType[verbs.Status](err)
	return status == verbs.StatusRemoteOperation || status == verbs.StatusRemoteAborted ||
		status == verbs.StatusBadResponse
}

// mtu returns the RDMA MTU of the port on which a DC transfer failed. It is 0 for RC, which
// negotiates the MTU.
func (m *transfer) mtu(err error) int {
	if m.dc == nil {
		return 0
	}
	if at, ok := errors.AsType[*dc.PortError](err); ok {
		return m.s.deps.Fabric.PortMTU(at.Port)
	}
	return m.s.deps.Fabric.MTU()
}
