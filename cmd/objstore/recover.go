package main

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"objstore/cluster"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/node"
)

// recoverOptions are the flags of objstore recover.
type recoverOptions struct {
	wait, yes               bool
	internode               parse.Addr
	lost, peers             [][]string
	lostDrives, emptyGroups [][]int
	cfg                     node.RecoverConfig // the flags that need no conversion
}

func newRecover(e env) *cobra.Command {
	o := &recoverOptions{}
	c := &cobra.Command{
		Use:   "recover DIR…",
		Short: "restore service after metadata groups have lost their majority",
		Long: help(`
Restart the metadata groups that have permanently lost a majority of their replicas. Each continues from its most advanced
surviving replica, or from a backup if that is newer. Recent writes may be lost, and the lost nodes can never rejoin. If they
can be repaired, repair them instead. docs/operations/recovery.md has the full procedure.

1. Stop objstore on every surviving node.
2. On all of them but one, run objstore recover --wait with all of the node's data folders.
3. On the last one, run objstore recover --lost NODES with its folders. It shows a plan and asks for confirmation.
4. Start the nodes. No shard is deleted until you run objstore admin recovery finish.

Nothing changes before you confirm the plan. If the recovery is interrupted, repeat steps 2 and 3.
Recovery finalizes an unfinished upgrade, so the previous release refuses the folders afterwards.

A cluster below format level 5 does not serve, and cannot be finalized without a node that is lost for good. Follow the
same steps to give that node up, even if every group still has a majority.`,
			"0  the cluster is recovered, or the plan was printed", "1  the recovery was refused, declined or interrupted", "2  invalid flags or settings"),
		Example: `  objstore recover --wait /mnt/drive1 /mnt/drive2
  objstore recover --lost n1,n2 --dry-run /mnt/drive1 /mnt/drive2
  objstore recover --lost n1,n2 --backup metadata.backup --key-file backup.key /mnt/drive1 /mnt/drive2`,
		Args: func(_ *cobra.Command, args []string) error {
			o.cfg.Dirs = args
			return usage(o.validate())
		},
		RunE: func(c *cobra.Command, _ []string) error { return runRecover(c.Context(), e, c.InOrStdin(), o) },
	}
	f := c.Flags()
	parse.BoolVar(f, &o.wait, "wait", false, "take part in a recovery that another node coordinates")
	parse.Var(f, &o.internode, "internode", ":9002", parse.Listen("9002"), "`ADDR:PORT` to wait on; use the node's usual internode address")
	parse.RepeatedVar(f, &o.lost, "lost", parse.List(parse.Name), "names or numbers of the `NODES` that will never return, separated by commas")
	parse.RepeatedVar(f, &o.lostDrives, "lost-drives", parse.List(parse.IntIn(1, math.MaxInt32)), "numbers of the `DRIVES` that surviving nodes have lost")
	parse.Var(f, &o.cfg.Backup.Path, "backup", "", parse.Path, "backup `file`, for groups without a surviving replica")
	parse.Var(f, &o.cfg.Backup.KeyFile, "key-file", "", parse.Path, "`file` with the backup's secret key")
	parse.Var(f, &o.cfg.Backup.CAFingerprint, "ca-fingerprint", "", parseFingerprint, "`SHA256` of the cluster's CA, from admin backup; required with --backup if the node has lost every node.json")
	parse.BoolVar(f, &o.cfg.Backup.NewKeys, "new-keys", false, "give the cluster new keys, if the node key is lost or the backup's keys were rotated out; pass it on every node, with the same --backup")
	parse.RepeatedVar(f, &o.emptyGroups, "empty-groups", parse.List(parse.IntIn(1, cluster.MaxGroups)), "`GROUPS` to recreate empty if neither a replica nor a backup has them")
	parse.RepeatedVar(f, &o.peers, "peers", parse.List(parse.Peer), "`HOST:PORT` of waiting nodes whose addresses have changed, separated by commas")
	parse.BoolVar(f, &o.cfg.DryRun, "dry-run", false, "print the plan and change nothing")
	parse.BoolVar(f, &o.yes, "yes", false, "apply the plan without asking")
	return c
}

