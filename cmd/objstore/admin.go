package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// Exit statuses of the admin commands that only read.
const (
	helpNoAnswer = "1  no node answered, or the request was refused"
	helpBadFlags = "2  invalid flags or missing credentials"
)

func newAdmin(e env) *cobra.Command {
	c := newParent("admin", "inspect a cluster and manage its nodes, drives, users and buckets",
		"Inspect and manage a cluster through the admin port of any node. Start with: objstore admin info")
	addGroup(c, "Inspect", newAdminInfo(e), newAdminConfig(e), newAdminTraffic(e), newAdminObject(e), newAdminLost(e),
		newAdminSpeedtest(e), newAdminDiagnose(e))
	addGroup(c, "Change the cluster", newAdminNode(e), newAdminDrive(e), newAdminRebalance(e), newAdminProfile(e), newAdminUpgrade(e),
		newCluster(e))
	addGroup(c, "Manage access and buckets", newAdminUser(e), newAdminGroup(e), newAdminKey(e), newAdminPolicy(e),
		newAdminProvider(e), newAdminRole(e), newAdminBucket(e), newAdminKMS(e))
	addGroup(c, "Replicate and notify", newAdminTarget(e), newAdminReplication(e), newAdminNotification(e))
	addGroup(c, "Back up and recover", newAdminBackup(e), newAdminRecovery(e))
	return c
}

// adminOptions are the flags of the admin commands.
type adminOptions struct {
	access
	json bool
}

func (o *adminOptions) register(c *cobra.Command) {
	o.flags(c, adminPort)
	parse.BoolVar(c.Flags(), &o.json, "json", false, "print JSON")
}

func newAdminInfo(e env) *cobra.Command {
	o, verbose := &adminOptions{}, false
	c := &cobra.Command{
		Use:   "info",
		Short: "show cluster health, the next action, nodes and drives",
		Long: help(`
Show the cluster as seen by the first node that answers. The first line gives its health, and the second the next action.

  HEALTHY   no fault was reported, and every node or drive that is down holds nothing any more
  DEGRADED  a node, link, drive, metadata replica or RDMA port has a fault, or repairs or a rebuild are unfinished
  CRITICAL  data is lost, or some reads or writes may fail
  UNKNOWN   no fault was reported, but some state could not be read
  FORMING   the cluster is waiting for its first nodes

The rest shows what may be down without an outage, the repair queue, the last scrub, and each node and drive. LEADS
counts the metadata groups that a node leads. Each group is scrubbed separately; the one furthest behind is shown.
With more than 16 nodes or 48 drives, warnings and problems come first, and the rest is summarized by rack and node.

An unreachable node is listed as unknown or dead. This command reads no shards, so it shows damage only after a read
or a check has found it. In scripts, use --json: test health.status, and read health.findings.`,
			"0  the report was printed, whatever the health", helpNoAnswer, helpBadFlags),
		Example: `  objstore admin info
  objstore admin info --endpoint http://10.0.0.1:9001 --json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runAdminInfo(c.Context(), e, o, verbose) },
	}
	o.register(c)
	parse.BoolVar(c.Flags(), &verbose, "verbose", false, "list every node, drive and RDMA path, and explain what a healthy cluster survives and why no node has an RDMA port")
	return c
}

// ask makes the only request of a command. call is a method of admin.Client.
func (o *adminOptions) ask[T any](ctx context.Context, e env, call func(*admin.Client, context.Context) (T, error)) (T, error) {
	c, err := o.client(e)
	if err != nil {
		return *new(T), err
	}
	return call(c, ctx)
}

func runAdminInfo(ctx context.Context, e env, o *adminOptions, verbose bool) error {
	info, err := o.ask(ctx, e, (*admin.Client).Info)
	if err != nil {
		return err
	}
	if command := o.devStartCommand(info.Nodes); command != "" && info.Repair.Lost == 0 && startsWithNodeDown(info.Health) {
		info.Health.NextAction = strings.TrimSpace("Run: " + command + "\n" + info.RebuildAdvice())
	}
	if verbose && !o.json {
		return table.VerboseInfo(e.out, &info)
	}
	return show(e.out, o.json, table.Info, &info)
}

// startsWithNodeDown reports whether the first thing to resolve is a node that no other reaches.
func startsWithNodeDown(h admin.Health) bool {
	findings := h.All()
	return len(findings) > 0 && findings[0].Kind == admin.KindNodeDown
}

// devStartCommand returns the command that starts a stopped node of a dev cluster, or "" if there is none.
func (o *adminOptions) devStartCommand(nodes []admin.NodeInfo) string {
	down := slices.IndexFunc(nodes, func(n admin.NodeInfo) bool { return n.State != admin.StateAlive })
	if down < 0 || o.dir == "" || o.endpoint != "" {
		return ""
	}
	if _, err := devcluster.ReadState(o.dir); err != nil {
		return ""
	}
	command := "objstore dev start " + shellword.Quote(nodes[down].Name)
	if o.dir != devDir {
		command += " --dir " + shellword.Quote(o.dir)
	}
	return command
}

func newAdminObject(e env) *cobra.Command {
	o, versionID := &adminOptions{}, ""
	c := &cobra.Command{
		Use:   "object BUCKET/KEY",
		Short: "show and check every shard of an object",
		Long: help(`
Read every shard of the object's current version and show its location and state: ok, missing, corrupt, or unknown if its
node is unreachable. Missing and corrupt shards are queued for repair. Use --version-id for another version.`,
			"0  the report was printed, even if shards are damaged", "1  no node answered, or the request was refused", "2  invalid flags or arguments, or missing credentials", "3  no such bucket, key or version, or a delete marker"),
		Example: `  objstore admin object photos/2026/cat.jpg`,
		Args:    oneArgument("BUCKET/KEY"),
		RunE: func(c *cobra.Command, args []string) error {
			return runAdminObject(c.Context(), e, o, args[0], versionID)
		},
	}
	o.register(c)
	parse.Var(c.Flags(), &versionID, "version-id", "", parse.Verbatim, "check the version with this `ID` instead of the current one")
	return c
}

func runAdminObject(ctx context.Context, e env, o *adminOptions, name, versionID string) error {
	bucket, key, ok := strings.Cut(strings.TrimPrefix(name, "s3://"), "/")
	bucket = parse.Trim(bucket) // whitespace in a key is significant
	if !ok || bucket == "" || key == "" {
		return usage(fmt.Errorf("invalid object %q: use BUCKET/KEY", name))
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	report, err := c.ObjectVersion(ctx, bucket, key, parse.Trim(versionID))
	if oerr.Is(err, oerr.NoSuchBucket) || oerr.Is(err, oerr.NoSuchKey) || oerr.Is(err, oerr.NoSuchVersion) {
		return &exitError{exitAbsent, err}
	}
	if err != nil {
		return err
	}
	return show(e.out, o.json, table.ObjectReport, &report)
}

// show prints v for people or for programs.
func show[T any](w io.Writer, asJSON bool, write func(io.Writer, T) error, v T) error {
	if !asJSON {
		return write(w, v)
	}
	return writeJSON(w, v)
}

func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}
