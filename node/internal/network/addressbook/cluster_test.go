package addressbook

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/test/patience"
	"objstore/internal/test/testport"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testCluster is the real group 0 state machine without Raft. A node's view advances only when it proposes a command or
// calls catchUp, so tests control how stale it is.
type testCluster struct {
	t     *testing.T
	ca    *pki.CA
	mu    sync.Mutex
	state *cluster.State
}

// newCluster returns a cluster of stopped nodes.
func newCluster(t *testing.T, nodes int) *testCluster {
	ca, err := pki.NewCA(ident.New(), time.Now())
	must(t, err)
	c := &testCluster{t: t, ca: ca, state: cluster.NewState()}
	cmd, err := cluster.Init(ca, pki.NewSealKey(), make([]byte, 32), nodes, "root-access", "root-secret-value")
	must(t, err)
	c.apply(*cmd)
	for id := ident.Node(1); int(id) <= nodes; id++ {
		token, n := fmt.Sprintf("%064x", uint32(id)), describe(id, testport.Reserve(t))
		n.ID = 0
		c.apply(cluster.Command{Op: cluster.OpAddToken, Token: token, Expires: 1})
		c.apply(cluster.Command{Op: cluster.OpAddNode, Token: token, Node: &n})
	}
	return c
}

func describe(id ident.Node, addr string) cluster.Node {
	return cluster.Node{ID: id, Name: fmt.Sprint("n", id), S3: addr, Admin: addr, Internode: addr, Gossip: addr, StartID: ident.New()}
}

func (c *testCluster) apply(cmd cluster.Command) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	cmd.RequestID = ident.New()
	res := c.state.Apply(&cmd)
	must(c.t, res.Err())
}

func (c *testCluster) view() *cluster.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state.View()
}

func (c *testCluster) address(id ident.Node) string { return c.view().Nodes[id].Internode }

// testNode is a Book with a real wire server and client. It is the Book's cluster.Source and log.
type testNode struct {
	*Book
	c       *testCluster
	addr    string
	view    atomic.Pointer[cluster.View]
	changes atomic.Int32
	client  *wire.Client
	server  *wire.Server
	stop    func()
	logMu   sync.Mutex
	log     bytes.Buffer
}

// listen starts a node's server at addr, with the current map. The caller decides whether to call run.
func (c *testCluster) listen(id ident.Node, addr, member string) *testNode {
	t := c.t
	key, csr, err := pki.NewKey()
	must(t, err)
	cert, err := pki.IssueNode(c.ca, id, csr, time.Now())
	must(t, err)
	creds, err := pki.NewCredentials(c.ca.Cluster, id, c.ca.Cert.Raw, cert, key, pki.NewSealKey(), nil)
	must(t, err)
	n := &testNode{c: c, addr: addr}
	n.view.Store(c.view())
	n.Book = New(Config{Self: describe(id, addr), Credentials: creds, View: n.View, Member: member, Log: slog.New(slog.NewTextHandler(n, nil)),
		OnChange: func(ident.Node) { n.changes.Add(1) }})
	n.server, err = wire.NewServer(wire.ServerConfig{Self: id, PeerOf: creds.PeerOf,
		TLS: creds.ServerConfig(func(id ident.Node) bool { return !removed(n.View(), id) })})
	must(t, err)
	n.server.Handle(wire.MethodAddresses, wire.RoleNode, n.Handle)
	n.server.Handle(wire.MethodPing, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) { return nil, nil })
	n.client, err = wire.NewClient(wire.ClientConfig{Self: id, Resolve: n.Resolve, PeerOf: creds.PeerOf, MaxBackoff: 10 * time.Millisecond,
		TLS: func(to ident.Node) *tls.Config { return creds.ClientConfig(to, pki.ProtoRPC) }})
	must(t, err)
	l, err := net.Listen("tcp", addr)
	must(t, err)
	var wg sync.WaitGroup
	wg.Go(func() { _ = n.server.Serve(l) })
	n.stop = func() {
		must(t, n.client.Close())
		must(t, n.server.Close())
		wg.Wait()
	}
	t.Cleanup(n.stop)
	return n
}

func (n *testNode) run() *testNode {
	var wg sync.WaitGroup
	wg.Go(func() { n.Run(n.c.t.Context(), n) })
	n.c.t.Cleanup(wg.Wait)
	return n
}

func (n *testNode) catchUp() {
	n.view.Store(n.c.view())
	n.ViewChanged()
}

func (n *testNode) View() *cluster.View { return n.view.Load() }

func (n *testNode) Sync(context.Context) (*cluster.View, error) {
	n.catchUp()
	return n.View(), nil
}

func (n *testNode) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	n.c.mu.Lock()
	res := n.c.state.Apply(cmd)
	n.c.mu.Unlock()
	n.catchUp()
	return res, res.Err()
}

func (n *testNode) Write(p []byte) (int, error) {
	n.logMu.Lock()
	defer n.logMu.Unlock()
	return n.log.Write(p)
}

func (n *testNode) logged(text string) bool {
	n.logMu.Lock()
	defer n.logMu.Unlock()
	return strings.Contains(n.log.String(), text)
}

// waitConnected waits until every node can call every other by its number.
func waitConnected(t *testing.T, nodes ...*testNode) {
	t.Helper()
	for _, from := range nodes {
		for _, to := range nodes {
			testwait.Until(t, fmt.Sprintf("node %d to reach node %d", from.cfg.Self.ID, to.cfg.Self.ID), func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
				defer cancel()
				_, err := from.client.Call(ctx, to.cfg.Self.ID, wire.MethodPing, nil)
				return from == to || err == nil
			})
		}
	}
}
