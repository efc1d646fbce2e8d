package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/client/hwcheck"
	"objstore/cmd/objstore/internal/diagnose"
	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

const (
	diagnoseSpeedTime = time.Minute

	exitIncomplete = 3
	exitOnlyLocal  = 4
)

// diagnoseOptions are the flags and the argument of objstore admin diagnose.
type diagnoseOptions struct {
	access
	file        string
	noSpeedtest bool
	check       rdmaCheckOptions
}

func newAdminDiagnose(e env) *cobra.Command {
	o := &diagnoseOptions{}
	c := &cobra.Command{
		Use:   "diagnose [FILE]",
		Short: "write an archive without secrets, to send with a problem report",
		Long: help(`
Write one tar.gz file that describes the cluster and this machine: each node's version, kernel, settings, limits, adapters,
RDMA self-tests, RDMA log and metrics, the saved and a fresh pfc-check, recent traffic, and a speed test. Start with its
summary.txt. FILE defaults to objstore-diagnose-DATE-TIME.tar.gz, in the current folder or in the folder that you name.
An existing file is never overwritten.

By default, the command changes nothing. The speed test loads the network between one pair of nodes at a time, for about a minute at most.
If nodes are down, or the key lacks rights, the archive lists what is missing and why.

--rdma-check also tests what objstore assumes about RDMA adapters, between this host and one node, and that RDMA carries
that node's shards. Run it on a client host. It prints what it expected and saw for each assumption, and takes about a
minute. It creates and deletes one bucket, and makes a few of its own transfers fail, which the node logs and counts.

The archive holds no secret keys, tokens, private keys, user names, object names or object contents. It does hold addresses,
host names, folder paths and bucket names.`,
			"0  the archive is complete, whatever it says about the cluster", "1  no archive was written: the command was interrupted, or writing failed",
			"2  invalid flags, or FILE exists or cannot be created", "3  the archive was written, but parts are missing",
			"4  the archive was written, but no node answered or accepted the key, or there are no credentials",
			"5  the archive was written, and --rdma-check found a mismatch", "6  the archive was written, but a part of --rdma-check could not run"),
		Example: `  objstore admin diagnose
  objstore admin diagnose report.tar.gz --endpoint http://10.0.0.1:9001 --no-speedtest
  objstore admin diagnose --endpoint http://10.0.0.1:9001 --rdma-check`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usage(fmt.Errorf("%s takes at most one argument: FILE (%s --help)", shortPath(c), c.CommandPath()))
			}
			o.file = strings.Join(args, "")
			return o.check.validate(c)
		},
		RunE: func(c *cobra.Command, _ []string) error { return runAdminDiagnose(c.Context(), e, o) },
	}
	o.flags(c, adminPort)
	parse.BoolVar(c.Flags(), &o.noSpeedtest, "no-speedtest", false, "leave out the speed test, which loads the network")
	o.check.flags(c)
	return c
}

func runAdminDiagnose(ctx context.Context, e env, o *diagnoseOptions) error {
	path, err := archivePath(o.file)
	if err != nil {
		return usage(err)
	}
	opts := diagnose.Options{Version: version, Environ: e.environ, Progress: func(text string) { fmt.Fprintln(e.err, text) }}
	if !o.noSpeedtest {
		opts.SpeedTime = diagnoseSpeedTime
	}
	cluster, err := o.resolve(e)
	if err != nil { // the host of a node that does not start may have no credentials
		fmt.Fprintln(e.err, "warning:", oerr.Message(err))
	} else {
		opts.Endpoints = cluster.admin
		opts.Connect = func(endpoint string) (*admin.Client, error) {
			one := cluster
			one.admin = []string{endpoint}
			return one.client()
		}
	}
	archive := diagnose.Collect(ctx, opts)
	var checked *hwcheck.Report
	if o.check.on && ctx.Err() == nil {
		checked = archive.CheckRDMA(ctx, o.check.options(cluster, opts.Progress))
	}
	if checked != nil && ctx.Err() == nil {
		fmt.Fprint(e.out, terminal.Text(checked.Text()))
	}
	err = newfile.Write(path, false, func(w io.Writer) error { return archive.Write(ctx, w) })
	switch {
	case errors.Is(err, context.Canceled):
		return errors.New("interrupted; no archive was written")
	case err != nil:
		return fmt.Errorf("cannot write the archive: %w", err)
	}
	fmt.Fprintln(e.out, path)
	gaps := archive.GapLines()
	for _, gap := range gaps {
		fmt.Fprintln(e.err, "missing:", gap)
	}
	verdict := judgeRDMACheck(checked)
	switch {
	case !archive.Reached():
		return &exitError{exitOnlyLocal, errors.New("the archive describes this machine, but not the cluster; it is still worth sending")}
	case verdict != nil:
		return verdict
	case len(gaps) > 0:
		return &exitError{exitIncomplete, errors.New("the archive lacks some parts; it is still worth sending")}
	}
	return nil
}

// archivePath returns where the archive goes. It finds the usual mistakes before the collection takes its time.
func archivePath(arg string) (string, error) {
	path, err := outputPath(arg)
	if err != nil {
		return "", err
	}
	if path == "-" {
		return "", errors.New("the archive cannot go to standard output; name a file")
	}
	if info, err := os.Stat(path); path == "" || (err == nil && info.IsDir()) {
		path = filepath.Join(path, diagnose.Name(time.Now())+".tar.gz")
	}
	if _, err := os.Lstat(path); err == nil {
		return "", fmt.Errorf("%s exists; name another file", path)
	}
	if err := unix.Access(filepath.Dir(path)+"/", unix.W_OK|unix.X_OK); err != nil {
		return "", fmt.Errorf("cannot create %s: %w; name a file in a folder that you may write to", path, err)
	}
	return path, nil
}
