package mover

import (
	"cmp"
	"context"
	"errors"
	"time"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard/dc"
	shardrc "objstore/shard/rc"
)

// keeper is what is used of *rc.Connections.
type keeper interface {
	Connect(ctx context.Context, o rc.Owner, p shardrc.Side) (ident.Node, ident.ID, shardrc.Side, error)
	Lease(ctx context.Context, node ident.Node, id ident.ID, o rc.Owner, w dc.Window, began time.Time) (leased, error)
}

// leased is what is used of an *rc.Lease.
type leased struct {
	order
	transfer rc.Transfer // nil if there are no bytes
	gid      [16]byte    // that the connection leads to
}

// kept is a keeper over *rc.Connections.
type kept struct{ *rc.Connections }

// Lease implements keeper.
func (k kept) Lease(ctx context.Context, node ident.Node, id ident.ID, o rc.Owner, w dc.Window, began time.Time) (leased, error) {
	l, err := k.Connections.Lease(ctx, node, id, o, w, began)
	if err != nil {
		return leased{}, err
	}
	return leased{l, l.Transfer, l.GID}, nil
}

// Connect implements rdma.Server. Whose memory a connection leads to is judged here, once: its requester's, as for a token.
func (s *Server) Connect(ctx context.Context, r *rdma.ConnectRequest) (rdma.Answer, error) {
	if s.keeper == nil {
		return rdma.Answer{}, s.rule.noDevice(r.Side.LID)
	}
	t := &rdma.Transfer{Remote: r.Remote, AccessKey: r.AccessKey, Token: rdma.Token{GID: r.Side.GID}}
	if no := s.judgeConnect(r); no != nil {
		if no.Denied {
			s.deps.Event(s.event(EventDenied, t, no))
		}
		return rdma.Answer{}, no
	}
	if no := s.checkPenalty(t); no != nil {
		return rdma.Answer{}, no
	}
	owner, err := ownerOf(r.AccessKey, r.Remote)
	if err != nil {
		return rdma.Answer{}, denied(ReasonAddress, "requester %q: %w", r.Remote, err)
	}
	p := r.Side
	node, id, side, err := s.keeper.Connect(ctx, owner, shardrc.Side{GID: verbs.GID(p.GID), LID: p.LID, QPN: p.QPN, PSN: p.PSN,
		MTU: verbs.MTUOf(p.MTU), RdAtomic: uint8(p.RdAtomic), Global: r.GRH})
	if err != nil {
		return rdma.Answer{}, s.connectRefusal(p.LID, err)
	}
	return rdma.Answer{Node: node, Conn: id, Side: rdma.Side{GID: side.GID, LID: side.LID, QPN: side.QPN, PSN: side.PSN, MTU: side.MTU.Bytes(),
		RdAtomic: int(side.RdAtomic)}, Path: rdma.PathOptions{TrafficClass: side.TrafficClass, ServiceLevel: side.ServiceLevel, GRH: side.Global,
		OtherPorts: side.OtherPorts}}, nil
}

// judgeConnect applies the address guard. Only InfiniBand ports connect to a peer with a LID.
func (s *Server) judgeConnect(r *rdma.ConnectRequest) *rdma.Refusal {
	if no := judgeUser(r.Networks, r.Side.GID, r.Side.LID != 0); no != nil {
		return no
	}
	if no := s.rule.judgeProxy(r.Side.GID, r.Proxied); no != nil {
		return no
	}
	if r.Side.LID != 0 {
		return s.rule.judgeLID(r.Side.LID)
	}
	return s.rule.judgeGID(r.Side.GID, r.Remote, s.deps.Node)
}

// connectRefusal explains why no connection was made. The transport reports a missing InfiniBand port as one that is down.
func (s *Server) connectRefusal(lid uint16, err error) *rdma.Refusal {
	reason := connectionReason(err)
	if reason == ReasonPortDown && lid != 0 && (s.deps.Fabric == nil || !s.deps.Fabric.InfiniBand()) {
		return noInfiniBandPath(lid)
	}
	return refusal(reason, err)
}

// acceptConnection is Accept for a token that names a connection.
func (s *Server) acceptConnection(ctx context.Context, t *rdma.Transfer) (rdma.Mover, error) {
	if s.keeper == nil {
		return nil, &rdma.Refusal{Reason: rdma.ReasonNoDevice}
	}
	if no := s.checkPenalty(t); no != nil {
		return nil, no
	}
	owner, err := ownerOf(t.AccessKey, t.Remote)
	if err != nil {
		return nil, denied(ReasonAddress, "requester %q: %w", t.Remote, err)
	}
	w := dc.Window{Addr: t.Token.Addr, Size: uint64(t.Token.Size), Key: verbs.RKey(t.Token.RKey)}
	lease, err := s.keeper.Lease(ctx, t.Token.Node, t.Token.Conn, owner, w, t.Began)
	if err != nil {
		no := refusal(connectionReason(err), err)
		if no.Denied {
			s.deps.Event(s.event(EventDenied, t, no))
		}
		return nil, no
	}
	// The user's networks may have changed since the connection was made.
	if no := cmp.Or(judgeUser(t.Networks, lease.gid, false), s.rule.judgeProxy(lease.gid, t.Proxied)); no != nil {
		_ = lease.Close() // nothing was posted
		return nil, no
	}
	named := *t
	named.Token.GID = lease.gid // for events
	s.markDirect(ctx, &named)
	return &transfer{s: s, o: lease.order, rc: lease.transfer, dma: lease.transfer, t: named, hungUp: ctx.Done()}, nil
}

func ownerOf(accessKey, remote string) (rc.Owner, error) {
	source, err := requesterOf(remote)
	return rc.Owner{AccessKey: accessKey, Source: source}, err
}

func connectionReason(err error) string {
	switch {
	case errors.Is(err, rc.ErrOtherNode):
		return ReasonOtherNode
	case errors.Is(err, rc.ErrOwner):
		return ReasonOwner
	case errors.Is(err, rc.ErrUnknown):
		return ReasonConnection
	case errors.Is(err, rc.ErrTooMany):
		return ReasonLimit
	case errors.Is(err, shardrc.ErrInUse):
		return ReasonBusy
	}
	return leaseReason(err)
}
