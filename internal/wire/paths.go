package wire

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/base/cadence"
	"objstore/internal/base/dnscache"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// DefaultProbeInterval is the default of PathsConfig.Interval.
const DefaultProbeInterval = 2 * time.Second

// probesPerInterval bounds the idle cost: a node with more peers probes each one less often.
const probesPerInterval = 20

// PathState says how a node reaches a peer. The values are metric labels.
type PathState string

// The states of a path.
const (
	PathUnknown     PathState = "unknown" // not probed yet
	PathDirect      PathState = "direct"
	PathRelayed     PathState = "relayed"
	PathUnreachable PathState = "unreachable"
)

// Path is the result of the latest probe of a peer.
type Path struct {
	State PathState
	Via   ident.Node // the relay, if State is PathRelayed
	Since time.Time  // when State or Via last changed
	Why   string     // why the direct path fails
	// LargeLost means that the direct path carries small packets only, as with a wrong MTU.
	LargeLost bool
}

// PathsConfig configures Paths. Its functions must not block, and NewPaths does not call them.
type PathsConfig struct {
	Self    ident.Node
	Peers   func() []ident.Node                     // the other members
	Resolve func(ident.Node) (addr string, ok bool) // a member's internode address
	Names   *dnscache.Cache                         // resolves the host names in those addresses; may be nil
	// TLS returns a configuration that accepts only the given node.
	TLS         func(node ident.Node, alpn string) *tls.Config
	DialTimeout time.Duration
	// Interval is the time between two probes of a peer. A probe is late after half of it, and a direct
	// path is used again when it has worked for two.
	Interval time.Duration
	// OnChange, if set, is called after State or Via has changed.
	OnChange func(node ident.Node, from, to Path)
	// OnClock, if set, gets a peer's wall clock in Unix milliseconds from each probe that it answers promptly.
	OnClock func(node ident.Node, nowMS int64)
}

// Paths routes a node's connections around broken links.
//
// If the link between nodes 1 and 2 is cut, both still belong to a majority, so no leader moves, yet
// each needs the other for metadata calls and shards. Paths probes every peer. When node 2 answers
// through node 3 but not directly, Dial asks node 3 to splice each new connection to node 2. The
// usual TLS runs end to end inside, so no protocol above knows the difference.
//
// The relay lies below all traffic, because forwarding metadata calls or moving leaders would not
// help shards, read leases or admin calls. One hop is enough: two nodes that each reach a majority
// have a neighbour in common. A relay learns nothing and can forge nothing, except that it sees
// plaintext shards, as the network does. The remote address of a connection may be a relay's, so only
// the certificate identifies a peer.
//
// Relayed traffic crosses the relay's port twice. RDMA is not relayed. Nor are joins, the exchange of
// addresses and offline recovery, which dial addresses instead of members. A node whose port is
// closed to all others is unreachable: nobody calls it over the connections that it has opened.
//
// Invariant: a probe closes connections only after the peer has answered on another path. A peer that is
// dead, paused or overloaded is equally silent on all paths, and its connections are left alone.
// A timeout alone could not tell such a peer from a cut link. Attempts to relay to a dead node soon
// stop, because no member still reports that it reaches that node.
//
// A nil *Paths connects directly. All methods are safe for concurrent use.
type Paths struct {
	cfg   PathsConfig
	added chan struct{} // tells Run of a new path
	mu    struct {
		sync.RWMutex
		paths map[ident.Node]*path
	}
	relaying relayCount
}

// path is the state of one peer.
type path struct {
	node    ident.Node
	recheck chan struct{} // holds one request for an early probe
	dropped atomic.Bool   // the next probe must use a new connection
	// answerTime is how long the latest answered probe took, in nanoseconds, with any handshake.
	answerTime atomic.Int64
	mu         struct {
		sync.Mutex
		Path
		heard   time.Time       // when the peer's last probe arrived
		route   context.Context // ends when Via changes
		reroute context.CancelFunc
		conns   map[*Conn]struct{}
		reaches []ident.Node // the nodes that the peer last said it reaches directly
	}
}

// NewPaths returns Paths that connect directly until Run finds a reason not to.
func NewPaths(cfg PathsConfig) (*Paths, error) {
	if cfg.Peers == nil || cfg.Resolve == nil || cfg.TLS == nil {
		return nil, oerr.Errorf("wire.paths", oerr.InvalidArgument, "Peers, Resolve and TLS must be set")
	}
	cfg.DialTimeout = cmp.Or(cfg.DialTimeout, DefaultDialTimeout)
	cfg.Interval = cmp.Or(cfg.Interval, DefaultProbeInterval)
	ps := &Paths{cfg: cfg, added: make(chan struct{}, 1)}
	ps.mu.paths = map[ident.Node]*path{}
	return ps, nil
}

// Serve makes s answer the probes of other members, and relay their connections.
func (ps *Paths) Serve(s *Server) {
	s.Handle(MethodPing, RoleNode, ps.handlePing)
	s.Handle(MethodClock, RoleNode, func(context.Context, Peer, []byte) ([]byte, error) {
		return appendClock(nil, time.Now().UnixMilli()), nil
	})
	s.HandleConn(ALPNRelay, ps.serveRelay)
}

