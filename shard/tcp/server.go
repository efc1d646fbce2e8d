package tcp

import (
	"cmp"
	"context"
	"io"
	"net"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
)

// Defaults of ServerConfig.
const (
	DefaultServerIdle  = 5 * time.Minute  // between operations; longer than the client's, so that the client closes
	DefaultStreamIdle  = 10 * time.Minute // between the frames of one write: a slow S3 client
	DefaultFrameLimit  = 10 * time.Second // from a frame's header to its end, and to write an answer: a peer that hangs
	DefaultTicketLimit = 5 * time.Second  // from accept to the ticket
)

// ServerConfig configures a Server. Zero values take the defaults.
type ServerConfig struct {
	Tickets    *Tickets    // nil: no plaintext connections
	Mover      shard.Mover // nil: offers are refused, and nothing is offered
	Offers     *shard.Pool // memory for cells that are offered, apart from what is received into; needed with Mover
	Idle       time.Duration
	StreamIdle time.Duration
	FrameLimit time.Duration
	PauseLease time.Duration // a paused writer is dropped after this long without a renewal
	MaxPaused  int           // writers that have paused; one node may have three quarters of them
}

// Server answers shard connections with one node's drives.
type Server struct {
	ep   shard.Local
	pool *shard.Pool
	cfg  ServerConfig
	n    counters

	smallDrives driveSlots
	pulled      sharedPool // pool, for cells that are pulled
	offered     sharedPool // cfg.Offers
	paused      pausedTable

	abortWatchAfter time.Duration // watchAfter, except in tests
}

// NewServer returns a server of ep. pool is the memory for cells on their way in or out; nothing else may hold buffers
// of it while it waits for one. Its budget must allow two of 1 MiB.
func NewServer(ep shard.Local, pool *shard.Pool, cfg ServerConfig) (*Server, error) {
	if pool.Budget() < 2*maxData {
		return nil, oerr.Errorf("shard.tcp.server", oerr.InvalidArgument, "pool of %d bytes, expected at least %d", pool.Budget(), 2*maxData)
	}
	if cfg.Mover != nil && (cfg.Offers == nil || cfg.Offers == pool || cfg.Offers.Budget() < offerWindow*maxData) {
		return nil, oerr.Errorf("shard.tcp.server", oerr.InvalidArgument, "offers need a pool of their own of at least %d bytes", offerWindow*maxData)
	}
	cfg.Idle = cmp.Or(cfg.Idle, DefaultServerIdle)
	cfg.StreamIdle = cmp.Or(cfg.StreamIdle, DefaultStreamIdle)
	cfg.FrameLimit = cmp.Or(cfg.FrameLimit, DefaultFrameLimit)
	cfg.PauseLease = cmp.Or(cfg.PauseLease, DefaultPauseLease)
	s := &Server{ep: ep, pool: pool, cfg: cfg, abortWatchAfter: watchAfter,
		pulled: newSharedPool(pool), offered: newSharedPool(cfg.Offers)}
	s.paused.room, s.paused.lease = fair.New(int64(cmp.Or(cfg.MaxPaused, DefaultMaxPaused))), cfg.PauseLease
	s.paused.mu.writers = map[pausedKey]*pausedWriter{}
	return s, nil
}

// ServeConn serves a TLS connection of a member (wire.Server.HandleConn, wire.ALPNShard) until it ends or ctx does.
func (s *Server) ServeConn(ctx context.Context, c net.Conn, p wire.Peer) {
	s.serve(ctx, newLink(c), p.Node, nil)
}

// ServePlain serves a plaintext connection whose magic has been read (wire.Server.HandlePlain), after its ticket.
func (s *Server) ServePlain(ctx context.Context, c net.Conn) {
	l := newLink(c)
	c.SetDeadline(time.Now().Add(DefaultTicketLimit))
	var half [ticketHalf]byte
	if _, err := io.ReadFull(l.br, half[:]); err != nil || s.cfg.Tickets == nil {
		s.refuseTicket(c)
		return
	}
	node, proof, ok := s.cfg.Tickets.take(half)
	if !ok {
		s.refuseTicket(c)
		return
	}
	wire.Authenticated(ctx)
	s.serve(ctx, l, node, proof[:])
}

func (s *Server) refuseTicket(c net.Conn) {
	s.n.badTickets.Add(1)
	c.Close()
}
