package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"objstore/bucket/lifecycle"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/metadata/host"
	"objstore/node"
)

const maxFolders = 64

// exitStayDown tells the service manager not to start the process again. A copy of a running node would take over
// when the other one restarts, and a node that is no member any more would be refused every time.
const exitStayDown = 3

// serverOptions are the flags of objstore server.
type serverOptions struct {
	name                         string
	s3, admin, internode, gossip parse.Addr
	expect                       int
	join, tokenFile              string
	tlsCert, tlsKey              string
	sharedDevice, existing       bool
	devNode, moved, initOnly     bool
	checkOnly, beforeInit        bool
	forsake                      []int
	dirs                         []string
}

func newServer(e env) *cobra.Command {
	o := &serverOptions{}
	c := &cobra.Command{
		Use:   "server DIR…",
		Short: "run a storage node",
		Long: help(`
Run one node. Each DIR is a data folder on its own drive. Two folders on one device add no redundancy and are refused unless
--allow-shared-device is given.

FIRST START
For the systemd service, use objstore init instead.

With empty folders and no other flags, the server creates a single-node cluster. It generates credentials, prints them once
and saves them in each DIR/credentials.json, readable only by the owner.

For several nodes, start the first with --bootstrap-expect N. Create a token for each other node (objstore cluster token)
and start it with --join HOST[:9002] --token-file FILE. When N nodes have joined, the cluster forms and chooses its
erasure coding profile. More nodes can join later in the same way, even if the cluster began as a single node.
If a first start is interrupted, repeat the command: it continues with the same token.
--bootstrap-expect and --token-file are ignored if the folders already belong to a node.

LATER STARTS
Pass --existing. An unmounted drive looks like an empty folder, and --existing never formats one. The node serves from the
drives that work and reports the others in objstore admin info. It refuses to start if no folder belongs to a node.

CHANGED ADDRESSES
A node may start with new addresses. If every node's address has changed, start each with --existing --join HOST[:9002], the
new internode address of any one node. No token is needed. That node may name itself or omit --join.

ONE PROCESS FOR EACH NODE
A process that is started on a copy of a running node's folders exits, and names that node's address. If the node cannot be
reached, the copy takes its place, and the earlier process exits when it is back. To rule out that both take part, a node with
a new address waits for the nodes that share its metadata groups, unless its folders stayed on one running machine. If some
of those are down, and you are sure that no other copy of this node runs, start it once with --moved.

LOSING ONE OF TWO DRIVES OR NODES
Metadata needs a majority of its replicas, so a cluster with two replicas stops when one is lost. If the loss is permanent,
start the surviving node with --forsake DRIVE and without the lost folder. For a lost node, list all its drives. The surviving
replica has every acknowledged write, so all objects become readable again. Then replace the drive or node
(docs/operations/failures.md). You may keep the flag until then. If the surviving replica could be incomplete, as one of
three could, the server refuses to start and changes nothing. --forsake implies --moved.

TLS, SETTINGS AND SIGNALS
With --tls-cert and --tls-key, the S3 and admin ports serve HTTPS. Both files are reloaded when they change.
Settings are OBJ_ environment variables; objstore config lists them. An unknown or invalid setting is reported and stops the start.
SIGTERM and SIGINT shut the node down cleanly. Under systemd, the node reports readiness as soon as its ports answer.
If its output goes to a full disk or a closed pipe, the node keeps running and drops the messages.`,
			"0  clean shutdown", "1  the node failed; the last message gives the cause", "2  invalid flags, folders or settings",
			"3  do not restart: another process runs as this node, or the node was removed or declared lost"),
		Example: `  objstore server --bootstrap-expect 4 /mnt/drive1 /mnt/drive2
  objstore server --join 10.0.0.1 --token-file token /mnt/drive1 /mnt/drive2
  objstore server --existing /mnt/drive1 /mnt/drive2`,
		Args: func(c *cobra.Command, args []string) error {
			o.dirs = args
			if len(args) == 0 && e.get("NOTIFY_SOCKET") != "" {
				return usage(errors.New("the service has no data folders: set OBJSTORE_DIRS in /etc/objstore/objstore.env"))
			}
			if o.expect == 0 && c.Flags().Changed("bootstrap-expect") {
				o.expect = -1 // 0 is what stands there when it is not given
			}
			if err := o.validate(); err != nil {
				return usage(err)
			}
			return usage(o.checkFirstStart(c, e))
		},
		RunE: func(c *cobra.Command, _ []string) error { return runServer(c.Context(), e, o) },
	}
	f := c.Flags()
	parse.Var(f, &o.name, "name", "", parse.Name, "`name` of the node (default: its saved name, or the host name)")
	parse.Var(f, &o.s3, "s3", ":9000", parse.Listen("9000"), "`ADDR:PORT` for S3 clients")
	parse.Var(f, &o.admin, "admin", ":9001", parse.Listen("9001"), "`ADDR:PORT` for the admin API and metrics")
	parse.Var(f, &o.internode, "internode", ":9002", parse.Listen("9002"), "`ADDR:PORT` for the other nodes")
	parse.Var(f, &o.gossip, "gossip", ":7946", parse.Listen("7946"), "`ADDR:PORT` for liveness gossip, TCP and UDP")
	parse.IntVar(f, &o.expect, "bootstrap-expect", 0, fmt.Sprintf("create a cluster of `N` nodes, 1 to %d", host.MaxMembers))
	parse.Var(f, &o.join, "join", "", joinAddress, "internode `HOST[:PORT]` of a member: to join its cluster, or with --existing to find it after addresses changed")
	parse.Var(f, &o.tokenFile, "token-file", "", parse.Path, "`file` with the one-time token for --join")
	parse.Var(f, &o.tlsCert, "tls-cert", "", parse.Path, "PEM `file` with the server certificate followed by its chain (default: plain HTTP)")
	parse.Var(f, &o.tlsKey, "tls-key", "", parse.Path, "PEM `file` with the key of --tls-cert")
	parse.BoolVar(f, &o.sharedDevice, "allow-shared-device", false, "accept two data folders on one device")
	parse.BoolVar(f, &o.existing, "existing", false, "never format empty data folders: their drives may not be mounted")
	parse.BoolVar(f, &o.moved, "moved", false, "no other copy of this node runs: take its new address without waiting for nodes that are down")
	parse.RepeatedVar(f, &o.forsake, "forsake", parse.Int[int], "continue without permanently lost drive `N`; only for metadata with two replicas")
	parse.AllowEmpty(f, "name", "join", "token-file", "forsake", "tls-cert", "tls-key") // A member keeps starting; see checkFirstStart.
	parse.BoolVar(f, &o.devNode, "dev-node", false, "set by objstore dev: accept settings that are unsafe for real data")
	f.Lookup("dev-node").Hidden = true
	parse.BoolVar(f, &o.initOnly, "init-only", false, "set by objstore init: exit once the data folders belong to a cluster")
	f.Lookup("init-only").Hidden = true
	parse.BoolVar(f, &o.checkOnly, "check-only", false, "set by objstore config and init: make the checks of a start, and exit")
	f.Lookup("check-only").Hidden = true
	parse.BoolVar(f, &o.beforeInit, "before-init", false, "with --check-only: accept empty data folders")
	f.Lookup("before-init").Hidden = true
	return c
}

