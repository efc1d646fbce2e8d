package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// savedOptions are the flags of pfc-check saved.
type savedOptions struct {
	endpoint, dir string
	json          bool
}

func newSaved(e Env) *cobra.Command {
	o := &savedOptions{}
	c := &cobra.Command{
		Use:   "saved",
		Short: "show the results that are saved on the nodes of a running cluster",
		Long: help(`
Show the result that --state saved on each node's host, its date, what has changed since, and the findings with their fixes.
Nothing is checked again. A result that is missing, unreadable or out of date counts as UNKNOWN.

The key needs admin:GetInfo and admin:GetNodeReport. It comes from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
AWS_SESSION_TOKEN, or from --dir. On a node, objstore pfc-check needs no flag.`),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runSaved(c.Context(), e, o) },
	}
	f := c.Flags()
	parse.Var(f, &o.endpoint, "endpoint", "", parse.Joined(parse.Endpoint("9001")), "`URL` of a running node's admin port, or a comma-separated list")
	parse.Var(f, &o.dir, "dir", "", parse.Path, "`folder` of a running server or dev cluster; supplies the endpoint and the credential")
	parse.BoolVar(f, &o.json, "json", false, "print JSON")
	return c
}

func runSaved(ctx context.Context, e Env, o *savedOptions) error {
	switch {
	case o.endpoint != "" && o.dir != "", o.endpoint == "" && o.dir == "" && !e.FindsCluster:
		return usage(errors.New("saved: give either --endpoint or --dir of a running cluster"))
	case e.Saved == nil:
		return usage(errors.New("saved: this program cannot reach nodes"))
	}
	saved, err := e.Saved(ctx, o.endpoint, o.dir)
	switch {
	case oerr.Is(err, oerr.InvalidArgument) || oerr.Is(err, oerr.PermissionDenied):
		return usage(err)
	case err != nil:
		return failed(err)
	case o.json:
		err = writeJSON(e.Out, saved)
	default:
		err = saved.WriteTable(e.Out)
	}
	if status := saved.Verdict().ExitStatus(); err == nil && status != 0 {
		return &Status{Code: status}
	}
	return failed(err)
}
