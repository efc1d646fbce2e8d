package s3rdma

import (
	"errors"
	"time"

	"objstore/admin"
	"objstore/s3/rdma/mover"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
)

// serveDirect lets other members order this node to place what it holds.
func (s *Service) serveDirect(c *clientRDMA) error {
	size, _ := s.deps.Settings.PlacementBytes()
	if size == 0 {
		s.deps.Log.Warn("RLIMIT_MEMLOCK leaves no memory for direct placement; gateways send this node's shards instead",
			"hint", "set LimitMEMLOCK=infinity in the systemd unit or run `ulimit -l unlimited`")
		return nil
	}
	d, err := direct.NewServer(direct.ServerConfig{Start: s.deps.StartID, Fabric: c.fabric, Shards: s.deps.Store,
		Orders: int(size / dc.SlotSize), Judge: c.server.Allow, RevocableOnly: s.deps.Settings.S3RDMADirect != "on",
		Failed: func(f direct.Failure) { s.directFailed(c, f) }})
	if err != nil {
		return err
	}
	c.direct = d
	d.Handle(s.deps.Handle)
	return nil
}

// directFailed logs what goes wrong between this node's adapter and a client that another node was asked by.
func (s *Service) directFailed(c *clientRDMA, f direct.Failure) {
	memory := f.Peer.GID.Addr().Unmap()
	if f.Reason == direct.ReasonDenied {
		s.deps.Log.Warn("direct placement denied, although the gateway node allowed the request", "audit", true, "gateway", f.Gateway,
			"access_key", f.AccessKey, "remote", f.Requester, "memory", memory, "reason", f.Err)
		return
	}
	cause := mover.CauseNoAnswer
	switch f.Reason {
	case direct.ReasonDelivery:
		cause = mover.CauseMTU
	case direct.ReasonAccess:
		cause = mover.CauseAccess
	}
	port := ""
	if at, ok := errors.AsType[*dc.PortError](f.Err); ok {
		port = at.Port
	}
	if c.firstOf(loggedFailure{memory, port, cause}, time.Now()) {
		s.deps.Log.Error("direct placement failed; the gateway node sends the data instead", "cause", cause, "client", memory, "port", port, "gateway", f.Gateway,
			"err", f.Err, "hint", cause.Hint(c.fabric.PortMTU(port)))
	}
}

// directInfo is what was counted of direct placement; nil when it is off.
func (c *clientRDMA) directInfo() *admin.S3RDMADirect {
	g, on := c.server.DirectStats()
	if !on {
		return nil
	}
	var s direct.ServerStats
	if c.direct != nil {
		s = c.direct.Stats()
	}
	if c.conns != nil {
		g.NotPlacedBytes["rc"] = c.conns.Stats().WrittenBytes
	}
	return &admin.S3RDMADirect{All: g.All, Partly: g.Partly, None: g.None, PlacedBytes: g.PlacedBytes, GatewayBytes: g.MovedBytes, Orders: g.Orders.Orders,
		NotPlaced: g.Orders.Failures, NotPlacedBytes: g.NotPlacedBytes, ServedBytes: s.Bytes, Served: s.Endings, ServedRefused: s.Reasons}
}
