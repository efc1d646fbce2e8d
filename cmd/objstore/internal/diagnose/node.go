package diagnose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
	localnode "objstore/node"
)

const thisMachine = "this machine"

// node is what was collected of one member, or of this machine.
type node struct {
	admin.NodeInfo
	client      *admin.Client // reaches it, through another node or directly
	unreachable error         // why nothing is known of it
	cutOff      bool          // it answers only on its own admin port

	report      admin.NodeReport
	clockOffset time.Duration // its clock minus this machine's
	view        *admin.Info   // the cluster as it sees it; only if it is cut off
	member      fabric.Member // its facts for pfc-check
	after       *aftermath
}

// readNode asks for a node through the endpoint that answered. The node's own admin port, which is often not reachable,
// is needed only if that fails: in a partition, or without the right to the report.
func (a *Archive) readNode(ctx context.Context, n *node) {
	if err := n.readReport(ctx); err != nil {
		a.readDirectly(ctx, n, err)
	}
	if n.unreachable != nil {
		a.miss(n.Name, "everything", n.unreachable)
		n.member = fabric.Member{Name: n.Name, Err: n.unreachable}
		return
	}
	a.noteErrors(n)
	if i := slices.IndexFunc(a.info.RDMA, func(r admin.RDMAInfo) bool { return r.Node == n.ID }); i >= 0 && n.report.RDMA == nil {
		n.report.RDMA = &a.info.RDMA[i]
	}
	if i := slices.IndexFunc(a.info.S3RDMA, func(r admin.S3RDMAInfo) bool { return r.Node == n.ID }); i >= 0 && n.report.S3RDMA == nil {
		n.report.S3RDMA = &a.info.S3RDMA[i]
	}
	if n.member = n.readFabric(ctx); n.member.Err != nil {
		a.miss(n.Name, "a fresh pfc-check", n.member.Err)
	}
}

func (n *node) askReport(ctx context.Context) (admin.NodeReport, error) {
	return ask(ctx, func(ctx context.Context) (admin.NodeReport, error) { return n.client.NodeReport(ctx, n.ID) })
}

func (n *node) readReport(ctx context.Context) error {
	report, err := n.askReport(ctx)
	if err == nil {
		n.report, n.clockOffset = report, time.Until(report.Time)
	}
	return err
}

// readDirectly gets what the node's own admin port offers. relayErr is why the other way failed.
func (a *Archive) readDirectly(ctx context.Context, n *node, relayErr error) {
	const detail = "adapter details, library versions, RDMA log and saved pfc-check"
	refused := oerr.Is(relayErr, oerr.PermissionDenied)
	client, view, err := a.connectDirectly(ctx, n)
	switch {
	case err != nil && refused && n.State == admin.StateAlive:
		a.miss(n.Name, detail, relayErr)
		a.miss(n.Name, "version, settings and metrics", fmt.Errorf("its own admin port: %w", err))
		return
	case err != nil && refused:
		n.unreachable = fmt.Errorf("its state is %s; its own admin port: %s", n.State, explain(err))
		return
	case err != nil:
		n.unreachable = fmt.Errorf("through the cluster: %s; its own admin port: %s", explain(relayErr), explain(err))
		return
	}
	n.client = client
	if n.cutOff = n.State != admin.StateAlive; n.cutOff {
		n.view = redactInfo(view)
	}
	if err = n.readReport(ctx); err == nil {
		return
	}
	a.miss(n.Name, detail, err)
	n.report = admin.NodeReport{Node: n.ID, Version: view.Version}
	if n.report.Settings, err = ask(ctx, client.Settings); err != nil {
		a.miss(n.Name, "settings", err)
	}
	if n.report.Metrics, err = ask(ctx, client.Metrics); err != nil {
		a.miss(n.Name, "metrics", err)
	}
}

