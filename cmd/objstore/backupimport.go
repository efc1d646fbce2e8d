package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"objstore/copier/iamimport"
	"objstore/internal/backup"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
)

type backupImportOptions struct {
	adminOptions
	run              iamimport.BackupOptions
	key, fingerprint string
}

func newBackupImport(e env) *cobra.Command {
	o := &backupImportOptions{}
	c := &cobra.Command{
		Use:   "import-identities FILE --key-file KEYFILE --ca-fingerprint SHA256",
		Short: "import users, keys, groups, policies and roles from another cluster's backup",
		Long: help(`
Give this cluster the users, access keys, groups, policies and roles of the cluster that FILE is a
backup of, so that its clients can fail over. Root is left out. So is a name that means something
else here, with all that depends on it. What was disabled stays disabled, but revocations after the
backup are missing.

No bucket is changed. The command prints the bucket policies that are missing here. A user who could
do more here, because a Deny is missing or a bucket is this cluster's own, is imported but disabled.
Set those policies or pass --accept-bucket, and run the command again.

Run the command again after a failure, or to catch up with a newer backup. It sends the keys'
secrets to the admin port, so use HTTPS or run it on a node.`,
			"0  everything was imported, or would be, and no bucket here lacks its policy",
			"1  the backup was refused, or the import ended early",
			"2  invalid flags, key or credentials",
			"3  some identities were skipped or disabled, or a policy is missing; the others were imported"),
		Example: `  objstore admin backup import-identities main.backup --key-file backup.key --dry-run ` +
			`--ca-fingerprint 1eb1665123bb0ab115eb953d7035c7a970ba6a0cbfdd574d7c1345c1f3cd2143`,
		Args: oneArgument("the backup file"),
		RunE: func(c *cobra.Command, args []string) error { return runBackupImport(c.Context(), e, o, args[0]) },
	}
	o.register(c)
	f := c.Flags()
	parse.Var(f, &o.key, "key-file", "", parse.Path, "the backup's secret key `file`")
	parse.Var(f, &o.fingerprint, "ca-fingerprint", "", parseFingerprint, "`SHA256` of the other cluster's CA, from admin backup")
	parse.AppendVar(f, &o.run.UsePolicies, "use-policy", parse.Verbatim,
		"let this cluster's policy of this `name` stand in for the backup's; may be repeated")
	parse.AppendVar(f, &o.run.AcceptBuckets, "accept-bucket", parse.Verbatim,
		"enable users although their rights differ in the buckets of this `pattern`, such as photos or '*'; may be repeated")
	parse.BoolVar(f, &o.run.DryRun, "dry-run", false, "report what would be done, and write nothing")
	return c
}

func runBackupImport(ctx context.Context, e env, o *backupImportOptions, name string) error {
	path, err := parse.Path(name)
	switch {
	case err != nil:
		return usage(fmt.Errorf("FILE: %w", err))
	case o.key == "":
		return usage(errors.New("--key-file is required: name the secret key from objstore admin backup keygen"))
	case o.fingerprint == "":
		return usage(errors.New("--ca-fingerprint is required, because anyone with the public key can write a backup: " +
			"pass the CA value that objstore admin backup printed"))
	}
	key, err := backup.ReadKey(o.key)
	if err != nil {
		return usage(fmt.Errorf("--key-file: %w", err))
	}
	c, err := o.client(e)
	if err != nil {
		return err
	}
	var b *iamimport.Backup
	err = readBackupFile(ctx, e, o.json, path, func(f *os.File, progress func(backup.Progress)) (err error) {
		b, err = iamimport.ReadBackup(f, key, o.fingerprint, progress)
		return err
	})
	if err != nil {
		return err
	}
	report, err := iamimport.ImportBackup(ctx, c, b, o.run)
	if err != nil && report.Changes == 0 {
		return err
	}
	result := &importResult{Report: report, DryRun: o.run.DryRun, Complete: err == nil, Warnings: b.Warnings()}
	if err = errors.Join(err, show(e.out, o.json, writeImportResult, result)); err != nil {
		return fmt.Errorf("%w; run the command again to finish the import", err)
	}
	if slices.ContainsFunc(report.Notes, func(n iamimport.Note) bool { return n.Skipped }) {
		return &exitError{exitAbsent, errors.New("some identities or bucket policies were skipped; see the report")}
	}
	return nil
}

type importResult struct {
	iamimport.Report
	DryRun   bool     `json:"dry_run"`
	Complete bool     `json:"complete"` // the run has reached its end
	Warnings []string `json:"warnings"`
}

// writeImportResult prints the result for people.
func writeImportResult(w io.Writer, r *importResult) error {
	var text strings.Builder
	switch {
	case !r.Complete:
		text.WriteString("The import ended early. So far:\n")
	case r.Changes == 0:
		text.WriteString("Nothing needs to change. Already imported:\n")
	case r.DryRun:
		text.WriteString("Dry run: nothing was changed. Would import:\n")
	default:
		text.WriteString("Imported:\n")
	}
	fmt.Fprintf(&text, "  users %d, access keys %d, groups %d, policies %d, roles %d, providers %d; root is left out\n",
		r.Users, r.Keys, r.Groups, r.Policies, r.Roles, r.Providers)
	for _, n := range r.Notes {
		level := "note"
		if n.Skipped {
			level = "skipped"
		}
		fmt.Fprintf(&text, "%s: %s: %s\n", level, terminal.Line(n.Subject), terminal.Line(n.Text))
	}
	if len(r.BucketPolicies) > 0 {
		text.WriteString("These bucket policies of the backup are not set here. While the other cluster replicates to this one,\n" +
			"make sure that no Deny covers the user with whose key it does so.\n")
	}
	for _, p := range r.BucketPolicies {
		fmt.Fprintf(&text, "  aws s3api put-bucket-policy --bucket %s --policy '%s'\n", terminal.Line(p.Bucket), quotableJSON(p.Document))
	}
	for _, warning := range r.Warnings {
		fmt.Fprintf(&text, "warning: %s\n", terminal.Line(warning))
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// quotableJSON returns an equivalent document on one line of ASCII without a single quote, so that
// neither a terminal nor a shell acts on a bucket owner's text. JSON has the replaced characters
// only inside strings, and line breaks only outside them.
func quotableJSON(document string) string {
	var out strings.Builder
	for line := range strings.Lines(parse.TrimBOM(document)) {
		for _, unit := range utf16.Encode([]rune(strings.Trim(line, " \t\r\n"))) {
			switch {
			case unit == '\t' || unit == '\r':
				out.WriteByte(' ')
			case unit < ' ' || unit > '~' || unit == '\'':
				fmt.Fprintf(&out, `\u%04x`, unit)
			default:
				out.WriteRune(rune(unit))
			}
		}
	}
	return out.String()
}
