package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"objstore/internal/parse"
	"objstore/internal/sse"
)

func newAdminKMS(e env) *cobra.Command {
	return newAccessParent(e, "kms", "manage the master keys of encryption", `
Master keys come from OBJ_KMS_KEY_FILE or from Vault. The key named default serves SSE-S3.`,
		accessCommand{use: "status", short: "list the master keys, and try them on every node", long: `
List the master keys and the versions that buckets need. Fail if a node cannot use a key.`,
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
Every node must be running. If the command is interrupted or fails, run it again.`,
			example: "kms rotate", run: runKMSRotate},
		kmsRemoveCommand())
}

func runKMSStatus(ctx context.Context, s *session, _ []string) error {
	status, err := s.KMSStatus(ctx)
	if err != nil {
		return err
	}
	if err := s.show(&status); err != nil || len(status.Problems) == 0 {
		return err
	}
	return errors.New("the master keys have problems")
}

func runKMSRotate(ctx context.Context, s *session, _ []string) error {
	rotation, err := s.RotateMasterKeys(ctx)
	if err != nil {
		return err
	}
	if err := s.show(&rotation); err != nil || rotation.Rotated() {
		return err
	}
	return errors.New("the rotation is incomplete: keep the old keys, fix any problems, and run it again")
}

func kmsRemoveCommand() accessCommand {
	var force bool
	return accessCommand{use: "remove NAME", short: "revoke a named key, or give up a lost one", long: `
Remove a master key from the cluster's list. Nothing is deleted from buckets, Vault or the key file.
The objects of a named key become unreadable within OBJ_KMS_CACHE_TIME, until you add it again.
The key named default is replaced by the one that the nodes now have.`,
		example: "kms remove finance", absent: "no such key",
		flags: func(c *cobra.Command) {
			parse.BoolVar(c.Flags(), &force, "force", false, "remove the key although buckets use it")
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
