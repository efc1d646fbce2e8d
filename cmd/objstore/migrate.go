package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/internal/migrate"
	"objstore/cmd/objstore/internal/minioiam"
	"objstore/cmd/objstore/internal/watch"
	"objstore/internal/parse"
	"objstore/internal/sigv4"
	"objstore/internal/terminal"
)

// migrateOptions are the flags of objstore migrate.
type migrateOptions struct {
	access
	run                migrate.Options
	buckets            [][]string
	iam, adminEndpoint string
	json, verbose      bool
}

func newMigrate(e env) *cobra.Command {
	o := &migrateOptions{}
	c := &cobra.Command{
		Use:   "migrate SOURCE",
		Short: "copy buckets and users from MinIO or another S3 store",
		Long: help(`
Copy buckets into this cluster: their settings, all versions and delete markers in order, tags,
retention, legal holds and encryption. Each copy is checked before it is committed. The source is
only read. Run the command again to resume, or to catch up with the source.

SOURCE is an alias of mc, or a URL. For a URL, set SOURCE_ACCESS_KEY_ID, SOURCE_SECRET_ACCESS_KEY
and, if needed, SOURCE_SESSION_TOKEN and SOURCE_REGION. SOURCE/BUCKET selects one bucket.
Use root's keys on both sides. All writes go through the first node of --endpoint or --dir.`,
			"0  everything was carried over; the report lists what is different here",
			"1  something failed, or the run ended early: keep the source",
			"2  invalid flags or missing credentials",
			"3  all objects are here, but a setting, an identity or a removal was not carried over"),
		Example: `  objstore migrate old --dir /mnt/drive1 --iam old-iam-info.zip --dry-run
  objstore migrate https://s3.example.com --endpoint http://10.0.0.1:9000 --bucket photos`,
		Args: oneArgument("the source's mc alias or URL"),
		RunE: func(c *cobra.Command, args []string) error { return runMigrate(c.Context(), e, o, args[0]) },
	}
	o.flags(c, "S3")
	f := c.Flags()
	f.Lookup("all-addresses").Hidden = true // one node takes all writes
	parse.RepeatedVar(f, &o.buckets, "bucket", parse.List(parse.Bucket), "copy only these `buckets` (default: all)")
	parse.Var(f, &o.iam, "iam", "", parse.Path, "import identities from this `file` of 'mc admin cluster iam export'")
	parse.Var(f, &o.adminEndpoint, "admin-endpoint", "", parse.Endpoint("9001"),
		"`URL` of the admin port, for --iam and quotas without --dir")
	parse.Var(f, &o.run.Concurrency, "concurrency", "16", parse.IntIn(1, 256), "`number` of keys to copy at a time")
	parse.BoolVar(f, &o.run.DryRun, "dry-run", false, "report what would be done, and write nothing")
	parse.BoolVar(f, &o.run.Verify, "verify", false, "also read every version from both stores and compare the bytes")
	parse.BoolVar(f, &o.run.Delete, "delete", false, "remove the copies of versions that the source no longer has")
	parse.BoolVar(f, &o.run.Overwrite, "overwrite", false, "discard changes made here to the source's keys and settings")
	parse.BoolVar(f, &o.run.ListedOnly, "listed-only", false, "do not search for keys that MinIO leaves out of listings")
	parse.Var(f, &o.run.KMSKey, "kms-key", "", parse.Name, "use the master key of this `name` in place of the source's KMS keys")
	parse.BoolVar(f, &o.run.IgnoreEncryption, "ignore-encryption", false,
		"give all copies the default encryption of the bucket here, even if that is none")
	parse.BoolVar(f, &o.verbose, "verbose", false, "print every finding as it is made, not only failures")
	parse.BoolVar(f, &o.json, "json", false, "print JSON")
	return c
}

// complete fills in the endpoints, buckets and identities of o.run.
func (o *migrateOptions) complete(e env, source string) (err error) {
	if o.run.KMSKey != "" && o.run.IgnoreEncryption {
		return errors.New("--kms-key has no effect with --ignore-encryption; pass only one")
	}
	if o.run.Source, o.run.Buckets, err = resolveSource(e, source); err != nil {
		return err
	}
	o.run.Buckets = append(o.run.Buckets, slices.Concat(o.buckets...)...)
	r, err := o.resolve(e)
	if err != nil {
		return err
	}
	o.run.Destination = migrate.Endpoint{URL: r.s3[0], Region: r.region, Fetch: r.fetch,
		Credentials: sigv4.Credentials{AccessKey: r.accessKey, SecretKey: r.secretKey, SessionToken: r.sessionToken}}
	if o.adminEndpoint != "" {
		r.admin = []string{o.adminEndpoint}
	}
	if r.fetch == nil && (o.adminEndpoint != "" || o.dir != "" && o.endpoint == "") {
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
	if o.run.Identities, err = minioiam.ReadFile(o.iam); err != nil {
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
	report, err := migrate.Run(ctx, o.run)
	meter.Close()
	if errors.Is(err, migrate.ErrSameStore) {
		return usage(fmt.Errorf("%w; name the destination with --endpoint or --dir", err))
	}
	if report == nil {
		return err
	}
	switch err = errors.Join(err, show(e.out, o.json, report)); {
	case err != nil:
		return fmt.Errorf("%w; run the command again to resume", err)
	case !report.Complete:
		return fmt.Errorf("%d failed; fix the causes and run the command again", report.Count(migrate.Failed))
	case report.Count(migrate.Skipped) > 0:
		return &exitError{exitAbsent, fmt.Errorf("%d not carried over; see the report", report.Count(migrate.Skipped))}
	}
	return nil
}