// parseFingerprint accepts a SHA-256 in hex.
func parseFingerprint(s string) (string, error) {
	s = parse.Trim(s)
	if sum, err := hex.DecodeString(s); err != nil || len(sum) != sha256.Size {
		return "", errors.New("expected 64 hexadecimal digits")
	}
	return s, nil
}

// validate returns every problem at once.
func (o *recoverOptions) validate() error {
	var p []error
	if len(o.cfg.Dirs) == 0 || len(o.cfg.Dirs) > maxFolders {
		p = append(p, fmt.Errorf("give 1 to %d data folders, not %d (objstore recover --help)", maxFolders, len(o.cfg.Dirs)))
	}
	for i, d := range o.cfg.Dirs {
		abs, err := dataFolder(d)
		if err != nil {
			p = append(p, fmt.Errorf("data folder: %w", err))
			continue
		}
		o.cfg.Dirs[i] = abs
		if slices.Contains(o.cfg.Dirs[:i], abs) {
			p = append(p, fmt.Errorf("data folder %s is given twice", abs))
		}
	}
	if (o.cfg.Backup.Path == "") != (o.cfg.Backup.KeyFile == "") {
		p = append(p, errors.New("--backup and --key-file must be given together"))
	}
	if o.cfg.Backup.CAFingerprint != "" && o.cfg.Backup.Path == "" {
		p = append(p, errors.New("--ca-fingerprint needs --backup"))
	}
	if o.cfg.Backup.NewKeys && o.cfg.Backup.Path == "" {
		p = append(p, errors.New("--new-keys needs --backup"))
	}
	if o.wait && (o.cfg.DryRun || o.yes || len(o.lost)+len(o.lostDrives)+len(o.emptyGroups)+len(o.peers) > 0) {
		p = append(p, errors.New("--wait takes only --internode, --backup, --key-file, --ca-fingerprint and --new-keys: give the other flags to the node that runs without --wait"))
	}
	if o.cfg.DryRun && o.yes {
		p = append(p, errors.New("--dry-run and --yes cannot be combined"))
	}
	return errors.Join(p...)
}

func (o *recoverOptions) config() node.RecoverConfig {
	cfg := o.cfg
	if o.wait {
		cfg.WaitOn = o.internode.HostPort()
	}
	d := &cfg.Decisions
	d.Lost = slices.Concat(o.lost...)
	for _, id := range slices.Concat(o.lostDrives...) {
		d.LostDrives = append(d.LostDrives, ident.Drive(id))
	}
	for _, id := range slices.Concat(o.emptyGroups...) {
		d.EmptyGroups = append(d.EmptyGroups, ident.Group(id))
	}
	for _, addr := range slices.Concat(o.peers...) {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr += ":9002"
		}
		d.Peers = append(d.Peers, addr)
	}
	return cfg
}

func runRecover(ctx context.Context, e env, in io.Reader, o *recoverOptions) error {
	settings, err := config.Load(e.environ)
	if err != nil {
		return usage(err)
	}
	if err := checkNotRoot(o.cfg.Dirs); err != nil {
		return usage(err)
	}
	cfg := o.config()
	cfg.Settings = settings
	cfg.Out = e.out
	cfg.Progress = e.err
	cfg.Confirm = func() bool { return o.yes || confirmRecovery(ctx, e, in) }
	err = node.Recover(ctx, cfg)
	if errors.As(err, new(node.Refused)) {
		return usage(err)
	}
	return err
}

// confirmRecovery asks the operator. An interrupt counts as no.
func confirmRecovery(ctx context.Context, e env, in io.Reader) bool {
	fmt.Fprint(e.out, `This cannot be undone. Type "recover" to apply the plan: `)
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // a failed read is no confirmation
		answer <- parse.Trim(line)
	}()
	select {
	case word := <-answer:
		return word == "recover"
	case <-ctx.Done():
		return false
	}
}
