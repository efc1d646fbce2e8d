package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/gossip"
	"objstore/cmd/objstore/internal/fabricwatch"
	"objstore/cmd/objstore/internal/httpserver"
	"objstore/cmd/objstore/internal/rdmasetup"
	"objstore/cmd/objstore/internal/s3rdma"
	"objstore/cmd/objstore/internal/transport"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/router"
	"objstore/object"
	"objstore/repair"
	"objstore/shard/store"
)

// shutdownExtra is how long everything but the requests in flight may take to stop.
const shutdownExtra = 3 * time.Second

// Refused is an error about what the operator gave: flags, folders or addresses. Nothing was started.
type Refused struct{ error }

// Unwrap returns the reason.
func (r Refused) Unwrap() error { return r.error }

// node is everything one process runs.
type node struct {
	cfg     Config
	self    ident.Node
	start   ident.ID // of this process
	me      cluster.Node
	folders *folders

	group0    *router.Group0
	showing   sync.Mutex // one view of group 0 after the other
	replicas  *replicas
	router    *router.Router
	transport *transport.Transport
	client    *wire.Client
	store     *store.Store
	engine    *object.Engine
	repair    *repair.Worker
	gossip    atomic.Pointer[gossip.Gossip]
	repairs   atomic.Pointer[repair.Worker] // repair, for who runs before it is there
	rdma      *rdmasetup.RDMA               // nil: off
	fabric    *fabricwatch.Watcher
	registry  *prometheus.Registry
	metrics   *admin.Metrics
	s3rdma    *s3rdma.Service

	http      *httpserver.Server
	internode net.Listener

	broken     atomic.Bool // a step of the start will never return: nothing that it stands on may be closed
	registered atomic.Bool // group 0 knows this process's start id
	ready      readiness
	strangers  allowance    // joins with tokens that are not known here
	pending    atomic.Int64 // repair rows of the groups led here, as last counted
	lost       atomic.Int64

	wg        sync.WaitGroup
	fail      chan error // what ends the process
	stop      context.CancelFunc
	life      context.Context // of everything in the background; stop ends it
	tasks     driveTasks
	mapFences mapFences
	refilling sync.Map       // drives (ident.Drive) that took another's place, and whose inventory has not come to its end
	close     []func() error // in reverse order of the start

	stage atomic.Pointer[string] // what is starting or stopping, for the message of a shutdown timeout
}

// Run runs a node until ctx ends (nil) or it fails.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.findName(); err != nil {
		return Refused{err}
	}
	n := &node{cfg: cfg, start: ident.New(), fail: make(chan error, 4)}
	n.ready.changed = make(chan struct{}, 1)
	n.me = cluster.Node{Name: cfg.Name, StartID: n.start, S3: advertise(cfg.S3, cfg.Join), Admin: advertise(cfg.Admin, cfg.Join),
		Internode: advertise(cfg.Internode, cfg.Join), Gossip: advertise(cfg.Gossip, cfg.Join)}
	return n.finish(n.run(ctx))
}

// finish shuts the node down within a time limit. err is why the node stops; it comes last, so that it is the last line printed.
func (n *node) finish(err error) error {
	n.setStage("client requests")
	down := make(chan error, 1)
	go func() { down <- n.shutdown() }()
	timeout := n.cfg.Settings.ShutdownTimeout + shutdownExtra
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	select {
	case derr := <-down:
		return errors.Join(derr, err)
	case <-limit.C: // a store that failed cannot be closed; the process ends now and takes it along
		return errors.Join(fmt.Errorf("shutdown timed out after %s waiting for %s", timeout, *n.stage.Load()), err)
	}
}

// findName fills Name in. A node keeps its name, whatever the host is called meanwhile: the cluster knows it by that.
func (cfg *Config) findName() (err error) {
	for _, dir := range cfg.Dirs {
		if cfg.Name != "" {
			return nil
		}
		if state, id, err := cluster.CheckFolder(dir, formatted()...); err == nil && state == cluster.FolderOurs { // what is wrong is said later
			cfg.Name = id.NodeName
		}
	}
	if cfg.Name == "" {
		if cfg.Name, err = os.Hostname(); err != nil {
			return fmt.Errorf("--name is required because the host name cannot be read: %w", err)
		}
	}
	return nil
}

func (n *node) run(ctx context.Context) error {
	run, cancel := context.WithCancel(ctx)
	n.stop, n.life = cancel, run
	for _, step := range []struct {
		name string
		f    func(context.Context) error
	}{
		{"self-test", func(context.Context) error { return erasure.SelfTest() }},
		{"metrics", n.startMetrics},
		{"listen", n.listen}, // before anything is written: a port in use costs nothing
		{"gossip address", n.checkGossipAddress},
		{"S3 RDMA ports", n.checkClientPorts},
		{"rdma", n.startRDMA}, // whether it can be is known before anything is written, too
		{"folders", n.startFolders},
		{"drives", n.startDrives},
		{"transport", n.startTransport},
		{"metadata", n.startMetadata},
		{"internode", n.startInternode},
		{"founding", n.startMember},
		{"gossip", n.startGossip},
		{"engine", n.startEngine},
		{"edges", n.startEdges},
		{"duties", n.startDuties},
	} {
		if err := n.step(run, step.name, step.f); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
	}
	select {
	case <-ctx.Done():
		n.cfg.Log.Info("stopping")
		return nil
	case err := <-n.fail:
		return err
	}
}

