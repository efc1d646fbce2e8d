package wire_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/internal/wire/wiretest"
)

const (
	probeInterval = 100 * time.Millisecond
	methodEcho    = wire.MethodQuery
)

// The faults of a cable.
const (
	intact      int32 = iota
	silent            // nothing passes
	refusing          // new connections are closed, and nothing passes on the others
	largeLostUp       // large writes of the caller do not pass
	largeLostDown
	slow // a round trip takes a probe interval
)

// cable carries the connections that one node opens to another.
type cable struct {
	addr     string
	listener net.Listener
	fault    atomic.Int32
	accepted atomic.Int32
	paused   sync.RWMutex // nothing passes while it is locked, and nothing is lost
}

func newCable(t *testing.T, to string) *cable {
	l, err := net.Listen("tcp", testport.Reserve(t))
	if err != nil {
		t.Fatal(err)
	}
	c := &cable{addr: l.Addr().String(), listener: l}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			c.accepted.Add(1)
			far, err := net.Dial("tcp", to)
			if err != nil {
				_ = near.Close()
				continue
			}
			if c.fault.Load() == refusing {
				_ = near.Close()
			}
			wg.Go(func() { c.carry(far, near, largeLostUp) })
			wg.Go(func() { c.carry(near, far, largeLostDown) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	return c
}

// refuseDials acts like a stateful firewall: open connections go on working.
func (c *cable) refuseDials(t *testing.T) {
	t.Helper()
	if err := c.listener.Close(); err != nil {
		t.Fatal(err)
	}
}

// carry copies one direction. After a loss nothing more passes, as in a TCP stream.
func (c *cable) carry(dst, src net.Conn, largeLost int32) {
	defer dst.Close()
	defer src.Close()
	buf := make([]byte, 64<<10)
	for lost := false; ; {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		c.paused.RLock()
		fault := c.fault.Load()
		c.paused.RUnlock()
		if fault == slow {
			<-time.After(probeInterval / 2)
		}
		if lost = lost || fault == silent || fault == refusing || (fault == largeLost && n > 4000); !lost {
			if _, err := dst.Write(buf[:n]); err != nil {
				return
			}
		}
	}
}

type meshNode struct {
	server *wire.Server
	client *wire.Client
	paths  *wire.Paths
	cables map[ident.Node]*cable // to the other nodes
	addr   string
	tls    *tls.Config

	relaysAsked atomic.Int32
	clocks      sync.Map // the latest reading, by node
}

// pathTLS is PathsConfig.TLS, which is called once for each connection to a relay.
func (m *meshNode) pathTLS(_ ident.Node, alpn string) *tls.Config {
	if alpn == wire.ALPNRelay {
		m.relaysAsked.Add(1)
	}
	return m.tls
}

// newMesh connects nodes 1 to n, and waits until all paths are direct. The old nodes behave like a release
// without relays.
func newMesh(t *testing.T, n ident.Node, old ...ident.Node) map[ident.Node]*meshNode {
	pki, mesh := wiretest.New(t), map[ident.Node]*meshNode{}
	for id := ident.Node(1); id <= n; id++ {
		s, err := wire.NewServer(wire.ServerConfig{Self: id, TLS: pki.Server(id), PeerOf: wiretest.PeerOf})
		if err != nil {
			t.Fatal(err)
		}
		s.Handle(methodEcho, wire.RoleNode, func(_ context.Context, from wire.Peer, req []byte) ([]byte, error) {
			return append(slices.Clone(req), byte(from.Node)), nil
		})
		mesh[id] = &meshNode{server: s, addr: listen(t, s), cables: map[ident.Node]*cable{}, tls: pki.Client(id)}
	}
	for id, m := range mesh {
		var peers []ident.Node
		for other := range mesh {
			if other != id {
				peers, m.cables[other] = append(peers, other), newCable(t, mesh[other].addr)
			}
		}
		resolve := func(to ident.Node) (string, bool) {
			if c := m.cables[to]; c != nil {
				return c.addr, true
			}
			return "", false
		}
		var err error
		if m.paths, err = wire.NewPaths(wire.PathsConfig{Self: id, Peers: func() []ident.Node { return peers }, Resolve: resolve,
			TLS: m.pathTLS, Interval: probeInterval, OnClock: func(node ident.Node, nowMS int64) { m.clocks.Store(node, nowMS) }}); err != nil {
			t.Fatal(err)
		}
		if m.client, err = wire.NewClient(wire.ClientConfig{Self: id, Resolve: resolve, Paths: m.paths, PeerOf: wiretest.PeerOf,
			TLS: func(ident.Node) *tls.Config { return m.tls }, DialTimeout: patience, TLSTimeout: patience, MaxBackoff: time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		if slices.Contains(old, id) {
			m.server.Handle(wire.MethodPing, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) { return nil, nil })
		} else {
			m.paths.Serve(m.server)
		}
	}
	var running sync.WaitGroup
	for _, m := range mesh {
		running.Go(func() { m.paths.Run(t.Context()) })
	}
	t.Cleanup(func() {
		running.Wait()
		for _, m := range mesh {
			_, _ = m.client.Close(), m.server.Close()
		}
	})
	for _, m := range mesh {
		for other := range m.cables {
			m.await(t, other, wire.PathDirect, 0)
		}
	}
	return mesh
}

func (m *meshNode) await(t *testing.T, to ident.Node, state wire.PathState, via ident.Node) {
	t.Helper()
	testwait.Until(t, fmt.Sprintf("the path to node %d is %s, via %d", to, state, via), func() bool {
		p := m.paths.Path(to)
		return p.State == state && p.Via == via
	})
}

// awaitEcho waits until node 2 answers a large call, and sees node 1 as the caller.
func (m *meshNode) awaitEcho(t *testing.T) {
	t.Helper()
	req := bytes.Repeat([]byte("0123456"), 50_000)
	var reply []byte
	testwait.Until(t, "node 2 answers", func() bool {
		var err error
		reply, err = m.client.Call(within(t, patience), 2, methodEcho, req)
		return err == nil
	})
	if !bytes.Equal(reply, append(req, 1)) {
		t.Fatalf("the reply has %d bytes and names node %d", len(reply), reply[len(reply)-1])
	}
}

// holdCall starts a call from node 1 to node 2 whose handler waits for release.
func holdCall(t *testing.T, mesh map[ident.Node]*meshNode) (release func() error) {
	entered := make(chan struct{})
	proceed := make(chan struct{})
	result := make(chan error, 1)
	mesh[2].server.Handle(wire.MethodAdmin, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		close(entered)
		select {
		case <-proceed:
		case <-ctx.Done():
		}
		return nil, nil
	})
	ctx := within(t, patience)
	go func() {
		_, err := mesh[1].client.Call(ctx, 2, wire.MethodAdmin, nil)
		result <- err
	}()
	select {
	case <-entered:
	case err := <-result:
		t.Fatal(err)
	}
	return func() error {
		close(proceed)
		return <-result
	}
}

func TestABrokenLinkIsBypassedUntilItHeals(t *testing.T) {
	for name, fault := range map[string]int32{"silent": silent, "refusing": refusing, "large requests": largeLostUp, "large replies": largeLostDown} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mesh := newMesh(t, 3)
			mesh[1].awaitEcho(t)
			mesh[1].cables[2].fault.Store(fault)
			mesh[1].await(t, 2, wire.PathRelayed, 3)
			mesh[1].awaitEcho(t)

			release := holdCall(t, mesh)
			mesh[1].cables[2].fault.Store(intact)
			mesh[1].await(t, 2, wire.PathDirect, 0)
			mesh[1].awaitEcho(t)
			if err := release(); err != nil {
				t.Errorf("the return to the direct path broke a call: %v", err)
			}
			testwait.Until(t, "the relay is idle", func() bool { return mesh[3].paths.Relaying() == 0 })
		})
	}
}

