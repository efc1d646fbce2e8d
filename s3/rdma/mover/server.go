package mover

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard/dc"
	"objstore/shard/dc/direct"
)

// EventKind says what an Event is about.
type EventKind uint8

// The kinds.
const (
	EventFailed  EventKind = iota + 1 // a transfer failed; Cause says why
	EventPenalty                      // an access key is declined at one address for Event.Penalty
	EventDenied                       // a token named memory that is not the requester's
)

// Event is something an operator should hear of.
type Event struct {
	Kind      EventKind
	Cause     Cause
	Memory    netip.Addr // where the token's memory is
	Port      string     // of EventFailed: this node's port, as device:port; empty if the failure came before any batch
	MTU       int        // of EventFailed: for Cause.Hint
	Remote    string     // the HTTP connection's other end
	AccessKey string
	Err       error
	Penalty   time.Duration // of EventPenalty
}

// Deps is what a Server works with.
type Deps struct {
	Fabric      *dc.Fabric            // nil: no adapter has DC
	Direct      *direct.Gateway       // has nodes place the bodies of GETs themselves; nil: every body goes through this node
	Connections *rc.Connections       // nil: none can be made
	Node        func(netip.Addr) bool // addresses of the cluster's nodes; it does not block
	Event       func(Event)           // must not block; may be nil
	Now         func() time.Time      // may be nil

	// RevocableOnly limits Direct to requests that promise to revoke their keys.
	RevocableOnly bool
}

// Server accepts transfers.
type Server struct {
	rule      Rule
	deps      Deps
	penalties *penalties
	keeper    keeper // of connections; nil: none can be made
	directed  directCounts
}

var _ rdma.Server = (*Server)(nil)

// New makes a server. It owns neither the fabric nor the connections.
func New(rule Rule, deps Deps) *Server {
	if deps.Event == nil {
		deps.Event = func(Event) {}
	}
	if deps.Now == nil {
		deps.Now = time.Now
	}
	s := &Server{rule: rule, deps: deps, penalties: newPenalties()}
	if deps.Connections != nil {
		s.keeper = kept{deps.Connections}
	}
	return s
}

// Accept implements rdma.Server.
func (s *Server) Accept(ctx context.Context, t *rdma.Transfer) (rdma.Mover, error) {
	if t.Token.Kind == rdma.RC {
		return s.acceptConnection(ctx, t)
	}
	if s.deps.Fabric == nil {
		return nil, s.rule.noDevice(t.Token.LID)
	}
	infiniBand := s.deps.Fabric.InfiniBand()
	if no := s.judge(t, infiniBand); no != nil {
		if no.Denied {
			s.deps.Event(s.event(EventDenied, t, no))
		}
		return nil, no
	}
	if no := s.checkPenalty(t); no != nil {
		return nil, no
	}
	s.markDirect(ctx, t)
	if t.Token.Size == 0 {
		return empty{s}, nil // a GET of an empty object moves nothing, and one of more bytes does not fit
	}
	if !infiniBand && t.Token.LID != 0 { // the GID has passed the address guard, and a LID means nothing on Ethernet
		routed := *t
		routed.Token.LID = 0
		t = &routed
	}
	m, err := s.lease(ctx, t)
	if err != nil {
		return nil, err
	}
	return s.withPlacement(ctx, m), nil
}

// judge says whether the memory that a token names is the requester's.
func (s *Server) judge(t *rdma.Transfer, infiniBand bool) *rdma.Refusal {
	if no := judgeUser(t.Networks, t.Token.GID, infiniBand && t.Token.LID != 0); no != nil {
		return no
	}
	if no := s.rule.judgeProxy(t.Token.GID, t.Proxied); no != nil {
		return no
	}
	return s.rule.judge(&t.Token, t.Remote, infiniBand, s.deps.Node)
}

// lease takes what a transfer through this node needs. The error is a *rdma.Refusal.
func (s *Server) lease(ctx context.Context, t *rdma.Transfer) (*transfer, error) {
	o, err := s.deps.Fabric.Lease(ctx, specOf(t))
	if err != nil {
		return nil, refusal(leaseReason(err), err)
	}
	confirm := func() error { return clientwait.FromContext(ctx, t.Began).Confirm(ctx) }
	return &transfer{s: s, o: o, dc: o, dma: o, t: *t, hungUp: ctx.Done(), confirm: confirm}, nil
}

// specOf describes an accepted transfer. Only InfiniBand ports serve a peer with a LID.
func specOf(t *rdma.Transfer) dc.Spec {
	// A revocable key that refuses the closing READ has been revoked. That must not be remembered
	// as a client that forbids READs.
	mustRead := t.Relaxed || t.Promise.Revocable
	return dc.Spec{Began: t.Began,
		Peer:   dc.Peer{GID: verbs.GID(t.Token.GID), LID: t.Token.LID, Global: t.Token.GRH, Target: t.Token.DCT},
		Window: dc.Window{Addr: t.Token.Addr, Size: uint64(t.Token.Size), Key: verbs.RKey(t.Token.RKey), Relaxed: mustRead}}
}

// refusal classifies a transport's refusal by its reason.
func refusal(reason string, err error) *rdma.Refusal {
	no := &rdma.Refusal{Reason: reason, Err: err}
	switch reason {
	case ReasonBusy, ReasonStaging, ReasonLimit:
		no.Overload = true
	case ReasonLate:
		return rdma.Late(err)
	case ReasonOwner:
		no.Denied, no.Advice = true, rc.ErrOwner.Error()
	case ReasonSelfTest:
		no.Advice = "the node's RDMA port failed its self-test; objstore admin info shows why"
	case ReasonUnreachable:
		no.Advice = "the node has no route to the client's RDMA address, or uses the other IP version; " +
			"if the client's port has both versions, name its other address"
	}
	return no
}

func leaseReason(err error) string {
	switch {
	case errors.Is(err, dc.ErrSelfTest): // comes together with ErrDown
		return ReasonSelfTest
	case errors.Is(err, dc.ErrBusy):
		return ReasonBusy
	case errors.Is(err, dc.ErrStaging):
		return ReasonStaging
	case errors.Is(err, dc.ErrUnreachable):
		return ReasonUnreachable
	case errors.Is(err, dc.ErrDown):
		return ReasonPortDown
	}
	return ReasonLate
}

func (s *Server) event(kind EventKind, t *rdma.Transfer, err error) Event {
	return Event{Kind: kind, Memory: netip.AddrFrom16(t.Token.GID).Unmap(), Remote: t.Remote, AccessKey: t.AccessKey, Err: err}
}
