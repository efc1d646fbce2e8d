package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/admin/watch"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// findingsBatch is how many findings are sorted and printed at a time. It bounds the command's memory.
const findingsBatch = 100000

func newAdminRecovery(e env) *cobra.Command {
	c := newParent("recovery", "see what a disaster recovery may have lost, and end it",
		"After objstore recover, the cluster serves clients but deletes nothing. Run report to see what may be lost, and then finish.")
	c.Example = `  objstore admin recovery report`
	c.AddCommand(newRecoveryStatus(e), newRecoveryReport(e), newRecoveryFinish(e))
	return c
}

func newRecoveryStatus(e env) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:   "status",
		Short: "show whether a recovery is open, and what each metadata group continued from",
		Long: help("Show whether a recovery is open, the nodes that it gave up, and the period that each metadata group may have lost.",
			"0  the status was printed", "1  no node answered, or the request was refused", "2  invalid flags or missing credentials"),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			client, err := o.client(e)
			if err != nil {
				return err
			}
			status, err := client.RecoveryStatus(c.Context())
			if err != nil {
				return recoveryError(err)
			}
			return show(e.out, o.json, table.RecoveryStatus, &status)
		},
	}
	o.register(c)
	return c
}

func recoveryError(err error) error {
	return errors.New(oerr.StripOps(oerr.Message(err)))
}

func newRecoveryReport(e env) *cobra.Command {
	o := &adminOptions{}
	c := &cobra.Command{
		Use:   "report",
		Short: "list what may be lost, and make moved shards readable again",
		Long: help(`
Compare all metadata with the shard lists of all drives. Each finding is an object, or one part of a multipart object:

  open-upload  its upload is open, but may have been completed before the disaster
  unreadable   it has a record but too few shards; after a restore, it may have been deleted or overwritten since the backup
  unrecorded   it has shards but no record, because it was written after the surviving metadata
  unknown      a drive, a metadata group or a shard header could not be read

New placement groups and moved shards that the restored map lacks are added to it, so their objects are readable. Nothing is deleted.
Objects that were re-encoded after the backup are read in full, and their records are relinked to the new shards.
The report ends with the periods that may have lost inline objects, deletes and buckets, and with the command that finishes.`,
			"0  everything was checked, whether or not objects are lost", "1  no node answered, or no recovery is open",
			"2  invalid flags or missing credentials", "3  something could not be checked, relinked or added to the map, or a master key is missing"),
		Example: `  objstore admin recovery report
  objstore admin recovery report --json`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runRecoveryReport(c.Context(), e, o) },
	}
	o.register(c)
	return c
}

func runRecoveryReport(ctx context.Context, e env, o *adminOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	meter := watch.NewDisplay(e.err, e.get("TERM"), o.json).Meter()
	out := &findingsWriter{w: e.out, json: o.json}
	summary, err := c.RecoveryReport(ctx, observer(meter, func(f admin.RecoveryFinding) error {
		if out.batch = append(out.batch, f); len(out.batch) < findingsBatch {
			return nil
		}
		meter.Close()
		return out.flush()
	}))
	meter.Close()
	if err != nil {
		return recoveryError(err)
	}
	if err := out.finish(&summary); err != nil {
		return err
	}
	if len(summary.Unchecked) > 0 || summary.Unknown > 0 || len(summary.Blockers) > 0 {
		return &exitError{exitAbsent, errors.New("the report is incomplete")}
	}
	if len(summary.KeyProblems) > 0 {
		return &exitError{exitAbsent, errors.New("encrypted objects cannot be read: restore their master keys, and see objstore admin kms status")}
	}
	return nil
}

func observer(meter *watch.Meter, finding func(admin.RecoveryFinding) error) admin.RecoveryObserver {
	return admin.RecoveryObserver{Finding: finding, Progress: func(p admin.RecoveryProgress) { meter.Items(p.Fraction, p.Checked, "checked") }}
}

// findingsWriter prints a report in batches. As JSON it is one object with "findings" and "summary", and invalid if cut short.
type findingsWriter struct {
	w       io.Writer
	json    bool
	batch   []admin.RecoveryFinding
	started bool
}

const findingsOpening = `{"findings": [`

func (f *findingsWriter) flush() error {
	batch := f.batch
	f.batch = f.batch[:0]
	admin.SortFindings(batch)
	if !f.json {
		return table.RecoveryFindings(f.w, batch)
	}
	for _, finding := range batch {
		before := ","
		if !f.started {
			before, f.started = findingsOpening, true
		}
		line, err := json.Marshal(finding)
		if err == nil {
			_, err = fmt.Fprintf(f.w, "%s\n  %s", before, line)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *findingsWriter) finish(summary *admin.RecoverySummary) error {
	if err := f.flush(); err != nil {
		return err
	}
	if !f.json {
		return table.RecoverySummary(f.w, summary)
	}
	before := "\n"
	if !f.started {
		before = findingsOpening
	}
	text, err := json.MarshalIndent(summary, "", "  ")
	if err == nil {
		_, err = fmt.Fprintf(f.w, "%s], \"summary\": %s}\n", before, text)
	}
	return err
}

type recoveryFinishOptions struct {
	adminOptions
	confirm string
}

func newRecoveryFinish(e env) *cobra.Command {
	o := &recoveryFinishOptions{}
	c := &cobra.Command{
		Use:   "finish",
		Short: "end the recovery and turn deletion back on",
		Long: help(`
Compare the metadata with the drives once more, and end the recovery. The cluster then permanently deletes the shards of all
unrecorded writes, along with ordinary garbage. Records of unreadable objects stay until you delete those objects.

Without --confirm, this command only says what would be deleted and which value confirms it. It is refused while the map lacks
drives with moved shards, or while a metadata group or a drive that is not fenced or out does not answer.`,
			"0  the recovery is finished", "1  no node answered, or no recovery is open", "2  invalid flags or missing credentials",
			"3  the recovery is still open: it is blocked, or --confirm is missing or out of date"),
		Example: `  objstore admin recovery finish --confirm delete-3-unrecorded`,
		Args:    noArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return runRecoveryFinish(c.Context(), e, o) },
	}
	o.register(c)
	parse.Var(c.Flags(), &o.confirm, "confirm", "", func(text string) (string, error) { return parse.Trim(text), nil }, "the `value` that the report ends with")
	return c
}

func runRecoveryFinish(ctx context.Context, e env, o *recoveryFinishOptions) error {
	c, err := o.client(e)
	if err != nil {
		return err
	}
	meter := watch.NewDisplay(e.err, e.get("TERM"), o.json).Meter()
	summary, err := c.FinishRecovery(ctx, o.confirm, observer(meter, func(admin.RecoveryFinding) error { return nil }))
	meter.Close()
	if err != nil {
		return recoveryError(err)
	}
	if err := show(e.out, o.json, table.RecoverySummary, &summary); err != nil || !summary.Status.Open {
		return err
	}
	why := "it cannot be finished yet"
	if summary.Confirm != "" {
		why = "finishing needs --confirm " + summary.Confirm
	}
	return &exitError{exitAbsent, errors.New("the recovery is still open: " + why)}
}
