package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// clusterOptions are the flags of pfc-check cluster.
type clusterOptions struct {
	judging
	keyFile  string
	endpoint string
	dir      string
	lldp     time.Duration
	timeout  time.Duration
	active   bool
	duration time.Duration
	chunk    int64
	loads    bool // the load is described
}

const maxTimeout = time.Hour

func newCluster(e Env) *cobra.Command {
	o := &clusterOptions{}
	c := &cobra.Command{
		Use:   "cluster HOST[:PORT]... | cluster --endpoint URL [NODE]...",
		Short: "check and compare several hosts; with --active, test the fabric under load",
		Long: help(`
Check each host, then check that all use the same priority, DSCP, MTU, GID family and firmware. There are two ways to reach them:

  --key-file         contact pfc-check agent on each HOST
  --endpoint, --dir  contact the nodes of a running cluster (all, or the named ones) through one node's admin port

The admin port needs a key that may call admin:GetInfo and admin:RunPFCCheck. It comes from AWS_ACCESS_KEY_ID,
AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN, or from --dir. On a node, objstore pfc-check cluster needs no flag to check all nodes.

--active also runs a load test with objstore's own queue pairs (L6): one to one, all to each receiver, and all to all. It
verifies checksums and watches every loss counter on every host. Nodes with RDMA on then repeat the test through objstore's
shard transport (L7). It copies from memory to memory and stores nothing.`),
		RunE: func(c *cobra.Command, args []string) error {
			o.loads = c.Flags().Changed("duration") || c.Flags().Changed("chunk")
			return runCluster(c.Context(), e, o, args)
		},
	}
	o.flags(c)
	o.hostFlags(c)
	f := c.Flags()
	parse.Var(f, &o.keyFile, "key-file", "", parse.Path, "`file` with the agents' shared key")
	parse.Var(f, &o.endpoint, "endpoint", "", parse.Joined(parse.Endpoint("9001")), "`URL` of a running node's admin port, or a comma-separated list; replaces agents")
	parse.Var(f, &o.dir, "dir", "", parse.Path, "`folder` of a running server or dev cluster; supplies the endpoint and the credential")
	parse.DurationVar(f, &o.lldp, "lldp", defaultLLDP, "`time` to listen for the switch's LLDP frames; 0 skips LLDP")
	parse.DurationVar(f, &o.timeout, "timeout", time.Minute, "`time` to wait for each host's report, in addition to --lldp")
	parse.BoolVar(f, &o.active, "active", false, "run a load test; keep other traffic off the fabric while it runs")
	parse.DurationVar(f, &o.duration, "duration", 10*time.Second, "`time` for each phase of the load test")
	parse.Var(f, &o.chunk, "chunk", parse.FormatSize(fabric.DefaultChunk), parse.OrGoLiteral(parse.SizeIn(fabric.MinChunk, fabric.MaxChunk, fabric.MinChunk)),
		"`size` of one transfer, a power of two")
	return c
}

func runCluster(ctx context.Context, e Env, o *clusterOptions, hosts []string) error {
	opt, err := o.options()
	if err != nil {
		return err
	}
	readHost := parse.Name
	if o.keyFile != "" {
		readHost = parse.Peer
	}
	if hosts, err = parse.List(readHost)(strings.Join(hosts, ",")); err != nil {
		return usage(fmt.Errorf("cluster: %w", err))
	}
	if err := o.validate(e, hosts); err != nil {
		return usage(err)
	}
	if err := o.writable(); err != nil {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, o.timeout+o.lldp)
	defer cancel()
	hosts, dial, err := o.reach(asking, e, hosts)
	if err != nil {
		return err
	}
	members, peers := fabric.CollectWithin(ctx, hosts, dial, o.lldp, o.timeout)
	defer func() {
		for _, p := range peers {
			if p != nil {
				p.Close()
			}
		}
	}()
	r := fabric.JudgeCluster(members, time.Now().UTC(), opt)
	if o.active {
		load := o.load()
		load.Options, load.Progress = opt, func(text string) { fmt.Fprintln(e.Err, text) }
		phases, err := fabric.Active(ctx, members, peers, load)
		switch {
		case ctx.Err() != nil:
			return failed(err)
		case err != nil:
			r.Refused(err)
		default:
			r.Add(phases...)
		}
	}
	return o.report(e, r)
}

// load is how the fabric is to be loaded.
func (o *clusterOptions) load() fabric.ActiveOptions {
	return fabric.ActiveOptions{Time: o.duration, Chunk: int(o.chunk)}
}

// validate returns every problem of the flags and arguments at once.
func (o *clusterOptions) validate(e Env, hosts []string) error {
	var p []error
	nodes := o.endpoint != "" || o.dir != ""
	switch {
	case nodes && o.keyFile != "":
		p = append(p, errors.New("--key-file is for agents, --endpoint and --dir for running nodes: give one of them"))
	case o.endpoint != "" && o.dir != "":
		p = append(p, errors.New("--endpoint and --dir cannot be combined"))
	case nodes, e.FindsCluster && len(hosts) == 0 && o.keyFile == "":
	case len(hosts) == 0:
		p = append(p, errors.New("cluster: no hosts given: name hosts that run agents, or pass --endpoint or --dir of a running cluster"))
	case o.keyFile == "":
		p = append(p, errors.New("cluster: --key-file is missing; use the same key file as the agents"))
	}
	if len(hosts) > fabric.MaxHosts {
		p = append(p, fmt.Errorf("cluster: %d hosts given; give at most %d", len(hosts), fabric.MaxHosts))
	}
	if o.timeout <= 0 || o.timeout > maxTimeout {
		p = append(p, fmt.Errorf("--timeout: invalid value %s; use more than 0 and at most %s", o.timeout, maxTimeout))
	}
	if o.lldp < 0 || o.lldp > fabric.MaxListen {
		p = append(p, fmt.Errorf("--lldp: invalid value %s; use 0 to %s", o.lldp, fabric.MaxListen))
	}
	if err := o.load().Validate(); err != nil {
		p = append(p, fmt.Errorf("--duration, --chunk: %s", oerr.Message(err)))
	}
	if o.loads && !o.active {
		p = append(p, errors.New("--duration and --chunk apply to the load test: give --active too"))
	}
	for i, h := range hosts {
		if slices.Contains(hosts[:i], h) {
			p = append(p, fmt.Errorf("cluster: host %s is named twice", h))
		}
	}
	return errors.Join(p...)
}

// reach returns the hosts to ask and the way to them.
func (o *clusterOptions) reach(ctx context.Context, e Env, hosts []string) ([]string, fabric.Dialer, error) {
	if o.keyFile != "" {
		key, err := fabric.ReadKey(o.keyFile)
		return hosts, fabric.Agents(key), usage(err)
	}
	if e.Nodes == nil {
		return nil, nil, usage(errors.New("--endpoint, --dir: this program cannot reach nodes"))
	}
	nodes, dial, err := e.Nodes(ctx, o.endpoint, o.dir)
	if err != nil {
		if oerr.Is(err, oerr.InvalidArgument) || oerr.Is(err, oerr.PermissionDenied) {
			return nil, nil, usage(err)
		}
		return nil, nil, failed(err)
	}
	for _, h := range hosts {
		if !slices.Contains(nodes, h) {
			return nil, nil, usage(fmt.Errorf("cluster: no node is called %q, the cluster has %s", h, strings.Join(nodes, ", ")))
		}
	}
	if len(hosts) == 0 {
		hosts = nodes
	}
	return hosts, dial, nil
}
