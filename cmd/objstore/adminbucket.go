package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
)

func newAdminBucket(e env) *cobra.Command {
	const noSuchBucket = "no such bucket"
	return newAccessParent(e, "bucket", "show the usage of buckets and set quotas", `
Show the owner, settings and usage of buckets, and limit their size. To create a bucket, use an S3 client.`,
		accessCommand{use: "list", short: "list the buckets with their usage and quotas", long: `
List every bucket. SIZE is what counts against the quota: all versions and unfinished uploads, before erasure coding.
A figure with + is still being counted, and ? is unknown.`,
			example: "bucket list", absent: "the list was printed, but a metadata group did not answer", run: runBucketList},
		accessCommand{use: "show BUCKET", short: "show a bucket's settings, usage and quota",
			long:    "Show a bucket's owner, versioning, object lock, usage and quota. Sizes are before erasure coding.",
			example: "bucket show photos", absent: noSuchBucket, run: runBucketShow},
		accessCommand{use: "quota BUCKET SIZE", short: "limit a bucket's size", long: `
Limit the size of all versions and unfinished uploads in a bucket. SIZE is a size such as 500GiB, or "none".
A write that would exceed the quota is refused. Reads and deletes still work, and nothing is removed.`,
			example: "bucket quota photos 500GiB", absent: noSuchBucket, run: runBucketQuota})
}

func runBucketList(ctx context.Context, s *session, _ []string) error {
	list, err := s.Buckets(ctx)
	if err != nil {
		return err
	}
	if err := s.show(&list); err != nil || len(list.Unanswered) == 0 {
		return err
	}
	return &exitError{exitAbsent, errors.New("the usage of some buckets is unknown; check objstore admin info")}
}

func runBucketShow(ctx context.Context, s *session, args []string) error {
	name, err := parse.Bucket(args[0])
	if err != nil {
		return usage(err)
	}
	bucket, err := s.Bucket(ctx, name)
	if err != nil {
		return err
	}
	return s.show(&bucket)
}

func runBucketQuota(ctx context.Context, s *session, args []string) error {
	name, err := parse.Bucket(args[0])
	if err != nil {
		return usage(err)
	}
	bytes, err := readQuota(args[1])
	if err != nil {
		return usage(err)
	}
	if err := s.SetQuota(ctx, name, bytes); err != nil {
		return err
	}
	if bytes == 0 {
		return s.report("Bucket %s has no quota.", name)
	}
	defer s.noteUnboundOwner(ctx, name)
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
