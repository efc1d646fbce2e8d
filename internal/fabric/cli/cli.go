package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"objstore/internal/base/cli/subcommand"
	"objstore/internal/base/machine"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/fabric/load"
	"objstore/internal/oerr"
)

// Exit statuses beside those of verdicts (0 PASS, 1 WARN, 2 FAIL, 3 INCONCLUSIVE, 4 UNKNOWN).
const (
	StatusUsage = 64 // flags and arguments, as in sysexits.h
	StatusError = 70 // nothing could be judged
)

// Env is what the commands have of their surroundings.
type Env struct {
	Out, Err io.Writer
	Environ  []string                            // as os.Environ; the OBJ_ settings in it are judged
	System   func() (fabric.System, fabric.Load) // made when a command runs; Load may be nil: active tests are refused

	// Machine reads the resources from which a node derives its pool size. If nil, fixed defaults apply.
	Machine func(drives int) (config.Machine, error)

	// Nodes names the nodes of a running cluster, and reaches them: through admin ports at these URLs, one or several with
	// commas, or as a folder of a running server says. One of the two is empty.
	Nodes func(ctx context.Context, endpoint, dir string) ([]string, fabric.Dialer, error)
	// Saved returns the results that are saved on those nodes.
	Saved func(ctx context.Context, endpoint, dir string) (*fabric.SavedResults, error)
	// FindsCluster means that Nodes and Saved also work with neither an endpoint nor a folder.
	FindsCluster bool
}

// Live are the surroundings of this machine, with libibverbs where it can be loaded; Nodes and Saved are the caller's to fill in.
func Live(out, errs io.Writer) Env {
	return Env{Out: out, Err: errs, Machine: machine.Read, System: func() (fabric.System, fabric.Load) {
		sys, l := fabric.Live(), load.New()
		if l.Err() == nil {
			sys.Verbs = l
		}
		return sys, l
	}}
}

// Status is an error that says what the process ends with. Err is nil where the report has said it all.
type Status struct {
	Code int
	Err  error
}

func (s *Status) Error() string {
	if s.Err == nil {
		return ""
	}
	return oerr.Message(s.Err) // without names of code
}

// Unwrap returns the cause.
func (s *Status) Unwrap() error { return s.Err }

func usage(err error) error {
	if err == nil {
		return nil
	}
	return &Status{StatusUsage, err}
}

func failed(err error) error {
	if err == nil {
		return nil
	}
	return &Status{StatusError, err}
}

// New returns the command with its sub-commands. Errors of all of them are *Status.
func New(e Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "pfc-check",
		Short: "check that the RDMA fabric is lossless",
		Long: help(`
Check that the fabric between the nodes is lossless before you set OBJ_RDMA_INTERNODE=on. No host's configuration is changed.

  1. Run "host" on each host.
  2. Run "agent" on every host and "cluster" on one. If objstore is running, use "cluster --endpoint", which needs no agents.

Each finding shows a verdict, the observed and expected values, the consequence, and the fix for the driver in use. PASS requires
evidence: a value that cannot be read is UNKNOWN, and a load test that caused no congestion is INCONCLUSIVE.`),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArguments,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return usage(subcommand.FlagError(c, err)) })
	c.AddCommand(newHost(e), newCluster(e), newSaved(e), newAgent(e), newWatch(e), newExplain(e))
	subcommand.RefuseEmptyArguments(c, usage)
	subcommand.WrapHelp(c)
	subcommand.Complete(c)
	return c
}

// help joins a text and the exit statuses.
func help(text string) string {
	return strings.TrimSpace(text) + `

EXIT STATUS (from the worst finding not covered by --accept)
  0  PASS
  1  WARN
  2  FAIL, or no RDMA device
  3  INCONCLUSIVE
  4  UNKNOWN
  64 invalid flags or arguments
  70 no check could run, or the result could not be written`
}

func noArguments(c *cobra.Command, args []string) error {
	if len(args) > 0 && c.HasSubCommands() {
		return usage(subcommand.Unknown(c, args[0]))
	}
	if len(args) > 0 {
		return usage(fmt.Errorf("%s takes no arguments: remove %q (%s --help)", c.CommandPath(), args[0], c.CommandPath()))
	}
	return nil
}
