package rc

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"sync"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/s3/rdma"
	"objstore/shard"
	"objstore/shard/dc"
	"objstore/shard/rc"
)

// DefaultLimit is how many connections a node allows, those being made included.
const DefaultLimit = 1024

const sweepEvery = 5 * time.Second

// What Lease and Connect refuse with, besides the errors of shard/rc and shard/dc.
var (
	ErrUnknown   = errors.New("there is no such connection: it failed, was idle for a minute, or the node was restarted")
	ErrOtherNode = errors.New("the connection is with another node")
	ErrOwner     = errors.New("the connection belongs to another access key or address")
	ErrTooMany   = errors.New("there are too many connections")

	errIdle  = errors.New("it was idle")
	errRoom  = errors.New("its user has made newer ones, up to its limit")
	errClose = errors.New("the node is stopping")
)

// Owner is who may use a connection.
type Owner struct {
	AccessKey string
	Source    netip.Addr // of its HTTP requests
}

// Transfer is a body on its way: *rc.Transfer, or a test's.
type Transfer interface {
	io.ReadWriteCloser
	shard.GatherWriter
	shard.Scatterer
	SetLength(n int64)
}

// link is what is used of a connection: a *rc.Conn, or a test's.
type link interface {
	begin(ctx context.Context, w dc.Window, began time.Time) (Transfer, error)
	Probe(ctx context.Context, w dc.Window) error
	Retire(why error)
	Ended() <-chan struct{}
}

// dialer makes connections.
type dialer func(ctx context.Context, p rc.Side) (link, rc.Side, error)

// Connections are those of one node. Close ends them.
type Connections struct {
	node   ident.Node
	places *fair.Pool // one for each connection, those being made included
	dial   dialer
	now    func() time.Time
	stop   context.CancelFunc
	wg     sync.WaitGroup

	mu struct {
		sync.Mutex
		closed bool
		by     map[ident.ID]*entry
	}
}

type entry struct {
	link  link
	owner Owner
	user  string
	place fair.Lease
	gid   [16]byte
	used  time.Time // when its last transfer ended
	busy  int       // transfers, and requests for one
}

type fabricLink struct{ *rc.Conn }

func (l fabricLink) begin(ctx context.Context, w dc.Window, began time.Time) (Transfer, error) {
	t, err := l.Begin(ctx, w, began)
	if err != nil {
		return nil, err
	}
	return t, nil
}

// New keeps connections over a fabric, which it does not own, for the node of this number. It allows
// limit connections, or as many as the fabric's adapters do. One user may have three quarters of them.
func New(ctx context.Context, node ident.Node, f *rc.Fabric, limit int) *Connections {
	return newConnections(ctx, node, max(min(limit, f.MaxConnections()), 2), func(ctx context.Context, p rc.Side) (link, rc.Side, error) {
		c, side, err := f.Connect(ctx, p)
		if err != nil {
			return nil, side, err
		}
		return fabricLink{c}, side, nil
	}, time.Now)
}

func newConnections(ctx context.Context, node ident.Node, limit int, d dialer, now func() time.Time) *Connections {
	c := &Connections{node: node, places: fair.New(int64(limit)), dial: d, now: now}
	c.mu.by = map[ident.ID]*entry{}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c.stop = cancel
	c.wg.Go(func() { c.sweep(run) })
	return c
}

// Connect makes a connection for an owner and returns its name and this node's end of it.
func (c *Connections) Connect(ctx context.Context, o Owner, p rc.Side) (ident.Node, ident.ID, rc.Side, error) {
	user := cmp.Or(fair.Caller(ctx), o.AccessKey)
	place, err := c.reserve(user)
	if err != nil {
		return 0, ident.ID{}, rc.Side{}, err
	}
	l, side, err := c.dial(ctx, p)
	if err != nil {
		place.Release()
		return 0, ident.ID{}, rc.Side{}, err
	}
	id := ident.New()
	c.mu.Lock()
	closed := c.mu.closed
	if !closed {
		c.mu.by[id] = &entry{link: l, owner: o, user: user, place: place, gid: p.GID, used: c.now()}
		c.wg.Go(func() { // ends with the connection, which Close ends
			<-l.Ended()
			c.forget(id)
		})
	}
	c.mu.Unlock()
	if closed {
		place.Release()
		l.Retire(errClose)
		return 0, ident.ID{}, rc.Side{}, dc.ErrDown
	}
	return c.node, id, side, nil
}

// Lease begins a transfer over a connection, for its owner only; began is when the request's headers had been read. It also
// returns the GID that the connection leads to.
func (c *Connections) Lease(ctx context.Context, node ident.Node, id ident.ID, o Owner, w dc.Window, began time.Time) (*Lease, error) {
	e, err := c.find(node, id, o)
	if err != nil {
		return nil, err
	}
	l := &Lease{c: c, e: e, GID: e.gid}
	if w.Size == 0 {
		l.ReadWriteCloser = nothing{}
		return l, nil
	}
	if l.Transfer, err = e.link.begin(ctx, w, began); err != nil {
		c.unuse(e)
		if errors.Is(err, rc.ErrGone) {
			err = errors.Join(ErrUnknown, err)
		}
		return nil, err
	}
	l.ReadWriteCloser = l.Transfer
	return l, nil
}

// find returns an entry that its owner may use, and keeps it from being idle until unuse.
func (c *Connections) find(node ident.Node, id ident.ID, o Owner) (*entry, error) {
	if node != c.node {
		return nil, ErrOtherNode
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.mu.by[id]
	switch {
	case e == nil:
		return nil, ErrUnknown
	case e.owner != o:
		return nil, ErrOwner
	case e.idle(c.now()): // not swept yet
		return nil, ErrUnknown
	}
	e.busy++
	return e, nil
}

func (c *Connections) unuse(e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.busy--
	e.used = c.now()
}

func (e *entry) idle(now time.Time) bool {
	return e.busy == 0 && now.Sub(e.used) >= rdma.ConnectionIdle
}

// sweep ends what is idle, until ctx ends.
func (c *Connections) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.endIdle()
		}
	}
}

func (c *Connections) endIdle() {
	var idle []link
	c.mu.Lock()
	for _, e := range c.mu.by {
		if e.idle(c.now()) {
			idle = append(idle, e.link)
		}
	}
	c.mu.Unlock()
	for _, l := range idle {
		l.Retire(errIdle)
	}
}

// Close ends all connections. Transfers that are open end with an error.
func (c *Connections) Close() error {
	c.mu.Lock()
	c.mu.closed = true
	var all []link
	for _, e := range c.mu.by {
		all = append(all, e.link)
	}
	c.mu.Unlock()
	c.stop()
	for _, l := range all {
		l.Retire(errClose)
	}
	c.wg.Wait()
	return nil
}

// Lease is a transfer over a connection. One goroutine owns it.
type Lease struct {
	io.ReadWriteCloser
	Transfer Transfer // the same body, or nil if it has no bytes; only the Lease may close it
	GID      [16]byte // of the client
	c        *Connections
	e        *entry
	closed   bool
}

// Close ends the transfer, as rc.Transfer does, and gives the connection back.
func (l *Lease) Close() error {
	err := l.ReadWriteCloser.Close()
	if !l.closed {
		l.closed = true
		l.c.unuse(l.e)
	}
	return err
}

// nothing is the transfer of an empty object.
type nothing struct{}

func (nothing) Read([]byte) (int, error)  { return 0, io.EOF }
func (nothing) Write([]byte) (int, error) { return 0, dc.ErrWindow }
func (nothing) Close() error              { return nil }
