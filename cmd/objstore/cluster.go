package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/parse"
)

func newCluster(e env) *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "manage membership",
		Long:  help("Manage a cluster's membership.", "see the commands"),
		Args:  noArguments,
		RunE:  func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(newClusterToken(e))
	return c
}

// tokenOptions are the flags of objstore cluster token.
type tokenOptions struct {
	adminOptions
	ttl      time.Duration
	replaces string
}

func newClusterToken(e env) *cobra.Command {
	o := &tokenOptions{}
	c := &cobra.Command{
		Use:   "token",
		Short: "make a one-time token for a node that joins",
		Long: help(`
Make a token with which one node may join the cluster, once, before it expires. It also names the cluster's certificate
authority, so that the joining node knows whom it talks to. Write it to a file and give the file to
objstore server --join HOST --token-file FILE.

With --replace the node that uses it takes the place of one that is lost: it needs as many empty data folders as that had, and
everything that was on those is rebuilt. The lost node must be down; it can never come back.`,
			"0  the token is on standard output", "1  no node could make one", "2  flags or credentials were refused"),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runClusterToken(c.Context(), e, o) },
	}
	o.register(c)
	parse.DurationVar(c.Flags(), &o.ttl, "ttl", 0, "`time` until it expires (default the server's OBJ_TOKEN_TTL)")
	parse.Var(c.Flags(), &o.replaces, "replace", "", parse.Name, "`name` of a lost node whose place the new one takes")
	return c
}

func runClusterToken(ctx context.Context, e env, o *tokenOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	t, err := c.Token(ctx, o.ttl, o.replaces)
	if err != nil {
		return err
	}
	if o.json {
		return writeJSON(e.out, t)
	}
	fmt.Fprintln(e.out, t.Token)
	return nil
}