// validate returns every problem at once.
func (o *serverOptions) validate() error {
	var p []error
	if len(o.dirs) == 0 || len(o.dirs) > maxFolders {
		p = append(p, fmt.Errorf("give 1 to %d data folders, not %d (objstore server --help)", maxFolders, len(o.dirs)))
	}
	if (o.tlsCert == "") != (o.tlsKey == "") {
		p = append(p, errors.New("--tls-cert and --tls-key must be given together"))
	}
	seen := map[string]bool{}
	for i, d := range o.dirs {
		if strings.HasPrefix(d, "#") { // systemd passes a comment after OBJSTORE_DIRS on as arguments
			return fmt.Errorf("data folder %q looks like a comment: put comments in the environment "+
				"file on lines of their own, or start the folder with ./", d)
		}
		abs, err := dataFolder(d)
		if err != nil {
			p = append(p, fmt.Errorf("data folder: %w", err))
			continue
		}
		if seen[abs] {
			p = append(p, fmt.Errorf("data folder %s is given twice", abs))
		}
		seen[abs] = true
		o.dirs[i] = abs
	}
	p = append(p, o.checkListeners()...)
	if o.expect < 0 || o.expect > host.MaxMembers {
		p = append(p, fmt.Errorf("--bootstrap-expect: use a number of nodes from 1 to %d", host.MaxMembers))
	}
	if o.expect > 0 && o.join != "" {
		p = append(p, errors.New("--bootstrap-expect and --join cannot be combined: a node either creates a cluster or joins one"))
	}
	for _, id := range o.forsake {
		if id < 1 || id > math.MaxInt32 {
			p = append(p, fmt.Errorf("--forsake: invalid drive %d: use a drive number from objstore admin info", id))
		}
	}
	if o.existing && o.expect > 0 {
		p = append(p, errors.New("--existing cannot be combined with --bootstrap-expect, which is for the first start"))
	}
	if o.existing && o.join != "" {
		if _, err := parse.Peer(o.join); err != nil {
			p = append(p, fmt.Errorf("--join: %w", err))
		}
	} else if (o.join != "") != (o.tokenFile != "") {
		p = append(p, errors.New("--join and --token-file must be given together; a node that has already joined needs --existing instead of a token"))
	}
	return errors.Join(p...)
}

