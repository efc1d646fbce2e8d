package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/admin/watch"
	"objstore/client"
	"objstore/copier/exclude"
	"objstore/copier/filecopy"
	"objstore/internal/base/parse"
)

type cpOptions struct {
	access
	run    filecopy.Options
	region string
	quiet  bool
	dryRun bool
}

func newCp(e env) *cobra.Command {
	o := &cpOptions{}
	c := &cobra.Command{
		Use:   "cp SOURCE DEST",
		Short: "copy files and folders to and from s3://",
		Long: help(`
Copy a file to s3://BUCKET/KEY, or an object to a file. If DEST is a folder or ends with a slash, the
copy keeps its name. With -r, the contents of the folder SOURCE go into the folder DEST.
One object can also go to a device or a named pipe, or with - as DEST to standard output.

A download keeps the owner, group, mode and ACL of a file that it replaces. It never writes through a
symbolic link, unless DEST itself leads through a link to a folder.

A pattern of --exclude matches the whole path of a file or folder below SOURCE, or its full path. It
may have ?, [a-z], [!a-z] and *, which also matches slashes. For a name at any depth, write '**/.env'.

Data moves by RDMA where that works, and by HTTP otherwise. Checksums are verified, and a copy gets
its name only when it is complete and durable. To resume, run the command again: it skips what a
checksum proves equal, and replaces the rest.

The endpoint and the credentials come from the AWS variables and profiles. Requests go to every
address of the endpoint's name, or to the nodes in OBJSTORE_ENDPOINTS.`,
			"0    everything was copied, or was equal already",
			"1    something was not copied",
			"2    invalid arguments, flags or settings",
			"3    the source does not exist",
			"130  interrupted"),
		Example: `  objstore cp model.safetensors s3://models/
  objstore cp -r s3://datasets/speech /scratch/speech --profile training
  objstore cp -r run s3://runs/7 --exclude .git --dry-run
  objstore cp s3://datasets/speech.tar - | tar x`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 {
				return usage(errors.New("cp takes two arguments, SOURCE and DEST; for several files, copy their folder with -r"))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error { return runCp(c.Context(), e, o, args[0], args[1]) },
	}
	o.clientFlags(c)
	f := c.Flags()
	shortSwitch(f, &o.run.Recursive, "recursive", "copy a folder with all that is below it")
	shortSwitch(f, &o.quiet, "quiet", "print only errors")
	parse.Var(f, &o.run.Concurrency, "concurrency", "64", parse.IntIn(1, 256), "`number` of files or parts to copy at a time")
	parse.AppendVar(f, &o.run.Exclude, "exclude", exclude.Parse, "leave out the paths that match this `pattern`; may be repeated")
	parse.BoolVar(f, &o.dryRun, "dry-run", false, "list what would be copied or replaced, and change nothing")
	parse.BoolVar(f, &o.dryRun, "dryrun", false, "--dry-run, as the AWS CLI names it")
	parse.BoolVar(f, &o.run.SkipSymlinks, "no-follow-symlinks", false, "leave out the symbolic links below a local folder")
	parse.BoolVar(f, &o.run.Client.HTTPOnly, "no-rdma", false, "use only HTTP")
	parse.Var(f, &o.run.Client.Adapters, "adapters", "", parse.Verbatim, "use only these RDMA `ports`, such as mlx5_0,mlx5_1:2")
	return c
}

// shortSwitch defines a switch that its first letter also names.
func shortSwitch(f *pflag.FlagSet, p *bool, name, usage string) {
	var scratch pflag.FlagSet
	parse.BoolVar(&scratch, p, name, false, usage)
	flag := scratch.Lookup(name)
	flag.Shorthand = name[:1]
	f.AddFlag(flag)
}

func runCp(ctx context.Context, e env, o *cpOptions, source, dest string) error {
	paths, err := filecopy.ParsePaths(source, dest)
	if err != nil {
		return usage(err)
	}
	if err := o.configure(e); err != nil {
		return usage(err)
	}
	if !signal.Ignored(syscall.SIGHUP) { // a closed terminal, unless under nohup
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	o.run.Errors = e.err
	out := e.out
	if o.quiet || (paths.ToDescriptor() && !o.dryRun) { // nothing may mix with the data
		out = io.Discard
	} else {
		o.run.Meter = watch.NewDisplay(e.err, e.get("TERM"), false).Meter()
	}
	if o.dryRun {
		o.run.DryRun = out
	}
	summary, err := filecopy.Run(ctx, paths, o.run)
	fmt.Fprint(out, summary)
	switch {
	case err != nil && ctx.Err() != nil && paths.ToDescriptor():
		return &exitError{exitInterrupted, errors.New("interrupted; the output is incomplete")}
	case err != nil && ctx.Err() != nil:
		return &exitError{exitInterrupted, errors.New("interrupted; run the command again to copy the rest")}
	case errors.Is(err, filecopy.ErrNoSource):
		return &exitError{exitAbsent, err}
	case errors.Is(err, filecopy.ErrFolder) || errors.Is(err, filecopy.ErrStream) || errors.Is(err, exclude.ErrUnclear) || client.IsInvalidArgument(err):
		return usage(err)
	}
	return err
}
