package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

func newAdminBucket(e env) *cobra.Command {
	const noSuchBucket = "no such bucket"
	return newAccessParent(e, "bucket", "create buckets, show their usage and set quotas", `
Create buckets, show their owner, settings and usage, and limit their size. To delete one, use an S3 client.`,
		addBucketCommand(),
		accessCommand{use: "list", short: "list the buckets with their usage and quotas", long: `
List every bucket. SIZE is what counts against the quota: all versions and unfinished uploads, before erasure coding.
A figure with + is still being counted, and ? is unknown.`,
			example: "bucket list", absent: "the list was printed, but a metadata group did not answer", run: runBucketList},
		accessCommand{use: "show BUCKET", short: "show a bucket's settings, usage and quota",
			long: `
Show a bucket's owner, versioning, object lock, usage and quota. Sizes are before erasure coding.
Without admin:GetBucket, a user who may list the whole bucket sees its usage and quota.`,
			example: "bucket show photos", absent: noSuchBucket, run: withBucket(runBucketShow)},
		accessCommand{use: "quota BUCKET SIZE", short: "limit a bucket's size", long: `
Limit the size of all versions and unfinished uploads in a bucket. SIZE is a size such as 500GiB, or "none".
A write that would exceed the quota is refused. Reads and deletes still work, and nothing is removed.`,
			example: "bucket quota photos 500GiB", absent: noSuchBucket, run: withBucket(runBucketQuota)})
}

func addBucketCommand() accessCommand {
	var req admin.BucketRequest
	return accessCommand{use: "add BUCKET", short: "create a bucket", long: `
Create a bucket. Give users access to it with objstore admin user add or set, and their --bucket flag. The bucket counts
against its owner's limits, and an owner with the policy own-buckets has full control of it.

The command may be repeated. It succeeds if the bucket has this owner and these settings, and adds versioning or a quota
only while the bucket is empty.`,
		example: "bucket add photos --versioning --quota 500GiB", absent: "no such owner",
		flags: func(c *cobra.Command) {
			f := c.Flags()
			parse.Var(f, &req.Owner, "owner", "", parse.Name, "`name` of the user who owns it, which cannot be changed (default: you)")
			parse.BoolVar(f, &req.Versioning, "versioning", false, "keep the old versions of objects; it can later be suspended, but not removed")
			parse.BoolVar(f, &req.ObjectLock, "object-lock", false, "allow retention and legal holds, for good; includes --versioning")
			parse.Var(f, &req.QuotaBytes, "quota", "", readNewQuota, "limit the bucket to this `size` (default: the owner's --bucket-quota)")
		},
		run: withBucket(func(ctx context.Context, s *session, name string, _ []string) error {
			return runBucketAdd(ctx, s, name, req)
		})}
}

// readNewQuota refuses "none", because the request cannot lift the quota that an owner's new buckets get.
func readNewQuota(text string) (int64, error) {
	bytes, err := parse.Size(text)
	if err != nil || bytes <= 0 {
		return 0, fmt.Errorf("invalid quota %q; use a size above zero, such as 500GiB, or leave out the flag", text)
	}
	return bytes, nil
}

func runBucketAdd(ctx context.Context, s *session, name string, req admin.BucketRequest) error {
	bucket, err := s.CreateBucket(ctx, name, req)
	if err != nil {
		return err
	}
	defer s.noteTinyQuota(&req.QuotaBytes)
	switch {
	case s.options.json:
		return writeJSON(s.out, bucket)
	case bucket.Existed:
		return s.report("Bucket %s exists already, with the requested settings. Its owner is %s.", name, bucket.Owner)
	}
	return s.report("Created bucket %s. Its owner is %s.", name, bucket.Owner)
}

func runBucketList(ctx context.Context, s *session, _ []string) error {
	list, err := s.Buckets(ctx)
	if err != nil {
		return err
	}
	if err := s.show(table.BucketList, &list); err != nil || len(list.Unanswered) == 0 {
		return err
	}
	return &exitError{exitAbsent, errors.New("the usage of some buckets is unknown; check objstore admin info")}
}

// usageOnly is the part of an admin.Bucket that a user sees who may list the bucket.
type usageOnly struct {
	Name   string            `json:"name"`
	Status admin.BucketUsage `json:"status"`
}

func runBucketShow(ctx context.Context, s *session, name string, _ []string) error {
	bucket, err := s.Bucket(ctx, name)
	if oerr.Is(err, oerr.PermissionDenied) {
		figures, usageErr := s.BucketUsage(ctx, name)
		switch {
		case usageErr == nil:
			return s.show(func(w io.Writer, _ *usageOnly) error { return table.BucketUsage(w, &figures) }, &usageOnly{name, figures})
		case !oerr.Is(usageErr, oerr.NotImplemented):
			return usageErr
		}
	}
	if err != nil {
		return err
	}
	return s.show(table.Bucket, &bucket)
}

func runBucketQuota(ctx context.Context, s *session, name string, size []string) error {
	bytes, err := readQuota(size[0])
	if err != nil {
		return usage(err)
	}
	if err := s.SetQuota(ctx, name, bytes); err != nil {
		return err
	}
	if bytes == 0 {
		return s.report("Bucket %s has no quota.", name)
	}
	defer s.noteQuotaEffects(ctx, name)
	defer s.noteTinyQuota(&bytes)
	return s.report("Bucket %s has a quota of %d bytes.", name, bytes)
}

// readQuota returns 0 for no quota. It refuses "0", which could also mean that nothing may be stored.
func readQuota(text string) (int64, error) {
	switch strings.ToLower(text) {
	case "none", "off", "unlimited":
		return 0, nil
	}
	bytes, err := parse.Size(text)
	if err != nil || bytes <= 0 {
		return 0, fmt.Errorf("invalid quota %q; use a size above zero, such as 500GiB, or none", text)
	}
	return bytes, nil
}
