package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin/watch"
	"objstore/copier"
	"objstore/copier/exclude"
	"objstore/copier/iamimport"
	"objstore/copier/migrate"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
)

// migrateOptions are the flags of objstore migrate.
type migrateOptions struct {
	access
	run                      migrate.Options
	buckets                  [][]string
	iam, adminEndpoint       string
	to                       string
	json, verbose, anonymous bool
}

func newMigrate(e env) *cobra.Command {
	o := &migrateOptions{}
	c := &cobra.Command{
		Use:   "migrate SOURCE",
		Short: "copy buckets and users from MinIO or another S3 store",
		Long: help(`
Copy buckets into this cluster: their settings, all versions and delete markers in order, times,
tags, retention, legal holds and encryption. Each copy is checked before it is committed. The source
is only read. Run the command again to resume or to catch up, and a last time with --finish.

SOURCE is an alias of mc, or a URL. For a URL, set SOURCE_ACCESS_KEY_ID, SOURCE_SECRET_ACCESS_KEY
and, if needed, SOURCE_SESSION_TOKEN and SOURCE_REGION. SOURCE/BUCKET selects one bucket, and
SOURCE/BUCKET/FOLDER one folder. With a folder, --prefix, --to or --anonymous, only objects are
copied, and no settings. For a whole migration, use root's keys on both sides. All writes go through
the first node of --endpoint or --dir.`,
			"0  everything selected was carried over; the report lists what is different here",
			"1  something failed, or the run ended early: keep the source",
			"2  invalid flags or missing credentials",
			"3  all objects are here, but a setting, an identity or a removal was not carried over"),
		Example: `  objstore migrate old --iam old-iam-info.zip --dry-run
  objstore migrate https://s3.example.com --endpoint http://10.0.0.1:9000 --bucket photos
  objstore migrate https://data.example.org/open/speech --anonymous --to datasets/speech`,
		Args: oneArgument("the source's mc alias or URL"),
		RunE: func(c *cobra.Command, args []string) error { return runMigrate(c.Context(), e, o, args[0]) },
	}
	o.flags(c, "S3")
	f := c.Flags()
	f.Lookup("all-addresses").Hidden = true // one node takes all writes
	parse.RepeatedVar(f, &o.buckets, "bucket", parse.List(parse.Bucket), "copy only these `buckets` (default: all)")
	parse.Var(f, &o.run.Prefix, "prefix", "", parse.Verbatim, "copy only the keys of one bucket that start with this `text`")
	parse.AppendVar(f, &o.run.Exclude, "exclude", exclude.Parse,
		"leave alone the keys that match this `pattern`, such as BUCKET/KEY, 'logs/' or '*.tmp'; may be repeated")
	parse.BoolVar(f, &o.run.Current, "current", false, "copy only the current version of each key")
	parse.Var(f, &o.to, "to", "", parse.Verbatim, "copy one bucket's objects into this `bucket`, or into BUCKET/FOLDER")
	parse.BoolVar(f, &o.anonymous, "anonymous", false, "read a public bucket without credentials")
	parse.Var(f, &o.iam, "iam", "", parse.Path, "import identities from this `file` of 'mc admin cluster iam export'")
	parse.AppendVar(f, &o.run.AcceptBuckets, "accept-bucket", parse.Verbatim,
		"let imported users use the unrelated buckets here of this `pattern`; may be repeated")
	parse.Var(f, &o.adminEndpoint, "admin-endpoint", "", parse.Endpoint("9001"),
		"`URL` of the admin port, for --iam and quotas without --dir")
	parse.Var(f, &o.run.Concurrency, "concurrency", "16", parse.IntIn(1, 256), "`number` of keys to copy at a time")
	parse.BoolVar(f, &o.run.DryRun, "dry-run", false, "report what would be done, and write nothing")
	parse.BoolVar(f, &o.run.Verify, "verify", false, "also read every version from both stores and compare the bytes")
	parse.BoolVar(f, &o.run.Delete, "delete", false, "remove the copies of versions that the source no longer has")
	parse.BoolVar(f, &o.run.Overwrite, "overwrite", false, "discard changes made here to the source's keys and settings")
	parse.BoolVar(f, &o.run.BypassGovernance, "bypass-governance", false,
		"let --delete and --overwrite override governance retention")
	parse.BoolVar(f, &o.run.AcceptSource, "accept-source", false,
		"let this source take the place of the one that earlier runs copied")
	parse.BoolVar(f, &o.run.Finish, "finish", false, "if nothing fails, make later runs refuse")
	parse.BoolVar(f, &o.run.IgnoreFinish, "ignore-finish", false, "run after --finish, which brings back what was deleted here")
	parse.BoolVar(f, &o.run.NewTimes, "new-times", false, "give copies the time of the copy, not their original's")
	parse.BoolVar(f, &o.run.ListedOnly, "listed-only", false, "do not search for keys that MinIO leaves out of listings")
	parse.Var(f, &o.run.KMSKey, "kms-key", "", parse.Name, "use the master key of this `name` in place of the source's KMS keys")
	parse.BoolVar(f, &o.run.IgnoreEncryption, "ignore-encryption", false,
		"give all copies the default encryption of the bucket here, even if that is none")
	parse.BoolVar(f, &o.verbose, "verbose", false, "print every finding as it is made, not only failures")
	parse.BoolVar(f, &o.json, "json", false, "print JSON")
	return c
}

