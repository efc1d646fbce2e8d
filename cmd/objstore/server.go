package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"runtime/debug"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/node"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/parse"
)

const (
	maxFolders = 64
	maxExpect  = 32
)

// serverOptions are the flags of objstore server.
type serverOptions struct {
	name                         string
	s3, admin, internode, gossip parse.Addr
	expect                       int
	join, tokenFile              string
	tlsCert, tlsKey              string
	sharedDevice, existing       bool
	forsake                      []int
	dirs                         []string
}

func newServer(e env) *cobra.Command {
	o := &serverOptions{}
	c := &cobra.Command{
		Use:   "server DIR…",
		Short: "run one node on these data folders",
		Long: help(`
Run one node. Each DIR is a data folder on a drive of its own; two folders on one device are refused unless
--allow-shared-device is given, because such a pair survives nothing that one folder would not.

On empty folders, without other flags, the server makes a cluster of one node, generates credentials, shows them once
and keeps them in DIR/credentials.json of each DIR, readable by the owner only. For a cluster of several nodes start
the first with --bootstrap-expect N, get a token for each of the others from it (objstore cluster token) and start them
with --join HOST[:9002] --token-file FILE. When the N nodes are there the cluster forms by itself and fixes its erasure
coding. On folders that belong to a node already, these flags are ignored.

A drive that is not mounted leaves an empty folder, too. From the second start on, --existing has such a start refused.

Metadata needs a majority of its copies. Where there are two, on two drives or two nodes, there is none when one is lost
for good: start the node that is left without the lost drive and with --forsake and its number, of a lost node with the
numbers of all its drives. The copy that is left has all that was acknowledged, and everything is read again; then replace
what was lost (docs/operations/failures.md). Where the copy that is left may lack something, as one of three may, the start
is refused and nothing is changed. The flag may be given again, until the drive is replaced.

With --tls-cert and --tls-key the S3 and the admin port speak HTTPS. Both files are read again when they change.

Settings are OBJ_ environment variables; objstore config lists them. An unknown or bad one is refused by name.
SIGTERM and SIGINT stop the node in order.`,
			"0  stopped in order", "1  the node failed; the last line says why", "2  flags, folders or settings were refused"),
		Args: func(c *cobra.Command, args []string) error {
			o.dirs = args
			if o.expect == 0 && c.Flags().Changed("bootstrap-expect") {
				o.expect = -1 // 0 is what stands there when it is not given
			}
			return usage(o.validate())
		},
		RunE: func(c *cobra.Command, _ []string) error { return runServer(c.Context(), e, o) },
	}
	f := c.Flags()
	parse.Var(f, &o.name, "name", "", parse.Name, "`name` of the node (default the name it has, or the host's)")
	parse.Var(f, &o.s3, "s3", ":9000", parse.Listen("9000"), "`ADDR:PORT` for S3 clients")
	parse.Var(f, &o.admin, "admin", ":9001", parse.Listen("9001"), "`ADDR:PORT` for the admin API and metrics")
	parse.Var(f, &o.internode, "internode", ":9002", parse.Listen("9002"), "`ADDR:PORT` for the other nodes")
	parse.Var(f, &o.gossip, "gossip", ":7946", parse.Listen("7946"), "`ADDR:PORT` for liveness gossip, TCP and UDP")
	parse.IntVar(f, &o.expect, "bootstrap-expect", 0, "found a cluster of `N` nodes")
	parse.Var(f, &o.join, "join", "", parse.Peer, "`HOST[:PORT]` of a member's internode port: join its cluster")
	parse.Var(f, &o.tokenFile, "token-file", "", parse.Path, "`file` with the one-time token for --join")
	parse.Var(f, &o.tlsCert, "tls-cert", "", parse.Path, "PEM `file` with the certificate for clients, its chain behind it (default plain HTTP)")
	parse.Var(f, &o.tlsKey, "tls-key", "", parse.Path, "PEM `file` with the key of --tls-cert")
	parse.BoolVar(f, &o.sharedDevice, "allow-shared-device", false, "accept two data folders on one device")
	parse.BoolVar(f, &o.existing, "existing", false, "refuse empty data folders: their drives may not be mounted")
	parse.RepeatedVar(f, &o.forsake, "forsake", parse.Int[int], "go on without drive `N`, which is lost for good, where metadata had two copies")
	return c
}

// validate returns every problem at once.
func (o *serverOptions) validate() error {
	var p []error
	if len(o.dirs) == 0 || len(o.dirs) > maxFolders {
		p = append(p, fmt.Errorf("read %d data folders, expected 1 to %d (objstore server --help)", len(o.dirs), maxFolders))
	}
	if (o.tlsCert == "") != (o.tlsKey == "") {
		p = append(p, errors.New("--tls-cert and --tls-key: read one of them, expected both or none"))
	}
	seen := map[string]bool{}
	for i, d := range o.dirs {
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
	if o.expect < 0 || o.expect > maxExpect {
		p = append(p, fmt.Errorf("--bootstrap-expect: read %d, expected 1 to %d", max(o.expect, 0), maxExpect))
	}
	if o.expect > 0 && o.join != "" {
		p = append(p, errors.New("--bootstrap-expect and --join: read both, expected one: a node founds a cluster or joins one"))
	}
	for _, id := range o.forsake {
		if id < 1 || id > math.MaxInt32 {
			p = append(p, fmt.Errorf("--forsake: read drive %d, expected a number from objstore admin info", id))
		}
	}
	if o.existing && (o.expect > 0 || o.join != "") {
		p = append(p, errors.New("--existing: read it with --bootstrap-expect or --join, which are for the first start"))
	}
	if (o.join != "") != (o.tokenFile != "") {
		p = append(p, errors.New("--join and --token-file: read one of them, expected both or none"))
	}
	return errors.Join(p...)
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
	settings, err := nodeSettings(e, len(o.dirs))
	if err != nil {
		return err
	}
	log := newLogger(e, settings)
	for _, warning := range settings.Warnings() {
		log.Warn(warning)
	}
	limitMemory(e, settings)
	var forsake []ident.Drive
	for _, id := range o.forsake {
		forsake = append(forsake, ident.Drive(id))
	}
	err = node.Run(ctx, node.Config{
		Settings: settings, Name: o.name, Dirs: o.dirs,
		S3: o.s3.HostPort(), Admin: o.admin.HostPort(), Internode: o.internode.HostPort(), Gossip: o.gossip.HostPort(),
		BootstrapExpect: o.expect, Join: o.join, TokenFile: o.tokenFile, AllowSharedDevice: o.sharedDevice, Existing: o.existing, TLSCert: o.tlsCert, TLSKey: o.tlsKey,
		Forsake: forsake, Version: version, Out: e.out, Log: log,
	})
	if refused := (node.Refused{}); errors.As(err, &refused) {
		return usage(err)
	}
	return err
}

// limitMemory applies the memory settings; who sets Go's own variables knows better.
func limitMemory(e env, s *config.Settings) {
	if s.MemoryLimitBytes > 0 && e.get("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(s.MemoryLimitBytes)
	}
	if e.get("GOGC") == "" {
		debug.SetGCPercent(s.GCPercent)
	}
}

func newLogger(e env, s *config.Settings) *slog.Logger {
	o := &slog.HandlerOptions{Level: s.LogLevel}
	if s.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(e.err, o))
	}
	return slog.New(slog.NewTextHandler(e.err, o))
}
