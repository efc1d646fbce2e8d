package startguard

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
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
	"objstore/node/internal/storage/folder"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a machine with one data folder. Its map has the nodes' first addresses, and one group of them all.
type site struct {
	t         *testing.T
	id        ident.Node
	dir, addr string
	view      *cluster.View
	noMap     bool // it knows only its peers' addresses
	slowDrive bool // its drive never records an inventory
	noLeader  bool // its process cannot register in group 0
}

// newSites returns the sites of a cluster that has not run yet. Node i is at index i-1.
func newSites(t *testing.T, nodes int) []site {
	ca, err := pki.NewCA(ident.New(), time.Now())
	must(t, err)
	v := &cluster.View{Index: 1, Nodes: map[ident.Node]*cluster.Node{}, Groups: map[ident.Group]*cluster.Group{0: {}}}
	var sites []site
	for id := ident.Node(1); int(id) <= nodes; id++ {
		s := site{t: t, id: id, dir: t.TempDir(), addr: testport.Reserve(t), view: v}
		key, csr, err := pki.NewKey()
		must(t, err)
		cert, err := pki.IssueNode(ca, id, csr, time.Now())
		must(t, err)
		creds, err := pki.NewCredentials(ca.Cluster, id, ca.Cert.Raw, cert, key, pki.NewSealKey(), make([]byte, 32))
		must(t, err)
		must(t, creds.Write(s.dir))
		v.Nodes[id] = &cluster.Node{ID: id, Name: fmt.Sprint("n", id), Internode: s.addr}
		v.Groups[0].Replicas = append(v.Groups[0].Replicas, cluster.Replica{Node: id})
		sites = append(sites, s)
	}
	return sites
}

// copied returns a site with a copy of the folder, at the same address.
func (s site) copied() site {
	from := s.dir
	s.dir = s.t.TempDir()
	names, err := filepath.Glob(filepath.Join(from, "*.json"))
	must(s.t, err)
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(s.t, err)
		must(s.t, os.WriteFile(filepath.Join(s.dir, filepath.Base(name)), data, 0o600))
	}
	return s
}

// blank removes the stored starts and the map.
func (s site) blank() site {
	must(s.t, folder.RemoveState(s.dir, folder.ClaimsFile))
	s.noMap = true
	return s
}

// readdressed returns the site with a new address.
func (s site) readdressed() site {
	s.addr = testport.Reserve(s.t)
	return s
}

// process is a guard with a real internode port and client.
type process struct {
	site
	*wire.Server
	guard       *Guard
	client      *wire.Client
	paths       *wire.Paths
	listener    net.Listener
	stop        func()
	ended       chan struct{}
	err         error // of Run; valid after ended
	full        atomic.Bool
	inventories atomic.Int32
	waiting     atomic.Bool // it has warned that it lacks peers
	watching    atomic.Bool // its survey has ended
}

func (p *process) Client() *wire.Client { return p.client }
func (p *process) Reset(id ident.Node)  { p.client.Reset(id) }
func (p *process) Drop(id ident.Node)   { p.paths.Drop(id) }

// Write receives the log.
func (p *process) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "--moved") {
		p.waiting.Store(true)
	}
	return len(line), nil
}

