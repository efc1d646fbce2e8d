package mover

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/shard/dc"
	shardrc "objstore/shard/rc"
)

const reasonOtherHost = "other_host"

// Probe tests whether the port in a token answers, under the address guards of a transfer. It
// returns this node's class if the token is for DC and the class is known. An error is a
// *rdma.Refusal. It raises no event, because most ports of a GPU host are expected to fail.
func (s *Server) Probe(ctx context.Context, t *rdma.Transfer, nonce []byte) (*rdma.PathOptions, error) {
	if t.Token.Kind == rdma.RC {
		return nil, s.probeConnection(ctx, t)
	}
	if s.deps.Fabric == nil {
		return nil, s.rule.noDevice(t.Token.LID)
	}
	infiniBand := s.deps.Fabric.InfiniBand()
	if no := s.judge(t, infiniBand); no != nil {
		return nil, no
	}
	spec := specOf(t)
	if !infiniBand { // only on a trusted fabric may a key be tried without a penalty
		spec.Peer.LID, nonce = 0, nil
	}
	class, err := s.deps.Fabric.ProbePort(ctx, spec.Peer, spec.Window, nonce)
	if err != nil || class.Warning != "" {
		return nil, probeRefusal(err)
	}
	return &rdma.PathOptions{TrafficClass: class.TrafficClass, ServiceLevel: class.ServiceLevel}, nil
}

// MTUTo returns the RDMA MTU in bytes that the port in a DC token must have, or 0 if that is unknown.
func (s *Server) MTUTo(t rdma.Token) int {
	if t.Kind == rdma.RC || s.deps.Fabric == nil {
		return 0
	}
	peer := specOf(&rdma.Transfer{Token: t}).Peer
	if !s.deps.Fabric.InfiniBand() {
		peer.LID = 0
	}
	return s.deps.Fabric.MTUTo(peer)
}

func (s *Server) probeConnection(ctx context.Context, t *rdma.Transfer) error {
	if s.deps.Connections == nil {
		return &rdma.Refusal{Reason: rdma.ReasonNoDevice}
	}
	owner, err := ownerOf(t.AccessKey, t.Remote)
	if err != nil {
		return denied(ReasonAddress, "requester %q: %w", t.Remote, err)
	}
	lease, err := s.deps.Connections.Lease(ctx, t.Token.Node, t.Token.Conn, owner, dc.Window{}, t.Began)
	if err != nil {
		return probeRefusal(err)
	}
	defer func() { _ = lease.Close() }() // it has no bytes
	if no := cmp.Or(judgeUser(t.Networks, lease.GID, false), s.rule.judgeProxy(lease.GID, t.Proxied)); no != nil {
		return no
	}
	return probeRefusal(lease.Probe(ctx, specOf(t).Window))
}

// probeRefusal explains a probe's error, which may join those of several ports. If one of them was
// too busy to wait, the result is unknown.
func probeRefusal(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, dc.ErrBusy):
		return refusal(ReasonBusy, err)
	case errors.Is(err, portprobe.ErrOtherHost):
		return declined(reasonOtherHost, "%w", portprobe.ErrOtherHost)
	}
	cause := causeOf(err)
	if errors.Is(err, portprobe.ErrNoAnswer) {
		cause = CauseNoAnswer
	} else if cause != CauseNoAnswer && errors.Is(err, shardrc.ErrGone) {
		return refusal(ReasonConnection, err)
	} else if reason := connectionReason(err); reason != ReasonLate { // which is its default
		return refusal(reason, err)
	}
	advice := cause.Hint(0)
	if status, ok := errors.AsType[verbs.Status](err); ok && cause == CauseOther { // no log has a probe's status
		advice = fmt.Sprintf("the node's adapter reported an error (%v); on the node, read objstore's log and dmesg", status)
	}
	return &rdma.Refusal{Reason: string(cause), Err: err, Advice: advice}
}
