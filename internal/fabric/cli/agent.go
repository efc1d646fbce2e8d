package cli

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/fabric"
)

// agentOptions are the flags of pfc-check agent.
type agentOptions struct {
	listen  parse.Addr
	keyFile string
	newKey  string
}

func newAgent(e Env) *cobra.Command {
	o := &agentOptions{}
	c := &cobra.Command{
		Use:   "agent",
		Short: "serve checks and load tests for pfc-check cluster",
		Long: help(`
Serve requests from pfc-check cluster until stopped: report this host's configuration and counters, and take part in active
tests. Connections use TLS and must have the same key file. Create one with --new-key and copy it to every host.`),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runAgent(c.Context(), e, o) },
	}
	parse.Var(c.Flags(), &o.listen, "listen", ":"+strconv.Itoa(fabric.DefaultAgentPort), parse.Listen(strconv.Itoa(fabric.DefaultAgentPort)), "`address` to listen on")
	parse.Var(c.Flags(), &o.keyFile, "key-file", "", parse.Path, "`file` with the shared key")
	parse.Var(c.Flags(), &o.newKey, "new-key", "", parse.Path, "write a new key to this `file`, which must not exist, and exit")
	return c
}

func runAgent(ctx context.Context, e Env, o *agentOptions) error {
	if o.newKey != "" && o.keyFile != "" {
		return usage(fmt.Errorf("agent: --new-key only creates a key: use it without --key-file"))
	}
	if o.newKey != "" {
		return usage(fabric.NewKey(o.newKey))
	}
	if o.keyFile == "" {
		return usage(fmt.Errorf("agent: --key-file is missing; create one with pfc-check agent --new-key FILE"))
	}
	key, err := fabric.ReadKey(o.keyFile)
	if err != nil {
		return usage(err)
	}
	sys, load, err := e.configuredSystem()
	if err != nil {
		return err
	}
	a, err := fabric.NewAgent(sys, key, load)
	if err != nil {
		return usage(err)
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", o.listen.HostPort())
	if err != nil {
		return usage(fmt.Errorf("--listen: %w", err))
	}
	fmt.Fprintf(e.Out, "agent: listening on %s\n", l.Addr())
	return failed(a.Serve(ctx, l))
}
