package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
)

type lostOptions struct {
	adminOptions
	limit int
	after string
}

func newAdminLost(e env) *cobra.Command {
	o := &lostOptions{}
	c := &cobra.Command{
		Use:   "lost",
		Short: "list objects that have lost shards",
		Long: help(`
List the objects and open uploads with shards that repair could not rebuild. All or part of each is unreadable. SIZE is in
bytes, and LOST PARTS gives part numbers of a multipart upload. Keys with spaces or special characters are quoted and escaped.
In a versioned bucket each lost version has its own line. Pass its VERSION ID to objstore admin object --version-id.

A second table lists what cannot be read until drives that are down return, and names those drives. Removing them with
--abandon-shards would destroy it.

This command reads no shards, so it knows of damage only after a read or a check has found it.
A long list ends with the value to pass to --after. An object with several lost parts can appear in more than one run.`,
			"0  every metadata group answered, whether or not objects are lost", "1  no node answered, or the request was refused",
			"2  invalid flags or missing credentials", "3  a metadata group did not answer, so the list may be incomplete"),
		Example: `  objstore admin lost
  objstore admin lost --json --limit 100000`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runAdminLost(c.Context(), e, o) },
	}
	o.register(c)
	parse.IntVar(c.Flags(), &o.limit, "limit", 10000, "stop after the page that brings the list to `N` objects")
	parse.Var(c.Flags(), &o.after, "after", "", parse.Verbatim, "continue a list from this `cursor`")
	parse.AllowEmpty(c.Flags(), "after") // the first page
	return c
}

func runAdminLost(ctx context.Context, e env, o *lostOptions) error {
	if o.limit < 1 {
		return usage(fmt.Errorf("--limit: invalid value %d; use 1 or more", o.limit))
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	report := admin.LostReport{Next: o.after}
	for more := true; more; more = report.Next != "" && len(report.Objects)+len(report.Unreadable) < o.limit {
		page, err := c.Lost(ctx, report.Next)
		if err != nil {
			return err
		}
		report.Add(page)
	}
	if err := show(e.out, o.json, table.LostReport, &report); err != nil {
		return err
	}
	if len(report.Unanswered) > 0 {
		return &exitError{exitAbsent, errors.New("the list is incomplete because some metadata groups did not answer; check objstore admin info")}
	}
	return nil
}
