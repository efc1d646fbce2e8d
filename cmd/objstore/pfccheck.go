package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/admin/pfccheck"
	"objstore/internal/fabric"
	"objstore/internal/fabric/cli"
	"objstore/internal/oerr"
)

// newPFCCheck is pfc-check (scripts/pfc-check) as a command of this binary.
func newPFCCheck(e env) *cobra.Command {
	at := cli.Live(e.out, e.err)
	at.Environ, at.FindsCluster = e.environ, true
	at.Nodes = func(ctx context.Context, endpoint, dir string) ([]string, fabric.Dialer, error) {
		c, err := (&access{endpoint: endpoint, dir: dir, port: adminPort}).client(e)
		if endpoint == "" && errors.Is(err, errNoCredentials) {
			err = fmt.Errorf("no hosts given: name hosts that run agents, or use a running cluster\n%w", err)
		}
		if err != nil {
			return nil, nil, oerr.E("pfc-check", oerr.InvalidArgument, err)
		}
		return pfccheck.Nodes(ctx, c)
	}
	at.Saved = func(ctx context.Context, endpoint, dir string) (*fabric.SavedResults, error) {
		c, err := (&access{endpoint: endpoint, dir: dir, port: adminPort}).client(e)
		if err != nil {
			return nil, oerr.E("pfc-check", oerr.InvalidArgument, err)
		}
		return pfccheck.Saved(ctx, c)
	}
	c := cli.New(at)
	withStatus(c)
	return c
}

// withStatus turns the statuses of a command and those below it into this program's.
func withStatus(c *cobra.Command) {
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error { return status(run(c, args)) }
	}
	if check := c.Args; check != nil {
		c.Args = func(c *cobra.Command, args []string) error { return status(check(c, args)) }
	}
	refused := c.FlagErrorFunc()
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return status(refused(c, err)) })
	for _, sub := range c.Commands() {
		withStatus(sub)
	}
}

func status(err error) error {
	var s *cli.Status
	if errors.As(err, &s) {
		return &exitError{s.Code, err}
	}
	return err
}
