package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/internal/envfile"
	"objstore/internal/base/parse"
	"objstore/metadata/host"
	"objstore/node"
)

// initOptions are the flags of objstore init.
type initOptions struct {
	envFile         string
	expect          int
	join, tokenFile string
	timeout         time.Duration
}

func newInit(e env) *cobra.Command {
	o := &initOptions{}
	c := &cobra.Command{
		Use:   "init",
		Short: "create or join a cluster with the service's data folders, and exit",
		Long: help(`
Prepare the data folders for objstore.service, which refuses empty ones. The folders, flags and settings come from the
service's environment file. Run this as root: it does the work as the user who owns the folders.

On the first node, pass --bootstrap-expect N. This prints the root keys once, unless OBJ_ROOT_ACCESS_KEY and
OBJ_ROOT_SECRET_KEY give them. Start that node's service. On each other node, pass --join and a token from objstore
cluster token, and then start its service. The cluster serves when N nodes run.

If the command is interrupted, repeat it. Once the folders belong to a cluster, it changes nothing. It refuses folders
of another cluster than the token's, and an internode address to which the member cannot connect.

A join that fails never creates a cluster. Unmounted drives look like empty folders, so the cluster's ID is also saved
beside the environment file, and --bootstrap-expect refuses empty folders while that record exists.`,
			"0  the folders belong to a cluster; with --join, to the token's", "1  it failed or timed out; repeat the command",
			"2  invalid flags, folders or settings, or the cluster refused the node"),
		Example: `  objstore init --bootstrap-expect 4
  ssh n1.example.net objstore cluster token | objstore init --join n1.example.net --token-file -`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("bootstrap-expect") && (o.expect < 1 || o.expect > host.MaxMembers) {
				return usage(fmt.Errorf("--bootstrap-expect: use a number of nodes from 1 to %d", host.MaxMembers))
			}
			return runInit(c.Context(), e, o)
		},
	}
	f := c.Flags()
	parse.Var(f, &o.envFile, "env-file", "", parse.Path, "environment `file` of the service (default: OBJSTORE_ENV_FILE, or "+envfile.Default+")")
	parse.IntVar(f, &o.expect, "bootstrap-expect", 0, "create a cluster of `N` nodes")
	parse.Var(f, &o.join, "join", "", parse.Peer, "join the cluster of the member with this internode `HOST[:PORT]`")
	parse.Var(f, &o.tokenFile, "token-file", "", parse.Path, "`file` with the one-time token for --join, or - for standard input")
	parse.DurationVar(f, &o.timeout, "timeout", 2*time.Minute, "`time` after which to give up, as when the member does not answer")
	return c
}

func (o *initOptions) validate() error {
	switch {
	case o.expect > 0 && o.join != "":
		return errors.New("--bootstrap-expect and --join cannot be combined: a node either creates a cluster or joins one")
	case (o.join == "") != (o.tokenFile == ""):
		return errors.New("--join and --token-file must be given together")
	case o.timeout <= 0:
		return fmt.Errorf("--timeout must be greater than 0, not %s", o.timeout)
	}
	return nil
}

func runInit(ctx context.Context, e env, o *initOptions) error {
	if err := o.validate(); err != nil {
		return usage(err)
	}
	if err := e.refuseEmpty("OBJSTORE_ENV_FILE"); err != nil && o.envFile == "" {
		return usage(err)
	}
	path := first(o.envFile, e.get("OBJSTORE_ENV_FILE"), e.envFile)
	file, err := readServiceFile(path)
	if err != nil {
		return usage(err)
	}
	dirs, record := file.Dirs(), recordPath(path)
	found, err := node.ReadFolders(dirs)
	if err != nil {
		return usage(err)
	}
	member := found.Name != ""
	if !member && o.join == "" {
		if err := file.CheckLiteral(rootSecretSetting); err != nil {
			return usage(fmt.Errorf("%s, %w", path, err))
		}
		if err := checkRootSecret(e); err != nil && file.Get(rootSecretSetting) == "" {
			return usage(err)
		}
	}
	if !member && o.expect > 0 && !found.Interrupted {
		if err := checkNeverMember(record); err != nil {
			return usage(err)
		}
	}
	if err := initAsService(ctx, e, o, file, member); err != nil {
		return err
	}
	verdict := "Nothing to do: this is already node %s of cluster %s.\n"
	if member && o.expect > 0 {
		verdict += "No cluster was created, so --bootstrap-expect had no effect.\n"
	}
	if !member {
		if found, err = node.ReadFolders(dirs); err != nil || found.Name == "" {
			return errors.Join(errors.New("the data folders have changed meanwhile; repeat the command"), err)
		}
		verdict = "This is now node %s of cluster %s.\nNext: systemctl enable --now objstore\n"
	}
	if err := saveRecord(record, found.Cluster); err != nil {
		fmt.Fprintf(e.err, "warning: cannot record the cluster's ID: %v\n", err)
	}
	_, err = fmt.Fprintf(e.out, verdict, found.Name, found.Cluster)
	return err
}

// readServiceFile reads an environment file that names the data folders, and in which every line has its effect.
func readServiceFile(path string) (*envfile.File, error) {
	file, err := envfile.Read(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w; run this as root", err)
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%w; install the package, or name the file in OBJSTORE_ENV_FILE", err)
	case err != nil:
		return nil, err
	case len(file.Mistakes()) > 0:
		return nil, errors.New(path + ", " + strings.Join(file.Mistakes(), "\n"+path+", "))
	case len(file.Dirs()) == 0:
		return nil, fmt.Errorf("set OBJSTORE_DIRS in %s to the data folders", path)
	}
	for _, dir := range file.Dirs() {
		if !strings.HasPrefix(dir, "/") {
			return nil, fmt.Errorf("OBJSTORE_DIRS in %s has %q: use absolute paths, and put comments on lines of their own", path, dir)
		}
	}
	return file, nil
}

// recordPath returns where the cluster's ID is recorded for an environment file.
func recordPath(envFile string) string { return envFile + ".cluster" }

// checkNeverMember refuses to create a cluster on a machine that has belonged to one.
func checkNeverMember(record string) error {
	id, err := os.ReadFile(record)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("the data folders are empty, but this machine was a node of cluster %.32s: mount their drives. "+
		"If the drives are lost, pass --join with a token from objstore cluster token --replace. "+
		"To create another cluster, first delete %s", strings.TrimSpace(string(id)), record)
}

// saveRecord writes the record unless it is already right. Its existence is what counts, so it need not be atomic.
func saveRecord(record, cluster string) error {
	if old, err := os.ReadFile(record); err == nil && string(old) == cluster+"\n" {
		return nil
	}
	return os.WriteFile(record, []byte(cluster+"\n"), 0o644)
}
