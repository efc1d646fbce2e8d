package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"objstore/internal/base/cli/subcommand"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// Exit statuses that every command shares; each help text lists the ones that it has.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2 // flags, arguments, settings
	exitAbsent = 3 // what was asked for does not exist, or not everything went well: see the command
)

// env is what a command has of its surroundings, so that tests can give it others.
type env struct {
	environ  []string
	envFile  string // the service's environment file, unless a variable names another; "" is none
	out, err io.Writer
}

// get returns the value of an environment variable, the last one when it is there twice.
func (e env) get(name string) string {
	for i := len(e.environ) - 1; i >= 0; i-- {
		if k, v, ok := strings.Cut(e.environ[i], "="); ok && k == name {
			return v
		}
	}
	return ""
}

// refuseEmpty is for a variable whose default would make the command act on something else.
func (e env) refuseEmpty(name string) error {
	if e.get(name) == "" && slices.Contains(e.environ, name+"=") {
		return fmt.Errorf("%s is empty; give it a value, or unset it", name)
	}
	return nil
}

// exitError is an error with a status of its own.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }

func usage(err error) error {
	if err == nil {
		return nil
	}
	return &exitError{exitUsage, err}
}

// execute runs the command line and returns the exit status. Every error is printed here, once.
func execute(ctx context.Context, args []string, e env) int {
	out := terminal.NewWriter(e.out)
	e.out, e.err = out, terminal.NewWriter(e.err)
	root := newRoot(e)
	if len(args) > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd) {
		subcommand.Complete(root)
		unquoteFlagHelp(root)
	}
	root.SetArgs(args)
	root.SetOut(e.out)
	root.SetErr(e.err)
	command, err := root.ExecuteContextC(ctx)
	if name := shortPath(command); err == nil && out.Err() != nil && name != "server" && name != "dev" { // a node outlives its log
		err = fmt.Errorf("the command did its work, but its output is incomplete: %w", out.Err())
	}
	if err == nil {
		return exitOK
	}
	for line := range strings.Lines(terminal.Redact(oerr.Message(err), e.environ)) {
		fmt.Fprintf(e.err, "objstore: %s\n", strings.TrimRight(line, "\n"))
	}
	var ee *exitError
	if errors.As(err, &ee) {
		return ee.code
	}
	return exitFailed
}

func newRoot(e env) *cobra.Command {
	const summary = "objstore is an erasure-coded S3 object store for RDMA networks, with metadata replicated by Raft."
	var showVersion bool
	root := &cobra.Command{
		Use:   "objstore",
		Short: summary,
		Long: summary + `

To try it, start a cluster on this machine, then inspect it from another terminal in the same folder:

  objstore dev
  objstore admin info

Paths such as docs/operations/install.md name pages of the manual. The packages install it in /usr/share/doc/objstore, and
make install in /usr/local/share/doc/objstore.`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			if showVersion {
				return runVersion(c.Context(), e, &versionOptions{})
			}
			return c.Help()
		},
	}
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return usage(subcommand.FlagError(c, err)) })
	parse.BoolVar(root.Flags(), &showVersion, "version", false, "show the version of this binary")
	root.CompletionOptions.DisableDefaultCmd = true
	addGroup(root, "Run", newDev(e), newInit(e), newServer(e), newConfig(e))
	addGroup(root, "Use", newCp(e), newUploads(e))
	addGroup(root, "Operate", newAdmin(e), newCluster(e), newHealthcheck(e), newRecover(e), newMigrate(e))
	addGroup(root, "Measure", newBench(e), newRDMABench(e), newPFCCheck(e))
	root.SetHelpCommandGroupID(addGroup(root, "Other", newVersion(e), newCompletion(e)))
	subcommand.RefuseEmptyArguments(root, usage)
	subcommand.AddAliases(root)
	subcommand.WrapHelp(root)
	return root
}

// newParent returns a command that only has subcommands.
func newParent(use, short, long string) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Long: help(long, "see the help of each subcommand"), Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
}

// addGroup adds commands under a heading of the parent's help, and returns the group's ID.
func addGroup(parent *cobra.Command, title string, commands ...*cobra.Command) string {
	parent.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, c := range commands {
		c.GroupID = title
		parent.AddCommand(c)
	}
	return title
}

// noArguments and the like make a usage error of a wrong number of arguments.
func noArguments(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		if c.HasSubCommands() {
			return usage(subcommand.Unknown(c, args[0]))
		}
		return usage(fmt.Errorf("%s takes no arguments: remove %q (%s --help)", shortPath(c), args[0], c.CommandPath()))
	}
	return nil
}

func oneArgument(what string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) > 1 && len(subcommand.Suggestions(c, args[0])) > 0 {
			return usage(subcommand.Unknown(c, args[0]))
		}
		if len(args) != 1 {
			return usage(fmt.Errorf("%s takes exactly one argument: %s (%s --help)", shortPath(c), what, c.CommandPath()))
		}
		return nil
	}
}

// shortPath is a command without the program's name, which stands before every error.
func shortPath(c *cobra.Command) string {
	_, path, _ := strings.Cut(c.CommandPath(), " ")
	return path
}

// help joins the text of a command and its exit statuses.
func help(text string, statuses ...string) string {
	return strings.TrimSpace(text) + "\n\nEXIT STATUS\n  " + strings.Join(statuses, "\n  ")
}