// selectKeys fills in what o.run copies, and where to. path is the BUCKET/FOLDER of the source.
func (o *migrateOptions) selectKeys(path string) (err error) {
	run := &o.run
	run.Buckets = slices.Concat(o.buckets...)
	bucket, folder, _ := strings.Cut(path, "/")
	if bucket != "" && !slices.Contains(run.Buckets, bucket) {
		run.Buckets = append(run.Buckets, bucket)
	}
	run.FromBucket = bucket != ""
	if folder != "" {
		run.Folder = strings.TrimSuffix(folder, "/*") + "/"
		run.Prefix = run.Folder + run.Prefix
	}
	if o.to != "" {
		bucket, folder, _ = strings.Cut(strings.TrimPrefix(parse.Trim(o.to), "s3://"), "/")
		if run.ToBucket, err = parse.Bucket(bucket); err != nil {
			return fmt.Errorf("--to: %w", err)
		}
		if folder = strings.Trim(folder, "/"); folder != "" {
			run.ToFolder = folder + "/"
		}
	}
	switch {
	case len(run.Buckets) != 1 && (run.Prefix != "" || o.to != ""), len(run.Buckets) == 0 && o.anonymous:
		return errors.New("a folder, --prefix, --to and --anonymous apply to one bucket; name it as SOURCE/BUCKET")
	case o.anonymous && o.iam != "":
		return errors.New("--iam needs the source's root key, not --anonymous")
	case run.AcceptBuckets != nil && o.iam == "":
		return errors.New("--accept-bucket has no effect without --iam")
	case run.BypassGovernance && !run.Delete && !run.Overwrite:
		return errors.New("--bypass-governance has no effect without --delete or --overwrite")
	}
	return nil
}

// complete fills in the endpoints, buckets and identities of o.run.
func (o *migrateOptions) complete(e env, source string) (err error) {
	if o.run.KMSKey != "" && o.run.IgnoreEncryption {
		return errors.New("--kms-key has no effect with --ignore-encryption; pass only one")
	}
	var path string
	if o.run.Source, path, err = resolveSource(e, source, o.anonymous); err != nil {
		return err
	}
	o.run.Address = strings.TrimRight(strings.TrimSuffix(strings.TrimRight(parse.Trim(source), "/"), path), "/")
	if err := o.selectKeys(path); err != nil {
		return err
	}
	r, err := o.resolve(e)
	if err != nil {
		return err
	}
	o.run.Destination = copier.Endpoint{URL: r.s3[0], Region: r.region, Fetch: r.fetch, TLS: r.tlsConfig(r.s3[0]),
		AccessKey: r.accessKey, SecretKey: r.secretKey, SessionToken: r.sessionToken}
	if o.adminEndpoint != "" {
		r.admin, r.pins = []string{o.adminEndpoint}, nil
	}
	if r.fetch == nil && (o.adminEndpoint != "" || (o.dir != "" && o.endpoint == "")) {
		if o.run.Admin, err = r.client(); err != nil {
			return err
		}
	}
	switch {
	case o.iam == "":
		return nil
	case r.fetch != nil:
		return errors.New("--iam needs an administrator's key, not --credential-process")
	case o.run.Admin == nil:
		return errors.New("--iam needs the admin port: add --admin-endpoint URL")
	}
	if o.run.Identities, err = iamimport.ReadFile(o.iam); err != nil {
		return fmt.Errorf("--iam: %w", err)
	}
	return nil
}

func runMigrate(ctx context.Context, e env, o *migrateOptions, source string) error {
	if err := o.complete(e, source); err != nil {
		return usage(err)
	}
	meter := watch.NewDisplay(e.err, e.get("TERM"), o.json).Meter()
	o.run.OnProgress = meter.Bytes
	o.run.OnNote = func(level migrate.Level, subject, text string) {
		if o.verbose || level == migrate.Failed {
			meter.Close()
			fmt.Fprintf(e.err, "%s: %s: %s\n", level, terminal.Line(subject), terminal.Line(text))
		}
	}
	o.run.OnWarning = func(text string) { fmt.Fprintf(e.err, "warning: %s\n", text) }
	report, err := migrate.Run(ctx, o.run)
	meter.Close()
	if errors.Is(err, migrate.ErrSameStore) {
		return usage(fmt.Errorf("%w; name the destination with --endpoint or --dir", err))
	}
	if errors.Is(err, exclude.ErrUnclear) {
		return usage(err)
	}
	if report == nil {
		return err
	}
	switch err = errors.Join(err, show(e.out, o.json, writeMigrationReport, report)); {
	case err != nil:
		return fmt.Errorf("%w; run the command again to resume", err)
	case !report.Complete:
		return fmt.Errorf("%d failed; fix the causes or leave those keys out with --exclude, and run the command again", report.Count(migrate.Failed))
	case report.Count(migrate.Skipped) > 0:
		return &exitError{exitAbsent, fmt.Errorf("%d not carried over; see the report", report.Count(migrate.Skipped))}
	}
	return nil
}

func writeMigrationReport(w io.Writer, r *migrate.Report) error { return r.WriteTable(w) }