// connectDirectly verifies who answers, because an address such as 127.0.0.1:9001 leads elsewhere from this machine.
func (a *Archive) connectDirectly(ctx context.Context, n *node) (*admin.Client, admin.Info, error) {
	if n.ID == a.info.AnsweredBy {
		return a.client, *a.info, nil
	}
	scheme, _, _ := strings.Cut(a.endpoint, "://")
	client, err := a.opts.Connect(scheme + "://" + n.Admin)
	if err != nil {
		return nil, admin.Info{}, err
	}
	view, err := ask(ctx, client.Info)
	if err == nil && (view.AnsweredBy != n.ID || view.ClusterID != a.info.ClusterID) {
		err = fmt.Errorf("another node answers at %s; run this command on the node's own machine too", n.Admin)
	}
	return client, view, err
}

// readFabric asks for the host's facts, which is the only question of pfc-check that diagnose ever puts.
func (n *node) readFabric(ctx context.Context) fabric.Member {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	members, remotes := fabric.Collect(ctx, []string{n.Name}, func(context.Context, string) (fabric.Remote, error) {
		return session{fabric.NewAsked(func(ctx context.Context, q fabric.Question) (fabric.Answer, error) {
			return n.client.Check(ctx, n.ID, q)
		})}, nil
	}, 0)
	if remotes[0] != nil {
		_ = remotes[0].Close()
	}
	return members[0]
}

// session is a pfc-check session whose Close never fails, because a node ends an idle session by itself.
type session struct{ fabric.Remote }

func (s session) Close() error {
	_ = s.Remote.Close()
	return nil
}

func (a *Archive) noteErrors(n *node) {
	problems := n.report.Errors
	if m := n.report.Machine; m != nil {
		problems = slices.Concat(problems, m.Errors)
	}
	for _, problem := range problems {
		what, why, _ := strings.Cut(problem, ": ")
		a.miss(n.Name, what, errors.New(why))
	}
}

// readLocal describes this machine. It may be an RDMA client, or the host of a node that does not start.
func (a *Archive) readLocal(ctx context.Context) *node {
	n := &node{Name: thisMachine, report: admin.NodeReport{Version: a.opts.Version}}
	system := fabric.Live()
	system.LLDP = nil
	if settings, err := config.Load(a.opts.Environ); err != nil { // the error quotes the values
		a.miss(n.Name, "settings", errors.New("an OBJ_ variable in this shell is invalid; objstore config names it"))
	} else {
		n.report.Settings, system.Settings = settings.Rows(), fabric.SettingsOf(settings)
	}
	var err error
	if n.report.Machine, err = localnode.ReadMachine(ctx); err != nil {
		a.miss(n.Name, "the machine and its adapters", err)
		return n // pfc-check would wait for the same driver
	}
	system.Verbs = knownPorts(n.report.Machine.Adapters)
	n.member.Host = system.ReadHost(ctx, 0)
	a.localCheck = fabric.JudgeHost(n.member.Host, fabric.DefaultOptions())
	a.noteErrors(n)
	return n
}

// knownPorts implements fabric.Verbs with adapters that were already queried.
type knownPorts []admin.Adapter

// ActiveMTU implements fabric.Verbs.
func (k knownPorts) ActiveMTU(device string, port int) (int, error) {
	for _, adapter := range k {
		for _, p := range adapter.Ports {
			if adapter.Name == device && p.Number == port && p.ActiveMTUBytes > 0 {
				return p.ActiveMTUBytes, nil
			}
		}
	}
	return 0, errors.New("libibverbs could not query the port")
}

func (n *node) adapters() []admin.Adapter {
	if n.report.Machine == nil {
		return nil
	}
	return n.report.Machine.Adapters
}

// emulated reports whether a port, named device:port, is on an emulated adapter.
func (n *node) emulated(port string) bool {
	device, _, _ := strings.Cut(port, ":")
	return slices.ContainsFunc(n.adapters(), func(a admin.Adapter) bool { return a.Name == device && a.Emulated })
}

// emulatedRail reports whether the node sends shards through an emulated adapter.
func (n *node) emulatedRail() bool {
	return n.report.RDMA != nil && slices.ContainsFunc(n.report.RDMA.Rails, func(r admin.RDMARail) bool { return r.Soft || n.emulated(r.Rail) })
}
