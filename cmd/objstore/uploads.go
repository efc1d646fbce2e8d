package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"objstore/client"
	"objstore/copier/filecopy"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/base/plural"
)

// uploadRequests is how many uploads are measured or aborted at a time.
const uploadRequests = 16

type uploadsOptions struct {
	cpOptions

	choose filecopy.Selection
}

func newUploads(e env) *cobra.Command {
	o := &uploadsOptions{}
	c := &cobra.Command{
		Use:   "uploads s3://BUCKET[/FOLDER]",
		Short: "list or abort unfinished uploads",
		Long: help(`
List the unfinished multipart uploads of a bucket, a folder or a key. A job that is killed while it
writes leaves them behind, and they count against the bucket's quota until they are aborted.

With --abort, delete the uploads that are idle. A writer that is still running then fails, so by default an
upload must have stored no part for an hour. A part that is still being sent does not count, so keep
--idle well above the time that one part takes. No object is changed.

The endpoint and the credentials come from the AWS variables and profiles, as for cp.`,
			"0    the uploads were listed, or the idle ones were aborted",
			"1    an upload could not be measured or aborted",
			"2    invalid arguments, flags or settings",
			"3    no such bucket",
			"130  interrupted"),
		Example: `  objstore uploads s3://runs
  objstore uploads s3://runs --abort
  objstore uploads s3://runs/7 --abort --idle 0`,
		Args: oneArgument("s3://BUCKET or s3://BUCKET/FOLDER"),
		RunE: func(c *cobra.Command, args []string) error { return runUploads(c.Context(), e, o, args[0]) },
	}
	o.clientFlags(c)
	parse.BoolVar(c.Flags(), &o.choose.Abort, "abort", false, "abort the idle uploads")
	parse.Var(c.Flags(), &o.choose.Idle, "idle", "1h", parse.DurationIn(0, 10*365*24*time.Hour),
		"an upload is idle if it has stored no part for this `duration`; 0 means every upload")
	return c
}

// uploadTotal adds up uploads.
type uploadTotal struct{ count, bytes int64 }

func (t uploadTotal) String() string {
	return fmt.Sprintf("%s with %s", plural.Count(int(t.count), "upload"), humanize.IBytes(uint64(t.bytes)))
}

func runUploads(ctx context.Context, e env, o *uploadsOptions, url string) error {
	paths, err := filecopy.ParseURL(url)
	if err != nil {
		return usage(err)
	}
	if err := o.configure(e); err != nil {
		return usage(err)
	}
	o.run.Concurrency = uploadRequests
	const row = "%-7s  %-20s  %9s  %s\n"
	var idle, recent uploadTotal
	failed := 0
	err = filecopy.VisitUploads(ctx, paths, o.run, o.choose, func(u filecopy.Outcome) {
		if u.Err != nil {
			failed++
			fmt.Fprintf(e.err, "%s: %v\n", terminal.Quote(u.Key), u.Err)
			return
		}
		if idle.count+recent.count == 0 {
			fmt.Fprintf(e.out, row, "STATE", "LAST ACTIVE", "SIZE", "KEY")
		}
		state, total := "recent", &recent
		if u.Chosen && o.choose.Abort {
			state, total = "aborted", &idle
		} else if u.Chosen {
			state, total = "idle", &idle
		}
		total.count, total.bytes = total.count+1, total.bytes+u.Bytes
		fmt.Fprintf(e.out, row, state, u.Active.UTC().Format(time.RFC3339), humanize.IBytes(uint64(u.Bytes)), terminal.Quote(u.Key))
	})
	if idle.count+recent.count > 0 || (err == nil && failed == 0) {
		fmt.Fprint(e.out, summarizeUploads(url, o.choose, idle, recent))
	}
	switch {
	case ctx.Err() != nil:
		return &exitError{exitInterrupted, errors.New("interrupted; run the command again for the other uploads")}
	case errors.Is(err, filecopy.ErrNoSource):
		return &exitError{exitAbsent, fmt.Errorf("the bucket of %q does not exist", url)}
	case client.IsInvalidArgument(err):
		return usage(err)
	case err == nil && failed > 0:
		return fmt.Errorf("the requests for %s failed", plural.Count(failed, "upload"))
	}
	return err
}

func summarizeUploads(url string, choose filecopy.Selection, idle, recent uploadTotal) (text string) {
	switch {
	case idle.count+recent.count == 0 && strings.Count(strings.TrimSuffix(url, "/"), "/") > strings.Count("s3://", "/"):
		return fmt.Sprintf("The key or folder %q has no unfinished uploads. Only whole names match, and * is no wildcard.\n", url)
	case idle.count+recent.count == 0:
		return "The bucket has no unfinished uploads.\n"
	case choose.Abort:
		text = fmt.Sprintf("Aborted %s.\n", idle)
	case idle.count > 0:
		text = fmt.Sprintf("Idle: %s. To abort idle uploads, add --abort.\n", idle)
	}
	if recent.count > 0 {
		text += fmt.Sprintf("Active in the last %s: %s. If no job is writing here, abort all uploads with --abort --idle 0.\n",
			parse.FormatDuration(choose.Idle), recent)
	}
	return text
}
