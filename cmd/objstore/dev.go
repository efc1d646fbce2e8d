package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
	"objstore/internal/config"
)

// devOptions are the flags of objstore dev.
type devOptions struct {
	dir      string
	nodes    int
	drives   int
	host     string
	basePort int
}

// What a new dev cluster has unless it is told otherwise.
const (
	devDir      = "dev-data"
	devNodes    = 4
	devDrives   = 1
	devHost     = "127.0.0.1"
	devBasePort = 9000
)

func newDev(e env) *cobra.Command {
	o := &devOptions{}
	c := &cobra.Command{
		Use:   "dev",
		Short: "run a test cluster on this machine",
		Long: help(fmt.Sprintf(`
Run a cluster on this machine, one process per node, until SIGTERM or SIGINT. Use it only for evaluation and tests: all
its drives share one device, so they fail together.

Node n1 listens on four ports from --base-port: S3, admin, internode and gossip. Each further node adds 10 to these ports.
All files are in the folder --dir:

  n1/d1, n1/d2, ...  data folders of node n1
  n1/log             log of node n1
  dev.json           addresses and credentials; written when all nodes are ready, removed on shutdown

Start-up usually takes seconds and times out after 5 minutes. Restarting on the same folder keeps the data. A node that dies
is not restarted automatically.

--nodes, --drives, --host and --base-port default to the values the folder was created with. For a new folder they are
%d, %d, %s and %d.`, devNodes, devDrives, devHost, devBasePort),
			"0  clean shutdown", "1  a node failed or was not ready in time; the end of its log is printed", "2  invalid flags or settings"),
		Example: `  objstore dev --nodes 6 --drives 2
  objstore dev kill n3
  objstore dev start n3
  objstore dev add`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			for name, value := range map[string]int{"nodes": o.nodes, "drives": o.drives, "base-port": o.basePort} { // 0 is "not given" from here on
				if c.Flags().Changed(name) && value == 0 {
					return usage(fmt.Errorf("--%s must be at least 1", name))
				}
			}
			return runDev(c.Context(), e, o)
		},
	}
	parse.Var(c.Flags(), &o.dir, "dir", devDir, parse.Path, "`folder` for data, logs and credentials")
	parse.IntVar(c.Flags(), &o.nodes, "nodes", 0, "number of nodes")
	parse.IntVar(c.Flags(), &o.drives, "drives", 0, "number of data folders for each node")
	parse.Var(c.Flags(), &o.host, "host", "", devHostAddress, "local IP `address` to listen on")
	parse.IntVar(c.Flags(), &o.basePort, "base-port", 0, "first `port`")
	c.AddCommand(newDevAdd(e), newDevNode(e, "kill", "kill one node (SIGKILL)", devcluster.Kill), newDevNode(e, "start", "restart a stopped node and wait until it is ready", devcluster.Start))
	return c
}

// devHostAddress reads --host.
func devHostAddress(text string) (string, error) {
	a, err := parse.Address(text)
	switch {
	case err != nil:
		return "", err
	case a.Port != "":
		return "", fmt.Errorf("%q has a port; give it with --base-port", text)
	case a.Scheme == "https":
		return "", errors.New("a dev cluster does not serve HTTPS; remove https://")
	case strings.EqualFold(a.Host, "localhost"):
		return devHost, nil
	}
	return parse.IP(a.Host)
}

// config makes the cluster's configuration out of flags, memory and defaults.
func (o *devOptions) config(e env) (devcluster.Config, error) {
	settings, err := config.Load(e.environ)
	if err != nil {
		return devcluster.Config{}, err
	}
	if _, err := devcluster.ReadCredentials(o.dir); errors.Is(err, os.ErrNotExist) { // a new cluster
		if err := checkRootSecret(e); err != nil {
			return devcluster.Config{}, err
		}
	}
	exe, err := os.Executable()
	if err != nil {
		return devcluster.Config{}, err
	}
	c := devcluster.Config{Dir: o.dir, Nodes: o.nodes, Drives: o.drives, Host: o.host, BasePort: o.basePort, Region: settings.Region(), Exec: exe,
		Env: e.environ, Out: e.out, AccessKey: settings.RootAccessKey, SecretKey: settings.RootSecretKey}
	if err := devcluster.Remember(o.dir, &c); err != nil {
		return c, err
	}
	c.Nodes = cmp.Or(c.Nodes, devNodes)
	c.Drives = cmp.Or(c.Drives, devDrives)
	c.BasePort = cmp.Or(c.BasePort, devBasePort)
	c.Host = first(c.Host, devHost)
	return c, c.Validate()
}