func TestACallOnADeadLinkFailsWhenARelayIsFound(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	release := holdCall(t, mesh)
	mesh[1].cables[2].fault.Store(silent)
	if err := release(); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("got %v, expected Unavailable before the deadline", err)
	}
}

func TestASecondRelayReplacesOneThatFails(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 4)
	mesh[1].cables[2].fault.Store(silent)
	var first ident.Node
	testwait.Until(t, "a relay is found", func() bool {
		first = mesh[1].paths.Path(2).Via
		return first != 0
	})
	mesh[1].awaitEcho(t)
	mesh[first].cables[2].fault.Store(silent)
	mesh[1].await(t, 2, wire.PathRelayed, 3+4-first)
	mesh[1].awaitEcho(t)
}

func TestALinkThatRefusesOnlyNewConnectionsIsBypassed(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	mesh[1].cables[2].refuseDials(t)
	mesh[1].awaitEcho(t)
}

func TestARelayThatRefusesOnlyNewConnectionsIsReplaced(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 4)
	mesh[1].cables[2].fault.Store(refusing)
	var first ident.Node
	testwait.Until(t, "a relay is found", func() bool {
		first = mesh[1].paths.Path(2).Via
		return first != 0
	})
	mesh[first].cables[2].refuseDials(t)
	mesh[1].awaitEcho(t)
}

func TestARelayThatCannotDialItsTargetStopsOfferingIt(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	mesh[3].cables[2].refuseDials(t)
	testwait.Until(t, "node 3 gives up its direct path", func() bool {
		if c, err := mesh[1].paths.DialRelay(t.Context(), 3, 2, patience); err == nil {
			_ = c.Close()
		}
		return mesh[3].paths.Path(2).State != wire.PathDirect
	})
}

func TestAnOlderReleaseIsReachedThroughARelayButIsNeverOne(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 4, 2, 3)
	mesh[1].cables[2].fault.Store(refusing)
	mesh[1].await(t, 2, wire.PathRelayed, 4)
	mesh[1].awaitEcho(t)
	mesh[1].cables[4].fault.Store(refusing)
	mesh[1].await(t, 2, wire.PathUnreachable, 0)
	if n := mesh[3].server.Metrics().Ended[wire.ReasonProtocol]; n > 0 {
		t.Errorf("the older node was asked to relay %d times", n)
	}
}