func (s site) start(options ...func(*Config)) *process {
	t := s.t
	p := &process{site: s, ended: make(chan struct{})}
	lock, err := cluster.LockFolder(s.dir)
	must(t, err)
	creds, err := pki.OpenCredentials(s.dir, nil)
	must(t, err)
	resolve := func(id ident.Node) (string, bool) { return s.view.Nodes[id].Internode, true }
	conf := creds.ServerConfig(nil)
	p.Server, err = wire.NewServer(wire.ServerConfig{Self: s.id, TLS: conf, PeerOf: creds.PeerOf})
	must(t, err)
	p.Handle(wire.MethodPing, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) { return nil, nil })
	p.paths, err = wire.NewPaths(wire.PathsConfig{Self: s.id, Peers: p.peers, Resolve: resolve, TLS: creds.ClientConfig})
	must(t, err)
	p.client, err = wire.NewClient(wire.ClientConfig{Self: s.id, Resolve: resolve, Paths: p.paths, PeerOf: creds.PeerOf,
		TLS: func(id ident.Node) *tls.Config { return creds.ClientConfig(id, pki.ProtoRPC) }})
	must(t, err)
	cfg := Config{Self: cluster.Node{ID: s.id, Name: s.view.Nodes[s.id].Name, StartID: ident.New(), Internode: s.addr},
		Credentials: creds, Dirs: []string{s.dir}, Now: time.Now, Log: slog.New(slog.NewTextHandler(p, nil))}
	for _, o := range options {
		o(&cfg)
	}
	p.guard, err = New(cfg)
	must(t, err)
	view := s.view
	if s.noMap {
		view = &cluster.View{}
	}
	p.guard.Attach(Deps{View: func() *cluster.View { return view }, Peers: p.peers, Resolve: resolve, Network: p, Share: p.share,
		Registered: p.registered, Inventory: func(string) { p.inventories.Add(1) },
		InventoryRecorded: func() bool { return !s.slowDrive }}, p.Handle)
	p.listener, err = net.Listen("tcp", s.addr)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Serve(p.listener) }) // a test may close the listener
	running.Go(func() {
		if p.guard != nil {
			p.err = p.guard.Run(ctx)
			close(p.ended)
		}
	})
	p.stop = sync.OnceFunc(func() {
		cancel()
		must(t, errors.Join(p.Close(), p.client.Close()))
		running.Wait()
		must(t, lock.Close())
	})
	t.Cleanup(p.stop)
	return p
}

func (p *process) peers() (ids []ident.Node) {
	for id := range p.view.Nodes {
		if id != p.id {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

func (p *process) share(_ context.Context, name string, value any) error {
	if p.full.Load() {
		return errors.New("no space left on device")
	}
	return folder.WriteState(p.dir, name, value)
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func (p *process) isReady() bool { return closed(p.guard.Ready()) }

// registered is first called when the guard watches its peers.
func (p *process) registered() bool {
	p.watching.Store(true)
	return p.isReady() && !p.noLeader
}

// ping calls another node as a member.
func (p *process) ping(to ident.Node) error {
	ctx, cancel := context.WithTimeout(p.t.Context(), patience.Limit)
	defer cancel()
	p.client.Reset(to)
	_, err := p.client.Call(ctx, to, wire.MethodPing, nil)
	return err
}

// joined waits until the process acts as its node, the peers answer it, and both have stored that.
func (p *process) joined(peers ...*process) *process {
	p.t.Helper()
	testwait.Until(p.t, "the start to be accepted", func() bool {
		if closed(p.ended) {
			p.t.Fatal(p.err)
		}
		return p.isReady() && !slices.ContainsFunc(peers, func(o *process) bool { return p.ping(o.id) != nil })
	})
	for _, o := range append(peers, p) {
		if o.guard != nil {
			testwait.Until(p.t, "the starts to be saved", func() bool { return o.guard.flush(p.t.Context()) == nil })
		}
	}
	return p
}

func (p *process) wantEnd(want TwinError) {
	p.t.Helper()
	testwait.Until(p.t, "the process to end", func() bool { return closed(p.ended) })
	if got := (*TwinError)(nil); !errors.As(p.err, &got) || *got != want {
		p.t.Fatalf("ended with %v, want %v", p.err, &want)
	}
}

// startAll starts three nodes that know each other.
func startAll(t *testing.T) (n1, n2, n3 *process) {
	t.Parallel()
	sites := newSites(t, 3)
	n1 = sites[0].start()
	n2 = sites[1].start()
	n3 = sites[2].start()
	return n1.joined(n2, n3), n2.joined(n1, n3), n3.joined(n1, n2)
}
