package rc

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/staged"
)

const (
	// transfersPerTrial is how many transfers must avoid a failed path before one tests it. A test
	// can cost two declines, so fewer than 5 % of requests see one.
	transfersPerTrial = 50
	// trialLimit bounds a test, which delays a request.
	trialLimit = 2 * time.Second
)

var errOtherPort = errors.New("the client should connect through another port")

type port = clientport.Port[*opened]

// spread counts each client's connections on each port.
//
// A connection stays on its port, and clients keep busy connections for ever. The only way to move
// traffic is therefore to end a connection between two transfers; its client then makes another.
// The node does that to leave a failed port, to test one, and to even out the ports afterwards.
type spread struct {
	mu struct {
		sync.Mutex
		clients map[clientport.Client]*clientLoad // only those with a connection
	}
}

type clientLoad struct {
	conns     []int     // by port index
	nextTrial time.Time // no connection is ended for a test before then
}

// assignment is the port of one connection. It counts from before the connection is made, so that
// concurrent ones spread too.
type assignment struct {
	f      *Fabric
	port   *port
	to     clientport.Dest
	caller string // the client's address, for its shares
	others int    // further ports that may serve the client

	trial    bool // the port is avoided, and this connection tests it
	used     bool // a transfer has begun; both belong to whoever has claimed the connection
	released bool // guarded by spread.mu
}

// assign picks an avoided port whose test is due, or else the best port with the fewest
// connections of this client. Call release.
func (f *Fabric) assign(choice clientport.Choice[*opened], to clientport.Dest) *assignment {
	at := &assignment{f: f, to: to, caller: to.Client().String(), others: choice.Usable - 1}
	for _, p := range choice.Avoided {
		if f.ports.Health.ClaimRetry(p.PathTo(to), transfersPerTrial) {
			at.port, at.trial = p, true
			break
		}
	}
	s := &f.spread
	s.mu.Lock()
	defer s.mu.Unlock()
	load := s.mu.clients[to.Client()]
	if load == nil {
		load = &clientLoad{conns: make([]int, len(f.ports.Ports))}
		s.mu.clients[to.Client()] = load
	}
	if !at.trial {
		at.port = load.least(choice.Best)
	}
	load.conns[at.port.Index]++
	return at
}

// least returns one of the ports with the fewest connections, at random.
func (l *clientLoad) least(ports []*port) *port {
	start := rand.IntN(len(ports))
	return slices.MinFunc(slices.Concat(ports[start:], ports[:start]), func(a, b *port) int {
		return l.conns[a.Index] - l.conns[b.Index]
	})
}

// release stops counting the connection. It may be called again.
func (at *assignment) release() {
	at.f.spread.mu.Lock()
	defer at.f.spread.mu.Unlock()
	at.releaseLocked()
}

func (at *assignment) releaseLocked() {
	if at.released {
		return
	}
	at.released = true
	clients, client := at.f.spread.mu.clients, at.to.Client()
	clients[client].conns[at.port.Index]--
	if slices.Max(clients[client].conns) == 0 {
		delete(clients, client)
	}
}

// shouldMove reports whether the connection should end instead of carrying its next transfer. If
// so, it is no longer counted. Some clients repeat a request only once, so a new
// connection moves only off a port that must not be used.
func (at *assignment) shouldMove() bool {
	f, first := at.f, !at.used
	at.used = true
	if len(f.ports.Ports) == 1 {
		return false
	}
	choice, err := f.ports.Choose(at.to)
	if err != nil || choice.Failing {
		return false
	}
	if !slices.Contains(choice.Best, at.port) {
		return true
	}
	trialDue := false
	for _, p := range choice.Avoided {
		trialDue = f.ports.Health.Spare(p.PathTo(at.to), transfersPerTrial) || trialDue
	}
	f.spread.mu.Lock()
	defer f.spread.mu.Unlock()
	if first || at.released {
		return false
	}
	load, now := f.spread.mu.clients[at.to.Client()], time.Now()
	if trialDue && !now.Before(load.nextTrial) {
		load.nextTrial = now.Add(f.cfg.RetryPause)
	} else if load.conns[at.port.Index]-load.conns[load.least(choice.Best).Index] < 2 {
		return false
	}
	at.releaseLocked()
	return true
}

// checkPath returns why the connection must end before the transfer begins, or nil. Nothing has
// touched the client's memory then, so the request can be declined instead of failed.
func (t *Transfer) checkPath(ctx context.Context) error {
	at := t.c.at
	if at.trial {
		at.trial, at.used = false, true
		ctx, cancel := context.WithTimeout(ctx, trialLimit)
		defer cancel()
		return t.attempt(ctx, func() error { return t.writeNothing(ctx) })
	}
	if at.shouldMove() {
		return errOtherPort
	}
	return nil
}

// writeNothing sends a WRITE of no bytes, which the client's adapter acknowledges without checking
// the key (IBTA C9-88). It names no memory, so it needs no draining after an error.
func (t *Transfer) writeNothing(ctx context.Context) error {
	posted, err := t.c.qp.Post(verbs.SendWR{Op: verbs.OpWrite, Remote: verbs.Remote{Addr: t.win.Addr, Key: t.win.Key}})
	if err == nil {
		_, err = t.await(ctx, posted)
	}
	return err
}

// executeOnPath implements staged.Link for a client's connection.
func (t *Transfer) executeOnPath(ctx context.Context, postBy time.Time, batch []staged.Request) error {
	err := t.attempt(ctx, func() error { return t.execute(ctx, postBy, batch) })
	if err == nil {
		t.c.at.port.Bytes.Add(clientport.BytesOf(batch))
	}
	return err
}

func (t *Transfer) attempt(ctx context.Context, run func() error) error {
	at := t.c.at
	return t.c.f.ports.Health.Attempt(ctx, at.port.PathTo(at.to), clientport.AnyConnection, run)
}
