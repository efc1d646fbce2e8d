package direct

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/dc"
)

// shareWait is how long an order waits for its client's share, at most.
const shareWait = 500 * time.Millisecond

// maxAwaitedSlots is enough to place a large order in a few steps.
const maxAwaitedSlots = 4

// shareFactor lets a lone client use 7/8 of the placement pool. The rest is for the next client,
// because orders for an unreachable client hold their slots for the whole Budget.
const shareFactor = 7

// reserveWait bounds the wait for staging memory that a port's self-test is using.
const reserveWait = 30 * time.Second

// Failure is an order that an operator of this node should hear of: one that its own rule forbids although a gateway has
// let the request pass (ReasonDenied), or one whose writes failed (ReasonDelivery, ReasonNoAnswer, ReasonAccess).
type Failure struct {
	Reason    Reason
	Gateway   ident.Node
	Requester netip.Addr
	AccessKey string
	Peer      dc.Peer
	Err       error
}

// ServerConfig is what a Server works with. Everything but Failed must be set.
type ServerConfig struct {
	Start  ident.ID       // of this process
	Fabric *dc.Fabric     // not owned
	Shards shard.Endpoint // this node's drives
	// Orders bounds the placements that are carried out at one time. NewServer reserves 1 MiB of the
	// fabric's staging memory for each, but at most half of it.
	Orders int
	// Judge asks this node's own rule whether memory at peer may be touched for a requester. It must not block.
	Judge  func(peer dc.Peer, requester netip.Addr) error
	Failed func(Failure) // must not block; may be nil
	// RevocableOnly refuses orders for clients that have not promised to revoke their keys.
	RevocableOnly bool
}

// Server carries out the orders of gateways.
type Server struct {
	cfg     ServerConfig
	epoch   time.Time // the clock shows the time since
	pool    *dc.PlacementPool
	shares  *fair.Pool // the slots of pool, by client address
	running *running
	n       struct {
		endings [dc.Unknown + 1]atomic.Int64
		reasons [reasons]atomic.Int64
		bytes   atomic.Int64
	}
}

// NewServer returns a server. Register its handlers with Handle.
func NewServer(cfg ServerConfig) (*Server, error) {
	if cfg.Fabric == nil || cfg.Shards == nil || cfg.Judge == nil || cfg.Start.IsZero() || cfg.Orders < 1 {
		return nil, oerr.Errorf("direct.server", oerr.InvalidArgument, "fabric, shards, rule, start id and at least one order must be given")
	}
	if cfg.Failed == nil {
		cfg.Failed = func(Failure) {}
	}
	ctx, cancel := context.WithTimeout(context.Background(), reserveWait)
	defer cancel()
	pool, err := cfg.Fabric.ReservePlacementPool(ctx, cfg.Orders)
	if err != nil {
		return nil, oerr.E("direct.server", oerr.Unavailable, err)
	}
	shares := fair.NewWithFactor(int64(pool.Slots()), shareFactor)
	return &Server{cfg: cfg, epoch: time.Now(), pool: pool, shares: shares, running: newRunning()}, nil
}

// Handle registers the server's methods for members of the cluster.
func (s *Server) Handle(register func(wire.Method, wire.Role, wire.Handler)) {
	register(wire.MethodDirectPlace, wire.RoleNode, s.place)
	register(wire.MethodDirectCancel, wire.RoleNode, s.cancel)
}

func (s *Server) clock() time.Duration { return time.Since(s.epoch) }

// place answers one order. An error, other than an answer, says that nothing was posted.
func (s *Server) place(ctx context.Context, from wire.Peer, req []byte) ([]byte, error) {
	began := time.Now()
	o, err := parseOrder(req)
	if err != nil {
		return nil, err
	}
	ending, reason, err := s.carryOut(ctx, from.Node, o, began)
	a := answer{ending: ending, reason: reason, start: s.cfg.Start}
	if err != nil {
		a.detail = oerr.Message(err)
	}
	if !o.probe {
		s.report(from.Node, o, &a, err)
	} else if errors.Is(err, dc.ErrStopped) && errors.Is(err, context.DeadlineExceeded) {
		// An adapter that retries for longer than the Budget never fails an order itself.
		s.cfg.Failed(Failure{ReasonNoAnswer, from.Node, o.requester, o.accessKey, o.peer, err})
	}
	a.clock = s.clock()
	return appendAnswer(make([]byte, 0, answerFixed+len(a.detail)), &a), nil
}

