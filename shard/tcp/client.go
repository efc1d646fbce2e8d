package tcp

import (
	"cmp"
	"context"
	"crypto/tls"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
)

// Defaults of Config.
const (
	DefaultMaxConns     = 64
	DefaultDialTimeout  = time.Second
	DefaultTLSTimeout   = 3 * time.Second
	DefaultIdleTimeout  = time.Minute
	DefaultMaxBackoff   = 2 * time.Second
	DefaultOpTimeout    = time.Minute // of an operation whose context has no deadline
	DefaultLeaveTimeout = 10 * time.Second
	minBackoff          = 50 * time.Millisecond
	probeAfter          = 100 * time.Millisecond // an idle connection is looked at before it is used again
)

// Config configures a Client. Zero values take the defaults.
type Config struct {
	// Resolve gives a node's internode address. It must not block.
	Resolve func(ident.Node) (addr string, ok bool)
	// Paths chooses between a direct and a relayed connection. nil: always direct.
	Paths *wire.Paths
	// TLS gives the configuration for connections to a node. nil means plaintext with tickets, which Caller fetches.
	TLS func(ident.Node) *tls.Config
	// PreferPlaintext uses TLS only towards a node that issues no tickets, and through a relay. It needs Caller.
	PreferPlaintext bool
	// PeerOf, when set, is asked who answered on a TLS connection; anybody else than the node meant is Unavailable.
	PeerOf      func(tls.ConnectionState) (wire.Peer, error)
	Caller      wire.Caller
	MaxConns    int // to each node; operations beyond wait within their context
	DialTimeout time.Duration
	TLSTimeout  time.Duration // also for the ticket exchange of a plaintext connection
	IdleTimeout time.Duration
	MaxBackoff  time.Duration
	OpTimeout   time.Duration
	// LeaveTimeout is how long a connection stays open after an abort, for the server to read it.
	LeaveTimeout time.Duration
	// RenewEvery is how often paused writers are renewed: a fraction of ServerConfig.PauseLease.
	RenewEvery time.Duration
	// SmallReads carries reads of up to 128 KiB on one shared TLS connection to each node that has
	// Server.ServeSmallRead. They end when it is closed. nil: every read takes a connection for itself.
	SmallReads *wire.Client

	Mover    shard.Mover                    // carries the cells of Moved endpoints; nil: there are none
	Require  bool                           // a Moved endpoint's cells never travel on the connection: the operation fails
	Fallback func(ident.Node, shard.Reason) // told once of each shard that was not moved as a whole and is still wanted; must not block
}

type counters struct {
	reads, bytesRead, dials     atomic.Uint64
	conns                       atomic.Int64
	broken, garbage, badTickets atomic.Uint64
}

// Client reaches the shards of other nodes.
type Client struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup // goroutines that read the answers of large writes
	n      counters
	word   time.Duration // cancelWait, but in tests
	mu     struct {
		sync.Mutex
		closed bool
		peers  map[ident.Node]*peer
	}
}

// NewClient returns a client without connections.
func NewClient(cfg Config) (*Client, error) {
	switch {
	case cfg.Resolve == nil:
		return nil, oerr.Errorf("shard.tcp.client", oerr.InvalidArgument, "Resolve must be set")
	case cfg.mayUsePlaintext() && cfg.Caller == nil:
		return nil, oerr.Errorf("shard.tcp.client", oerr.InvalidArgument, "plaintext needs Caller, to fetch tickets with")
	}
	cfg.MaxConns = cmp.Or(cfg.MaxConns, DefaultMaxConns)
	cfg.DialTimeout = cmp.Or(cfg.DialTimeout, DefaultDialTimeout)
	cfg.TLSTimeout = cmp.Or(cfg.TLSTimeout, DefaultTLSTimeout)
	cfg.IdleTimeout = cmp.Or(cfg.IdleTimeout, DefaultIdleTimeout)
	cfg.MaxBackoff = cmp.Or(cfg.MaxBackoff, DefaultMaxBackoff)
	cfg.OpTimeout = cmp.Or(cfg.OpTimeout, DefaultOpTimeout)
	cfg.RenewEvery = cmp.Or(cfg.RenewEvery, DefaultRenewEvery)
	c := &Client{cfg: cfg, word: cancelWait}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.mu.peers = map[ident.Node]*peer{}
	return c, nil
}

// Endpoint returns the shards of node. It does not connect; the same endpoint is returned each time.
func (c *Client) Endpoint(node ident.Node) shard.Endpoint { return c.peer(node) }

func (c *Client) peer(node ident.Node) *peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.mu.peers[node]
	if p == nil {
		p = newPeer(c, node)
		c.mu.peers[node] = p
	}
	return p
}

// Reset forgets that node could not be reached, so that the next operation dials at once.
func (c *Client) Reset(node ident.Node) {
	c.mu.Lock()
	p := c.mu.peers[node]
	c.mu.Unlock()
	if p != nil {
		p.mu.Lock()
		p.mu.fails, p.mu.notUntil = 0, time.Time{}
		p.mu.Unlock()
	}
}

// Close closes all connections: operations in progress fail with Unavailable. It waits for the client's goroutines.
func (c *Client) Close() error {
	c.mu.Lock()
	c.mu.closed = true
	peers := c.mu.peers
	c.mu.Unlock()
	c.cancel()
	for _, p := range peers {
		p.close()
	}
	c.wg.Wait()
	return nil
}

// spawn runs f on a goroutine that Close waits for. After Close, whose connections are closed, f ends by itself at once.
func (c *Client) spawn(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		go f()
		return
	}
	c.wg.Go(f)
}

func (c *Client) dial(ctx context.Context, p *peer) (*link, error) {
	c.n.dials.Add(1)
	l, err := c.connect(ctx, p)
	if err != nil {
	}
	return l, err
}

// connect makes a connection to node and authenticates both sides.
func (c *Client) connect(ctx context.Context, p *peer) (*link, error) {
	addr, ok := c.cfg.Resolve(p.node)
	if !ok {
		return nil, oerr.Errorf("shard.tcp.dial", oerr.Unavailable, "node %d: no address is known", p.node)
	}
	if c.cfg.mayUsePlaintext() {
		l, err := c.connectPlain(ctx, p, addr)
		if c.cfg.TLS == nil || !needsTLS(err) {
			return l, err
		}
	}
	raw, err := c.cfg.Paths.Dial(ctx, p.node, addr, c.cfg.DialTimeout)
	if err != nil {
		return nil, err
	}
	conn, err := wire.Handshake(ctx, raw, c.cfg.TLS(p.node), wire.ALPNShard, c.cfg.TLSTimeout)
	if err != nil {
		return nil, err
	}
	if c.cfg.PeerOf != nil {
		who, err := c.cfg.PeerOf(conn.ConnectionState())
		if err == nil && who.Node != p.node {
			err = oerr.Errorf("shard.tcp.dial", oerr.Unavailable, "node %d answers at %s, expected node %d", who.Node, addr, p.node)
		}
		if err != nil {
			conn.NetConn().Close()
			return nil, err
		}
	}
	return newLink(conn), nil
}
