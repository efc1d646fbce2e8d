package mover

import (
	"context"
	"errors"
	"net/netip"

	"objstore/internal/edge/clientwait"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

// markDirect lets probes extend a transfer whose HTTP connection is known to end at the client: it comes from the address
// of the memory, or the operator has ruled proxies out.
func (s *Server) markDirect(ctx context.Context, t *rdma.Transfer) {
	requester, err := requesterOf(t.Remote)
	ownAddress := err == nil && requester == netip.AddrFrom16(t.Token.GID).Unmap()
	if !t.Proxied && !s.rule.NoProbes && (ownAddress || s.rule.NoProxies) {
		clientwait.FromContext(ctx, t.Began).MarkDirect()
	}
}

// outOfTime reports whether a transfer ended, with nothing posted, because it was too slow or its turn did not come.
func outOfTime(err error) bool {
	return errors.Is(err, dc.ErrLate) || errors.Is(err, dc.ErrBusy) || errors.Is(err, dc.ErrStaging)
}
