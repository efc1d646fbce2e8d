package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/admin/watch"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// Exit statuses of the commands that follow moves.
const (
	exitUnfinished  = 3
	exitInterrupted = 130
)

// Exit statuses in help texts.
const (
	helpRefused     = "1  no node answered, or the request was refused"
	helpInvalid     = "2  invalid flags or arguments, or missing credentials"
	helpUnfinished  = "3  the work was paused or cancelled, blocked for 1 minute or stalled for 10, or it outlasted --timeout"
	helpInterrupted = "130  interrupted; the cluster goes on with the work"
)

// layoutOptions are the flags of the commands that show or change where data belongs.
type layoutOptions struct {
	adminOptions
	wait    bool
	timeout time.Duration
}

func (o *layoutOptions) registerWait(c *cobra.Command, wait bool, what string) {
	parse.BoolVar(c.Flags(), &o.wait, "wait", wait, what)
	parse.DurationVar(c.Flags(), &o.timeout, "timeout", 0, "stop waiting after this long (0: no limit)")
}

// follow shows progress until the goal is reached, and returns the last status that it saw, if any.
func (o *layoutOptions) follow(ctx context.Context, e env, c *admin.Client, goal watch.Goal) (*admin.Rebalance, error) {
	return watch.Watcher{Status: c.Rebalance, Goal: goal, Timeout: o.timeout, Display: watch.NewDisplay(e.err, e.get("TERM"), o.json)}.Run(ctx)
}

// layoutError gives an error its exit status.
func layoutError(err error) error {
	switch {
	case errors.Is(err, watch.ErrInterrupted):
		return &exitError{exitInterrupted, fmt.Errorf("%w\nto watch again: objstore admin rebalance status --wait", err)}
	case errors.Is(err, watch.ErrUnfinished):
		return &exitError{exitUnfinished, err}
	case oerr.Is(err, oerr.InvalidArgument):
		return usage(err)
	}
	return err
}

// runLayout makes a change. With --wait it then follows the moves to their end.
func runLayout(ctx context.Context, e env, o *layoutOptions, req admin.LayoutRequest) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	change, err := c.ChangeLayout(ctx, req)
	if err != nil {
		return layoutError(err)
	}
	if !o.wait {
		return show(e.out, o.json, table.LayoutChange, &change)
	}
	change.NextAction = ""
	if !o.json {
		if err := table.LayoutChange(e.out, &change); err != nil {
			return err
		}
	}
	goal, done := watch.Idle, admin.LayoutChange{Summary: "All moves have finished."}
	switch req.Op {
	case admin.LayoutRetireProfile:
		goal, done.Summary = watch.Retired(change.Profile), fmt.Sprintf("Profile %s is retired.", change.Profile)
	case admin.LayoutDrain:
		goal, done = watch.Drained(change.Drives), drainedChange(req.Selection)
	}
	change.Rebalance, err = o.follow(ctx, e, c, goal)
	if err == nil {
		change.Summary, change.NextAction = done.Summary, done.NextAction
	}
	switch {
	case o.json:
		return errors.Join(layoutError(err), writeJSON(e.out, &change))
	case err != nil:
		return layoutError(err)
	}
	return table.LayoutChange(e.out, &done)
}

func drainedChange(s admin.Selection) admin.LayoutChange {
	var commands []string
	for _, name := range s.Nodes {
		commands = append(commands, "objstore admin node remove "+name)
	}
	for _, id := range s.Drives {
		commands = append(commands, fmt.Sprintf("objstore admin drive remove %d", id))
	}
	return admin.LayoutChange{Summary: "The drain has finished.", NextAction: "Run: " + strings.Join(commands, " && ")}
}

// selector reads the arguments of a command on nodes or drives.
type selector func(args []string) (admin.Selection, error)

func selectNodes(args []string) (admin.Selection, error) {
	var s admin.Selection
	for _, arg := range args {
		names, err := parse.List(parse.Name)(arg)
		if err != nil || len(names) == 0 {
			return s, usage(fmt.Errorf("invalid node %q: use a name or number from objstore admin info", arg))
		}
		s.Nodes = append(s.Nodes, names...)
	}
	return s, nil
}

func selectDrives(args []string) (admin.Selection, error) {
	var s admin.Selection
	for _, arg := range args {
		id, err := parse.Int[int64](arg)
		if err != nil || id < 1 || id > math.MaxUint32 {
			return s, usage(fmt.Errorf("invalid drive %q: use a drive number from objstore admin info", arg))
		}
		s.Drives = append(s.Drives, uint32(id))
	}
	return s, nil
}

func someArguments(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return usage(fmt.Errorf("%s needs at least one argument: %s (%s --help)", shortPath(c), what, c.CommandPath()))
		}
		return nil
	}
}