// report counts an order, and tells the operator of its failure.
func (s *Server) report(from ident.Node, o *order, a *answer, err error) {
	if a.ending == dc.Completed {
		s.n.bytes.Add(placedBytes(o.placements))
	} else {
		s.n.reasons[a.reason].Add(1)
	}
	switch a.reason {
	case ReasonDenied, ReasonDelivery, ReasonNoAnswer, ReasonAccess:
		// A revoked key is no failure. If the key was wrong, the gateway's own write reports that.
		if a.reason != ReasonAccess || !o.revocable {
			s.cfg.Failed(Failure{a.reason, from, o.requester, o.accessKey, o.peer, err})
		}
	}
	s.n.endings[a.ending].Add(1)
}

func (s *Server) carryOut(ctx context.Context, from ident.Node, o *order, began time.Time) (dc.Ending, Reason, error) {
	if s.cfg.RevocableOnly && !o.revocable {
		return dc.NonePosted, ReasonOff, nil
	}
	if o.start != s.cfg.Start {
		return dc.NonePosted, ReasonClock, nil
	}
	// What the order took to get here, and to be looked at, is over.
	budget := min(o.remaining, o.clock+o.remaining-s.clock())
	if budget <= 0 {
		return dc.NonePosted, ReasonLate, nil
	}
	if err := s.cfg.Judge(o.peer, o.requester); err != nil {
		return dc.NonePosted, ReasonDenied, err
	}
	spec := dc.Spec{Peer: o.peer, Window: o.window, Began: began, Budget: budget}
	if o.probe {
		if err := s.cfg.Fabric.Probe(ctx, spec); err != nil {
			return dc.NonePosted, reasonFor(err), err
		}
		return dc.Completed, ReasonNone, nil
	}
	ctx, leave := s.running.enter(ctx, transferKey{from, o.transfer})
	defer leave()
	slots, err := s.takeSlots(ctx, o.peer.Address(), s.pool.SlotsFor(min(readBytes(o.placements), maxOrderBytes)), min(shareWait, budget))
	if err != nil {
		if ctx.Err() != nil {
			return dc.NonePosted, ReasonStopped, ctx.Err()
		}
		return dc.NonePosted, ReasonBusy, fmt.Errorf("the client's share of %d MiB of staging memory is in use", s.pool.Slots())
	}
	defer slots.Release()
	ending, err := s.cfg.Fabric.PlaceFrom(ctx, spec, func(ctx context.Context, send dc.SendFunc) error {
		return s.placeAll(ctx, int(slots.Size()), o.placements, send)
	})
	if ending == dc.Completed {
		return ending, ReasonNone, nil
	}
	return ending, reasonFor(err), err
}

// takeSlots takes want slots of a client's share, but waits for at most maxAwaitedSlots. A batch
// that exceeds the share, or that has waited for half of the time, takes one slot instead.
func (s *Server) takeSlots(ctx context.Context, client string, want int, wait time.Duration) (fair.Lease, error) {
	if lease, ok := s.shares.TryAcquire(client, int64(want)); ok {
		return lease, nil
	}
	want = min(want, maxAwaitedSlots)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if want > 1 {
		half, cancel := context.WithTimeout(ctx, wait/2)
		defer cancel()
		if lease, err := s.shares.Acquire(half, client, int64(want)); err == nil || ctx.Err() != nil {
			return lease, err
		}
	}
	return s.shares.Acquire(ctx, client, 1)
}

// cancel is a one-way message: the transfer's id. It does not wait.
func (s *Server) cancel(_ context.Context, from wire.Peer, req []byte) ([]byte, error) {
	if len(req) != len(ident.ID{}) {
		return nil, oerr.Errorf("direct.cancel", oerr.InvalidArgument, "read %d bytes, expected %d", len(req), len(ident.ID{}))
	}
	s.running.cancel(transferKey{from.Node, ident.ID(req)})
	return nil, nil
}

// ServerStats counts since the start what a node did for gateways.
type ServerStats struct {
	Bytes   int64            // written to clients, of orders that were completed
	Endings map[string]int64 // orders
	Reasons map[string]int64 // of orders that were not completed
}

// Stats returns the counts now.
func (s *Server) Stats() ServerStats {
	st := ServerStats{Bytes: s.n.bytes.Load(), Endings: map[string]int64{}, Reasons: map[string]int64{}}
	for e := dc.Completed; e <= dc.Unknown; e++ {
		st.Endings[e.String()] = s.n.endings[e].Load()
	}
	for _, r := range Reasons() {
		if n := s.n.reasons[r].Load(); n > 0 {
			st.Reasons[r.String()] = n
		}
	}
	return st
}