func TestAPeerThatAnswersNoProbeKeepsItsConnections(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	release := holdCall(t, mesh)
	mesh[2].server.Handle(wire.MethodPing, wire.RoleNode, func(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
		<-ctx.Done() // as in a paused process
		return nil, ctx.Err()
	})
	mesh[1].await(t, 2, wire.PathUnreachable, 0)
	mesh[2].paths.Serve(mesh[2].server)
	testwait.Until(t, "node 2 answers again", func() bool { return mesh[1].paths.Path(2).State != wire.PathUnreachable })
	if err := release(); err != nil {
		t.Error(err)
	}
}

func TestNobodyIsAskedToRelayToADeadNode(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	if err := mesh[2].server.Close(); err != nil {
		t.Fatal(err)
	}
	mesh[1].await(t, 2, wire.PathUnreachable, 0)
	mesh[3].await(t, 2, wire.PathUnreachable, 0)
	for range 5 { // a search sends up to two probes, so a whole one has brought node 3's new report
		last := mesh[3].paths.Heard(1)
		testwait.Until(t, "node 1 probes node 3", func() bool { return mesh[3].paths.Heard(1).After(last) })
	}
	awaitSearches := func(n int32) {
		dials := &mesh[1].cables[2].accepted
		end := dials.Load() + n
		testwait.Until(t, "node 1 tries node 2 again", func() bool { return dials.Load() >= end })
	}
	awaitSearches(2) // the one that began with the old report has ended
	before := mesh[1].relaysAsked.Load()
	awaitSearches(5)
	if n := mesh[1].relaysAsked.Load() - before; n > 0 {
		t.Errorf("node 1 asked for a relay %d times", n)
	}
}

func TestANodeWhoseProbesAreAllSlowKeepsItsConnections(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	answered := make(chan struct{}, 1)
	mesh[2].server.Handle(wire.MethodPing, wire.RoleNode, func(_ context.Context, from wire.Peer, _ []byte) ([]byte, error) {
		if from.Node == 1 {
			select {
			case answered <- struct{}{}:
			default:
			}
		}
		return nil, nil
	})
	awaitProbes := func(n int) {
		for range n {
			select {
			case <-answered:
			case <-within(t, patience).Done():
				t.Fatal("node 1 does not probe node 2")
			}
		}
	}
	for _, c := range mesh[1].cables {
		c.fault.Store(slow)
	}
	awaitProbes(5)
	const rounds = 20
	before := mesh[1].cables[2].accepted.Load()
	awaitProbes(rounds)
	if n := mesh[1].cables[2].accepted.Load() - before; n >= rounds/2 { // a pause of the test also makes a probe late
		t.Errorf("node 1 opened %d connections in %d rounds", n, rounds)
	}
}

func TestALateRelayFinishesItsCallsWhenTheDirectPathIsBack(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	mesh[1].cables[2].fault.Store(refusing)
	mesh[1].await(t, 2, wire.PathRelayed, 3)
	mesh[1].awaitEcho(t)
	release := holdCall(t, mesh)
	mesh[3].cables[2].paused.Lock()
	resume := sync.OnceFunc(mesh[3].cables[2].paused.Unlock)
	defer resume()
	mesh[1].cables[2].fault.Store(intact)
	mesh[1].await(t, 2, wire.PathDirect, 0)
	resume()
	if err := release(); err != nil {
		t.Error(err)
	}
}

func TestARelayConnectsOnlyToAnotherMemberThatItReachesDirectly(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 4)
	mesh[3].cables[4].fault.Store(refusing)
	testwait.Until(t, "node 3 needs a relay itself", func() bool { return mesh[3].paths.Path(4).State == wire.PathRelayed })
	ask := func(target ident.Node) error {
		c, err := mesh[1].paths.DialRelay(t.Context(), 3, target, patience)
		if err == nil {
			_ = c.Close()
		}
		return err
	}
	testwait.Until(t, "node 3 relays to node 2", func() bool { return ask(2) == nil })
	for _, target := range []ident.Node{0, 1, 3, 4, 99} {
		if err := ask(target); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("node %d: got %v, expected Unavailable", target, err)
		}
	}
}

func TestDropEndsTheCallsToANode(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 2)
	release := holdCall(t, mesh)
	mesh[1].paths.Drop(2)
	if err := release(); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("got %v, expected Unavailable", err)
	}
	mesh[1].awaitEcho(t)
}

func TestANodeThatCannotBeReachedIsStillHeard(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 2)
	mesh[1].cables[2].fault.Store(refusing)
	mesh[1].await(t, 2, wire.PathUnreachable, 0)
	since := mesh[1].paths.Path(2).Since
	testwait.Until(t, "a probe from node 2 arrives", func() bool { return mesh[1].paths.Heard(2).After(since) })
}