const slowStep = 5 * time.Second // after which the log says what a start is waiting for, and again after as long

// step runs one step of the start. A store that finds its drive damaged calls fatal and never comes back.
func (n *node) step(ctx context.Context, name string, f func(context.Context) error) error {
	n.setStage("the " + name + " component")
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	began, slow := time.Now(), time.NewTicker(slowStep)
	defer slow.Stop()
	for {
		select {
		case err := <-done:
			if err == nil {
				select {
				case err = <-n.fail:
				default:
				}
			}
			return err
		case err := <-n.fail:
			n.broken.Store(true)
			return err
		case <-slow.C: // after a crash, drives and metadata are read through
			n.cfg.Log.Info("still starting", "step", name, "for", time.Since(began).Round(time.Second))
		}
	}
}

// fatal ends the process by design: its drive can no longer be trusted with metadata.
func (n *node) fatal(err error) {
	select {
	case n.fail <- err:
	default: // it is ending already
	}
}

// background runs a duty until the node stops.
func (n *node) background(ctx context.Context, f func(context.Context)) { n.wg.Go(func() { f(ctx) }) }

// closing registers what shutdown does, last registered first.
func (n *node) closing(f func() error) {
	stage := n.stage.Load()
	n.close = append(n.close, func() error {
		n.stage.Store(stage)
		return f()
	})
}

func (n *node) setStage(name string) { n.stage.Store(&name) }

// shutdown takes everything down: edges first, so that nothing new comes in, then duties, then what they stood on.
func (n *node) shutdown() error {
	var errs []error
	grace, cancel := context.WithTimeout(context.Background(), n.cfg.Settings.ShutdownTimeout)
	defer cancel()
	if n.http != nil {
		errs = append(errs, n.http.Shutdown(grace))
	}
	n.stop()
	if n.broken.Load() {
		return errors.Join(errs...)
	}
	n.setStage("background tasks")
	n.wg.Wait()
	for i := len(n.close) - 1; i >= 0; i-- {
		errs = append(errs, n.close[i]())
	}
	if n.internode != nil {
		_ = n.internode.Close() // closed by its server already, unless the start failed before
	}
	return errors.Join(errs...)
}

func (n *node) listen(context.Context) (err error) {
	if n.internode, err = net.Listen("tcp", n.cfg.Internode); err != nil {
		return Refused{fmt.Errorf("--internode: %w", err)}
	}
	n.http, err = httpserver.Listen(httpserver.Config{S3Addr: n.cfg.S3, AdminAddr: n.cfg.Admin, TLSCert: n.cfg.TLSCert, TLSKey: n.cfg.TLSKey, Log: n.cfg.Log})
	if err != nil {
		return Refused{err}
	}
	return nil
}

func (n *node) startFolders(ctx context.Context) error {
	f, err := openFolders(ctx, &n.cfg, n.me)
	if err != nil {
		return Refused{err}
	}
	n.folders, n.self = f, f.creds.Node
	n.me.ID = n.self
	n.closing(func() error { f.close(); return nil })
	f.spreadRoot()
	if err := n.showSettings(); err != nil {
		return err
	}
	if f.root != nil {
		n.showRoot()
	}
	n.cfg.Log.Info("node", "id", n.self, "cluster", f.creds.Cluster, "drives", len(f.drives))
	return nil
}

// startMetadata opens the Raft hosts; group 0's view is what its replicas here have applied.
func (n *node) startMetadata(ctx context.Context) error {
	if err := n.forsake(ctx); err != nil {
		return err
	}
	n.replicas = newReplicas() // they show what they have applied in group0
	n.group0 = router.NewGroup0(router.Group0Deps{Self: n.self, Caller: n.client, Replicas: n.replicas.of}, cluster.NewState().View())
	r := n.replicas
	n.closing(r.close)
	if err := r.open(n); err != nil {
		return err
	}
	n.router = router.New(router.Deps{Self: n.self, Source: n.group0, Replicas: r.of, Caller: n.client, Window: n.cfg.Settings.RetryDeadline})
	return nil
}

// viewChanged hears of every new view. It must not block.
func (n *node) viewChanged(v *cluster.View) {
	n.rdma.Follow(v)
	select {
	case n.ready.changed <- struct{}{}:
	default:
	}
}

// resolve gives a node's internode address: from group 0, else what the join said.
func (n *node) resolve(id ident.Node) (string, bool) {
	if nd := n.group0.View().Nodes[id]; nd != nil && !nd.Removed {
		return nd.Internode, true
	}
	addr, ok := n.folders.seeds[id]
	return addr, ok
}

// allow says whether a node may connect: group 0 has not removed it.
func (n *node) allow(id ident.Node) bool {
	nd := n.group0.View().Nodes[id]
	return nd == nil || !nd.Removed
}

// pause waits, and reports false when ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// worthAnotherTry says whether a join may succeed later.
func worthAnotherTry(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.Unavailable, oerr.DeadlineExceeded, oerr.OutcomeUnknown, oerr.NotLeader, oerr.Busy:
		return true
	}
	return false
}
