package diagnose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/client/hwcheck"
	"objstore/internal/base/plural"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

const (
	callTimeout  = 30 * time.Second // of one admin call; a node gives up on another before that
	nodesTimeout = 3 * time.Minute  // to ask all nodes, however many
	maxParallel  = 16               // half of the requests that an admin port serves at once
)

// Options say what to collect, and from where.
type Options struct {
	Version   string   // of this binary
	Environ   []string // only its objstore settings are read
	Endpoints []string // URLs of admin ports; empty if there are no credentials
	Connect   func(endpoint string) (*admin.Client, error)
	SpeedTime time.Duration     // after which the speed test starts no more measurements; 0 leaves it out
	Progress  func(text string) // announces each step
}

// Gap is something that the archive lacks.
type Gap struct {
	Node string `json:"node,omitempty"`
	What string `json:"what"`
	Why  string `json:"why"`
}

// Archive is everything that was collected.
type Archive struct {
	opts  Options
	taken time.Time

	// These are zero if no node answered.
	endpoint string
	client   *admin.Client
	info     *admin.Info
	nodes    []*node // by ID

	traffic    *admin.Traffic
	upgrade    *admin.Upgrade
	check      *fabric.Report
	speed      speedTest
	local      *node
	localCheck *fabric.Report
	hardware   *hwcheck.Report
	anonymous  []string // the metrics of each endpoint, if none answered a signed request

	mu struct {
		sync.Mutex
		gaps []Gap
	}
}

// Collect gathers what it can. If ctx ends, it returns early, and the result should be discarded.
func Collect(ctx context.Context, opts Options) *Archive {
	a := &Archive{opts: opts, taken: time.Now().UTC(), speed: speedTest{Note: "Not run: no node answered."}}
	opts.Progress("Reading this machine.")
	a.local = a.readLocal(ctx)
	if len(opts.Endpoints) == 0 {
		a.miss("", "the cluster", errors.New("no usable credentials were given, so no node was asked"))
		return a
	}
	opts.Progress("Asking for the state of the cluster.")
	if err := a.findCluster(ctx); err != nil {
		a.miss("", "the cluster", err)
		a.readAnonymousMetrics(ctx)
		return a
	}
	opts.Progress(fmt.Sprintf("Asking %s for settings, adapters, metrics and a read-only pfc-check.", plural.Count(len(a.nodes), "node")))
	var all sync.WaitGroup
	all.Go(func() { a.traffic = optional(ctx, a, "recent traffic", a.client.Traffic) })
	all.Go(func() { a.upgrade = optional(ctx, a, "format levels", a.client.UpgradeStatus) })
	eachNode(ctx, a.nodes, a.readNode)
	all.Wait()
	a.noteTrafficGaps()
	a.judgeFabric()
	a.runSpeedTest(ctx)
	return a
}

// Reached reports whether any node answered.
func (a *Archive) Reached() bool { return a.info != nil }

// Gaps returns what the archive lacks.
func (a *Archive) Gaps() []Gap {
	a.mu.Lock()
	defer a.mu.Unlock()
	gaps := append([]Gap{}, a.mu.gaps...)
	slices.SortFunc(gaps, func(x, y Gap) int { return cmp.Or(cmp.Compare(x.Node, y.Node), cmp.Compare(x.What, y.What)) })
	return gaps
}

func (a *Archive) miss(node, what string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.gaps = append(a.mu.gaps, Gap{node, what, explain(err)})
}

func explain(err error) string { return oerr.StripOps(oerr.Message(err)) }

// ask makes one admin call under callTimeout.
func ask[T any](ctx context.Context, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return call(ctx)
}

// optional returns the answer to a call, or records a gap and returns nil.
func optional[T any](ctx context.Context, a *Archive, what string, call func(context.Context) (T, error)) *T {
	v, err := ask(ctx, call)
	if err != nil {
		a.miss("", what, err)
		return nil
	}
	return &v
}

// findCluster asks the endpoints in parallel, so that one that hangs delays nothing, and keeps the first that answers.
func (a *Archive) findCluster(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var found sync.Once
	errs := a.eachEndpoint(func(i int, client *admin.Client) error {
		info, err := ask(ctx, client.Info)
		if err == nil {
			found.Do(func() {
				a.endpoint = a.opts.Endpoints[i]
				a.client = client
				a.info = redactInfo(info)
			})
			cancel()
		}
		return err
	})
	if a.info == nil {
		return errs
	}
	for _, member := range a.info.Nodes {
		a.nodes = append(a.nodes, &node{NodeInfo: member, client: a.client})
	}
	return nil
}

// readAnonymousMetrics is the last resort: a node serves its metrics even when it cannot verify a key.
func (a *Archive) readAnonymousMetrics(ctx context.Context) {
	a.anonymous = make([]string, len(a.opts.Endpoints))
	_ = a.eachEndpoint(func(i int, client *admin.Client) error { // the gap for the cluster says why an endpoint is silent
		text, err := ask(ctx, client.Metrics)
		a.anonymous[i] = ownMetrics(text)
		return err
	})
}

func (a *Archive) eachEndpoint(f func(i int, client *admin.Client) error) error {
	errs := make([]error, len(a.opts.Endpoints))
	var group errgroup.Group
	group.SetLimit(maxParallel)
	for i, endpoint := range a.opts.Endpoints {
		group.Go(func() error {
			client, err := a.opts.Connect(endpoint)
			if err == nil {
				err = f(i, client)
			}
			if err != nil {
				errs[i] = errors.New(oerr.Message(err)) // without its kind, which differs between endpoints
			}
			return nil
		})
	}
	return errors.Join(group.Wait(), errors.Join(errs...))
}

// eachNode calls f in parallel. Nodes that are alive go first, so that dead ones cannot use up the time.
func eachNode(ctx context.Context, nodes []*node, f func(context.Context, *node)) {
	ctx, cancel := context.WithTimeout(ctx, nodesTimeout)
	defer cancel()
	var group errgroup.Group
	group.SetLimit(maxParallel)
	for _, alive := range []bool{true, false} {
		for _, n := range nodes {
			if (n.State == admin.StateAlive) == alive {
				group.Go(func() error {
					f(ctx, n)
					return nil
				})
			}
		}
	}
	_ = group.Wait() // f returns no error
}

func (a *Archive) noteTrafficGaps() {
	if a.traffic == nil {
		return
	}
	for _, t := range a.traffic.Nodes {
		reported := slices.ContainsFunc(a.nodes, func(n *node) bool { return n.ID == t.Node && n.unreachable == nil })
		if t.Error != "" && reported { // an unreachable node has one gap for everything
			a.miss(t.Name, "recent traffic", errors.New(t.Error))
		}
	}
}

// judgeFabric does what pfc-check cluster does with the facts of the hosts.
func (a *Archive) judgeFabric() {
	var members []fabric.Member
	for _, n := range a.nodes {
		members = append(members, n.member)
	}
	if slices.ContainsFunc(members, func(m fabric.Member) bool { return m.Host != nil }) {
		a.check = fabric.JudgeCluster(members, time.Now().UTC(), fabric.DefaultOptions())
	}
}
