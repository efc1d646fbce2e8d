package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/keys/sse"
)

func newAdminKMS(e env) *cobra.Command {
	return newAccessParent(e, "kms", "manage the master keys of encryption", `
Master keys come from OBJ_KMS_KEY_FILE or from Vault. The key named default serves SSE-S3.`,
		accessCommand{use: "status", short: "list the master keys, and try them on every node", long: `
List the master keys, the versions that buckets need, and those that may be deleted. Fail if a node cannot use a key.`,
			example: "kms status", run: runKMSStatus},
		accessCommand{use: "add NAME", short: "add a named key for SSE-KMS", long: `
Let requests name a key. With Vault, first create a transit key of that name.
With a key file, the key is derived from the file and the name.`,
			example: "kms add finance",
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.AddMasterKey(ctx, args[0]); err != nil {
					return err
				}
				return s.report("Added master key %s. To let a user name it: objstore admin user set USER --kms-key %[1]s", args[0])
			}},
		accessCommand{use: "rotate", short: "move all buckets to the newest master keys", long: `
Wrap every bucket key with the newest version of its master key. No object is rewritten.
First append a line to the key file of every node, or rotate the key in Vault.
Every node must be running. If the command is interrupted or fails, run it again.
It names the versions that you may then delete, and fails if it finds no new key.`,
			example: "kms rotate", run: runKMSRotate},
		kmsRemoveCommand(), kmsAbandonCommand())
}

func runKMSStatus(ctx context.Context, s *session, _ []string) error {
	status, err := s.KMSStatus(ctx)
	if err != nil {
		return err
	}
	if err := s.show(table.KMSStatus, &status); err != nil || len(status.Problems) == 0 {
		return err
	}
	return errors.New("the master keys have problems")
}

func runKMSRotate(ctx context.Context, s *session, _ []string) error {
	rotation, err := s.RotateMasterKeys(ctx)
	if err != nil {
		return err
	}
	switch err := s.show(table.KMSRotation, &rotation); {
	case err != nil:
		return err
	case !rotation.Rotated() || rotation.More:
		return errors.New("the rotation is incomplete: keep the old keys, fix any problems, and run it again")
	case rotation.Rewrapped == 0 && !rotation.HasRetirable():
		return errors.New("no new key was found: keep the old keys")
	}
	return nil
}

func kmsRemoveCommand() accessCommand {
	var force bool
	return accessCommand{use: "remove NAME", short: "revoke a named key, or give up a lost one", long: `
Remove a master key from the cluster's list. Nothing is deleted from buckets, Vault or the key file.
The objects of a named key become unreadable within OBJ_KMS_CACHE_TIME, until you add it again.
The key named default is replaced by the one that the nodes now have. That is refused while only some nodes have lost it.`,
		example: "kms remove finance", absent: "no such key",
		flags: func(c *cobra.Command) {
			parse.BoolVar(c.Flags(), &force, "force", false, "remove the key although objects, uploads or bucket defaults use it")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			if err := s.RemoveMasterKey(ctx, args[0], force); err != nil {
				return err
			}
			if args[0] == sse.DefaultKeyName {
				return s.report("Removed master key default. New buckets use the key that the nodes now have.")
			}
			return s.report("Removed master key %s. To undo this: objstore admin kms add %[1]s", args[0])
		}}
}

func kmsAbandonCommand() accessCommand {
	var bucket string
	var force bool
	return accessCommand{use: "abandon NAME", short: "give up what a bucket encrypted with a lost key", long: `
Stop kms rotate and kms status from waiting for the version of a master key that one bucket needs.
That version must be lost, or the key removed. Nothing is deleted: the objects become readable if the version returns.
The bucket cannot encrypt with a key of that name until the version has returned and kms rotate has run.`,
		example: "kms abandon finance --bucket shared --force", absent: "the bucket does not exist, or never used the key",
		flags: func(c *cobra.Command) {
			parse.Var(c.Flags(), &bucket, "bucket", "", parse.Bucket, "the `bucket` (required)")
			parse.RefuseSecond(c.Flags(), "bucket")
			parse.BoolVar(c.Flags(), &force, "force", false, "give the key up although the bucket uses it")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			if bucket == "" {
				return usage(errors.New("--bucket is required; objstore admin kms status names the buckets whose key is lost"))
			}
			if err := s.AbandonBucketKey(ctx, args[0], bucket, force); err != nil {
				return err
			}
			return s.report("Gave up what bucket %s encrypted with master key %s. Rotations no longer wait for it.", bucket, args[0])
		}}
}