// Run probes the peers until ctx ends.
func (ps *Paths) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	watched := map[ident.Node]context.CancelFunc{}
	tick := time.NewTicker(ps.cfg.Interval)
	defer tick.Stop()
	for {
		peers := map[ident.Node]bool{}
		for _, node := range ps.cfg.Peers() {
			peers[node] = true
			if watched[node] == nil {
				p := ps.ensure(node)
				wctx, stop := context.WithCancel(ctx)
				watched[node] = stop
				wg.Go(func() { ps.watch(wctx, p) })
				wg.Go(func() { ps.watchMTU(wctx, p) })
			}
		}
		for node, stop := range watched {
			if !peers[node] {
				stop()
				delete(watched, node)
				ps.mu.Lock()
				delete(ps.mu.paths, node)
				ps.mu.Unlock()
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			tick.Reset(cadence.Next(ps.cfg.Interval))
		case <-ps.added:
		}
	}
}

// Path returns how node is reached now.
func (ps *Paths) Path(node ident.Node) Path {
	if p := ps.lookup(node); p != nil {
		return p.get()
	}
	return Path{State: PathUnknown}
}

// Recheck asks for an early probe of node, after a sign that its path has changed. It does not block.
func (ps *Paths) Recheck(node ident.Node) {
	if p := ps.lookup(node); p != nil {
		retry.Signal(p.recheck)
	}
}

// Heard returns when a probe from node last arrived, or the zero time.
func (ps *Paths) Heard(node ident.Node) time.Time {
	p := ps.lookup(node)
	if p == nil {
		return time.Time{}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.heard
}

// Severed reports whether calls between this node and a peer are known to fail in either direction.
// The peer cannot call this node if it reports no direct path here, and sends no probe through a relay.
func (ps *Paths) Severed(node ident.Node) bool {
	p := ps.lookup(node)
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	silence := min(time.Since(p.mu.heard), time.Since(p.mu.Since))
	return p.mu.State == PathUnreachable ||
		(p.mu.reaches != nil && !slices.Contains(p.mu.reaches, ps.cfg.Self) && silence > 3*ps.cfg.Interval)
}

// Drop closes every connection that Dial made to node, and cancels the dials in progress. It does not block.
func (ps *Paths) Drop(node ident.Node) {
	p := ps.lookup(node)
	if p == nil {
		return
	}
	p.mu.Lock()
	p.rerouteLocked()
	conns := slices.Collect(maps.Keys(p.mu.conns))
	p.mu.Unlock()
	for _, c := range conns {
		c.abort()
	}
	p.reprobe()
}

// reprobe asks for an early probe on a new connection. After a failed dial the open one proves nothing:
// a stateful firewall passes it and refuses all new ones.
func (p *path) reprobe() {
	p.dropped.Store(true)
	retry.Signal(p.recheck)
}

// rerouteLocked makes the dials in progress start over.
func (p *path) rerouteLocked() {
	p.mu.reroute()
	p.mu.route, p.mu.reroute = context.WithCancel(context.Background())
}

func (ps *Paths) lookup(node ident.Node) *path {
	if ps == nil {
		return nil
	}
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return ps.mu.paths[node]
}

// ensure returns the path to node, and creates it if needed.
func (ps *Paths) ensure(node ident.Node) *path {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.mu.paths[node]
	if p == nil {
		p = &path{node: node, recheck: make(chan struct{}, 1)}
		p.mu.Path = Path{State: PathUnknown, Since: time.Now()}
		p.mu.route, p.mu.reroute = context.WithCancel(context.Background())
		p.mu.conns = map[*Conn]struct{}{}
		ps.mu.paths[node] = p
		retry.Signal(ps.added)
	}
	return p
}

func (ps *Paths) all() []*path {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return slices.Collect(maps.Values(ps.mu.paths))
}

func (p *path) get() Path {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.Path
}

// set records the result of a probe. If the peer answered through a relay, connections on other paths are
// closed. If it answered directly, relayed ones may still work, so their operations can finish.
func (ps *Paths) set(p *path, to Path) {
	p.mu.Lock()
	from := p.mu.Path
	changed := from.State != to.State || from.Via != to.Via
	to.Since = from.Since
	if changed {
		to.Since = time.Now()
	}
	to.LargeLost = from.LargeLost && to.State != PathDirect
	p.mu.Path = to
	if from.Via != to.Via {
		p.rerouteLocked()
	}
	var others []*Conn
	if changed && to.State != PathUnreachable {
		for c := range p.mu.conns {
			if c.via != to.Via {
				others = append(others, c)
			}
		}
	}
	p.mu.Unlock()
	for _, c := range others {
		if to.State == PathDirect {
			c.retired.Store(true)
		} else {
			c.abort()
		}
	}
	if changed && ps.cfg.OnChange != nil {
		ps.cfg.OnChange(p.node, from, to)
	}
}
