package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/internal/config"
	"objstore/internal/machine"
)

// configOptions are the flags of objstore config.
type configOptions struct {
	json   bool
	drives int
}

func newConfig(e env) *cobra.Command {
	o := &configOptions{}
	c := &cobra.Command{
		Use:   "config",
		Short: "show every setting with its value here",
		Long: help(`
Show every setting with the value that the present environment gives it, its default and what is accepted; a star marks
what differs from the default. Secrets are not shown.

Values marked (derived) come from this machine and this shell's limits, for a node with --drives data folders. A service
may have other limits: a running node shows its own values in its start-up output and at /v1/config.`,
			"0  shown", "2  a setting is unknown or its value is refused; all of them are named"),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runConfig(c.Context(), e, o) },
	}
	c.Flags().BoolVar(&o.json, "json", false, "print JSON")
	c.Flags().IntVar(&o.drives, "drives", 1, "derive sizes for a node with `N` data folders")
	return c
}

func runConfig(_ context.Context, e env, o *configOptions) error {
	if o.drives < 1 || o.drives > maxFolders {
		return usage(fmt.Errorf("--drives: read %d, expected 1 to %d", o.drives, maxFolders))
	}
	s, err := nodeSettings(e, o.drives)
	if err != nil {
		return err
	}
	for _, warning := range s.Warnings() {
		fmt.Fprintln(e.err, "warning:", warning)
	}
	if o.json {
		return s.WriteJSON(e.out)
	}
	return s.WriteTable(e.out)
}

// nodeSettings reads the settings from the environment and derives the remaining sizes from this machine.
func nodeSettings(e env, drives int) (*config.Settings, error) {
	s, err := config.Load(e.environ)
	if err != nil {
		return nil, usage(err)
	}
	m, err := machine.Read(drives)
	if err != nil {
		return nil, err
	}
	return s.Derive(m), nil
}