func runDev(ctx context.Context, e env, o *devOptions) error {
	c, err := o.config(e)
	if err != nil {
		return usage(err)
	}
	nodes, drives := c.Size()
	fmt.Fprintf(e.out, "starting a %d-node, %d-drive cluster in %s …\n", nodes, drives, c.Dir)
	if err := devcluster.Run(ctx, c, func(s *devcluster.State, needsFinalize bool) { greet(e, o.dir, s, needsFinalize) }); err != nil {
		return err
	}
	fmt.Fprintln(e.out, "stopped")
	return nil
}

// greet prints what to paste next.
func greet(e env, dir string, s *devcluster.State, needsFinalize bool) {
	switch {
	case needsFinalize:
		fmt.Fprintf(e.out, "This data is from an older release. The nodes serve after you run: objstore admin upgrade finalize --dir %s\n", shellword.Quote(dir))
	case len(s.Nodes) == 1:
		fmt.Fprintln(e.out, "1 node is ready:")
	default:
		fmt.Fprintf(e.out, "%d nodes are ready:\n", len(s.Nodes))
	}
	for _, n := range s.Nodes {
		fmt.Fprintf(e.out, "  %s  S3 %s  admin %s  pid %d\n", n.Name, n.S3, n.Admin, n.PID)
	}
	self, secret := shellword.Quote(os.Args[0]), s.SecretKey
	if set, err := config.Load(e.environ); err != nil || set.SuppliedRootSecret(secret) {
		secret = `"$OBJ_ROOT_SECRET_KEY"`
		fmt.Fprintf(e.out, "\nThe secret key that you supplied is not shown. It is saved in %s.\n",
			filepath.Join(dir, "credentials.json"))
	}
	fmt.Fprintf(e.out, "\nConsole: %s/console/ (sign in with the two keys below)\n", s.Nodes[0].Admin)
	fmt.Fprintf(e.out, `
Paste into another shell:

  export AWS_ACCESS_KEY_ID=%s
  export AWS_SECRET_ACCESS_KEY=%s
  export AWS_DEFAULT_REGION=%s
  export AWS_ENDPOINT_URL=%s
  aws --endpoint-url %[4]s s3 mb s3://demo
  aws --endpoint-url %[4]s s3 cp /etc/services s3://demo/
  aws --endpoint-url %[4]s s3 ls s3://demo
  %[5]s admin info --dir %[6]s
  %[5]s dev kill %[7]s --dir %[6]s
  %[5]s dev start %[7]s --dir %[6]s

Ctrl-C stops the cluster; the data stays in %[6]s.
`, s.AccessKey, secret, s.Region, s.Nodes[0].S3, self, shellword.Quote(dir), s.Nodes[min(1, len(s.Nodes)-1)].Name)
}

// newDevNode makes dev kill and dev start.
func newDevNode(e env, op, short string, do func(ctx context.Context, dir, node string) (int, error)) *cobra.Command {
	var dir string
	c := &cobra.Command{
		Use:   op + " NAME",
		Short: short,
		Long: help(strings.ToUpper(short[:1])+short[1:]+`. NAME is a node (n1, n2, ...) of the dev cluster running in --dir.`,
			"0  success", "1  no cluster is running there, the node does not exist or is already in that state, or the operation failed", "2  invalid flags or arguments"),
		Args: oneArgument("a node's name, such as n2"),
		RunE: func(c *cobra.Command, args []string) error {
			pid, err := do(c.Context(), dir, parse.Trim(args[0]))
			if err != nil {
				return err
			}
			fmt.Fprintf(e.out, "%s (pid %d): %s\n", args[0], pid, map[string]string{"kill": "killed", "start": "ready"}[op])
			return nil
		},
	}
	parse.Var(c.Flags(), &dir, "dir", devDir, parse.Path, "`folder` of the running dev cluster")
	return c
}
