package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
)

// newCluster is both objstore cluster and objstore admin cluster.
func newCluster(e env) *cobra.Command {
	c := newParent("cluster", "create join tokens, and replace the cluster's own keys", `
Admit new nodes, and manage the keys with which the nodes know each other and protect stored secrets.
objstore cluster and objstore admin cluster are the same.`)
	c.AddCommand(newClusterToken(e), newRotateKeys(e), newCopyCredential(e))
	return c
}

// tokenOptions are the flags of objstore cluster token.
type tokenOptions struct {
	adminOptions
	ttl      time.Duration
	replaces string
	abandon  bool
}

func newClusterToken(e env) *cobra.Command {
	o := &tokenOptions{}
	c := &cobra.Command{
		Use:   "token",
		Short: "create a one-time join token for a new node",
		Long: help(`
Create a token that lets one node join the cluster, once, before it expires. The token also identifies the cluster's
certificate authority, so the new node can authenticate the cluster. Save it to a file, and on the new node run
objstore init --join HOST --token-file FILE. objstore server takes the same flags.

With --replace, the new node replaces a lost one. It needs as many empty data folders as the lost node had, and their
contents are rebuilt. The lost node must be down and can never rejoin.

The replacement is refused if objects need the lost node's shards; objstore admin lost lists them. With --abandon-shards,
those objects are lost permanently when the new node joins.`,
			"0  the token was printed to standard output", "1  no node could create a token", "2  invalid flags or missing credentials"),
		Example: `  objstore cluster token > token
  objstore cluster token --replace n3 --endpoint http://10.0.0.1:9001 > token`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runClusterToken(c.Context(), e, o) },
	}
	o.register(c)
	parse.DurationVar(c.Flags(), &o.ttl, "ttl", 0, "`time` until the token expires (default: the server's OBJ_TOKEN_TTL)")
	parse.Var(c.Flags(), &o.replaces, "replace", "", parse.Name, "`name` of the lost node to replace")
	parse.BoolVar(c.Flags(), &o.abandon, "abandon-shards", false, "with --replace: accept the loss of the objects that need the node")
	return c
}

func runClusterToken(ctx context.Context, e env, o *tokenOptions) error {
	if o.abandon && o.replaces == "" {
		return usage(errors.New("--abandon-shards needs --replace with the name of the lost node"))
	}
	if o.ttl < 0 {
		return usage(fmt.Errorf("--ttl must be greater than 0, not %s", o.ttl))
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	create := c.Token
	if o.abandon {
		create = c.AbandonNode
	}
	t, err := create(ctx, o.ttl, o.replaces)
	if err != nil {
		return err
	}
	if o.json {
		return writeJSON(e.out, t)
	}
	fmt.Fprintln(e.out, t.Token)
	return nil
}