// joinAddress normalises --join. It passes a malformed address on, because a member that still has its first-start flags ignores it.
// The node refuses the address if it has to join.
func joinAddress(text string) (string, error) {
	if addr, err := parse.Peer(text); err == nil {
		return addr, nil
	}
	return text, nil
}

// dataFolder reads a DIR argument and returns its absolute path.
func dataFolder(text string) (string, error) {
	if text == "" {
		return "", errors.New("the path is empty")
	}
	dir, err := parse.Path(text)
	if err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}

// checkListeners refuses port 0 and schemes that contradict what a port serves.
func (o *serverOptions) checkListeners() []error {
	var p []error
	for _, l := range []struct {
		flag string
		addr parse.Addr
		http bool
	}{{"s3", o.s3, true}, {"admin", o.admin, true}, {"internode", o.internode, false}, {"gossip", o.gossip, false}} {
		switch {
		case l.addr.Port == "0":
			p = append(p, fmt.Errorf("--%s: the port must be a number from 1 to 65535", l.flag))
		case l.http && l.addr.Scheme == "https" && o.tlsCert == "":
			p = append(p, fmt.Errorf("--%s: https:// needs a certificate; add --tls-cert and --tls-key, or remove https://", l.flag))
		case l.http && l.addr.Scheme == "http" && o.tlsCert != "":
			p = append(p, fmt.Errorf("--%s: with --tls-cert this port serves only HTTPS; remove http://", l.flag))
		}
	}
	if o.gossip.Scheme == "https" {
		p = append(p, errors.New("--gossip: gossip does not use TLS; remove https://"))
	}
	return p
}

func runServer(ctx context.Context, e env, o *serverOptions) error {
	// Go ends a process that writes to a closed pipe on its standard output or error, unless the process asks for the
	// signal. A node must outlive the reader of its log. The request stays, so that the last message keeps the exit status.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	settings, err := nodeSettings(e, len(o.dirs))
	if err != nil {
		return err
	}
	if settings.LifecycleDay != lifecycle.Day && !o.devNode {
		return usage(errors.New("OBJ_LIFECYCLE_DAY makes lifecycle rules delete data early, so only objstore dev accepts it; unset it"))
	}
	if err := checkNotRoot(serviceFolders(e, o.dirs)); err != nil {
		return usage(err)
	}
	log := newLogger(e, settings)
	if !o.checkOnly { // its caller reports them
		for _, warning := range settings.Warnings() {
			log.Warn(warning)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limitMemory(ctx, e, settings)
	runtime.SetMutexProfileFraction(settings.MutexProfile)
	var forsake []ident.Drive
	for _, id := range o.forsake {
		forsake = append(forsake, ident.Drive(id))
	}
	run := node.Run
	switch {
	case o.checkOnly:
		if err := checkAuditLog(settings.AuditLog); err != nil {
			return usage(err)
		}
		run = node.Check
		o.existing = !o.beforeInit
	case o.initOnly:
		run = node.Init
	}
	err = run(ctx, node.Config{
		Settings: settings, Name: o.name, Dirs: o.dirs,
		S3: o.s3.HostPort(), Admin: o.admin.HostPort(), Internode: o.internode.HostPort(), Gossip: o.gossip.HostPort(),
		BootstrapExpect: o.expect, Join: o.join, TokenFile: o.tokenFile, AllowSharedDevice: o.sharedDevice, Existing: o.existing, TLSCert: o.tlsCert, TLSKey: o.tlsKey,
		Forsake: forsake, Moved: o.moved, Version: version, DevDir: e.get("OBJSTORE_DEV_DIR"), Out: e.out, Log: log,
	})
	if node.IsDuplicate(err) || node.IsExpelled(err) {
		return &exitError{exitStayDown, err}
	}
	if refused := (node.Refused{}); errors.As(err, &refused) {
		return usage(err)
	}
	return err
}

// limitMemory applies the memory settings; who sets Go's own variables knows better.
func limitMemory(ctx context.Context, e env, s *config.Settings) {
	if s.MemoryLimitBytes > 0 && e.get("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(s.MemoryLimitBytes)
	}
	if e.get("GOGC") == "" {
		debug.SetGCPercent(maxGCPercent)
		go limitGarbage(ctx, s)
	}
}

func newLogger(e env, s *config.Settings) *slog.Logger {
	o := &slog.HandlerOptions{Level: s.LogLevel}
	if s.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(e.err, o))
	}
	return slog.New(slog.NewTextHandler(e.err, o))
}
