package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/iam"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// rotation holds the flags of admin key rotate-root.
type rotation struct {
	key     keyFlags
	keepOld bool
}

func rotateRootCommand() accessCommand {
	var r rotation
	return accessCommand{use: "rotate-root", short: "replace the root key", long: `
Replace the root key that signs this command. It creates a new root key, prints it, and checks that it works. It then
saves it in every credentials.json on this machine that has the old key: in --dir and in the cluster's data folders.
Only then does it revoke the old key. If a step fails, the old key still works.

Run it on the cluster's first node, as a user who may write to the data folders. Clients that still use the old key
stop working; --keep-old gives you time to change them.`,
		example: "key rotate-root", run: r.run,
		flags: func(c *cobra.Command) {
			r.key.registerFile(c)
			parse.BoolVar(c.Flags(), &r.keepOld, "keep-old", false, "do not revoke the old key")
		}}
}

func (r *rotation) run(ctx context.Context, s *session, _ []string) error {
	req, err := r.key.resolve(s)
	if err != nil {
		return err
	}
	folders, err := s.foldersWithKey(ctx)
	if err != nil {
		return err
	}
	if len(folders) == 0 && req.Secret == "" && discards(s.out) {
		return usage(errors.New("the output is discarded, but would be the only copy of the new root key, because no credentials.json " +
			"on this machine has the old one; send the output to a file, or run the command on the first node"))
	}
	key, err := s.CreateKey(ctx, iam.RootName, req)
	if err != nil {
		return err
	}
	old, renewed := s.reached.accessKey, s.reached
	renewed.accessKey, renewed.secretKey = key.AccessKey, key.Secret
	client, all, err := s.adoptKey(ctx, key, req, &renewed, folders)
	if err != nil {
		return fmt.Errorf("%w\nthe old root key %s still works, and the new key %s exists too; fix the cause and run the command again, "+
			"then remove the unused keys with objstore admin key remove", err, old, key.AccessKey)
	}
	if !r.keepOld {
		if err := client.DeleteKey(ctx, old); err != nil {
			return fmt.Errorf("%w\nthe new root key works; revoke the old one with: objstore admin key remove %s", err, old)
		}
		s.say("Revoked the old root key %s.", old)
	}
	for _, other := range keysOf(all, iam.RootName) {
		if other.AccessKey != key.AccessKey && (r.keepOld || other.AccessKey != old) {
			s.say("Root also has the key %[1]s. To revoke it: objstore admin key remove %[1]s", other.AccessKey)
		}
	}
	if len(folders) == 0 {
		s.say("No credentials.json on this machine had the old key. Put the new key into that file in the first node's data folders, or --dir fails there.")
	}
	return nil
}

// adoptKey prints a new key, proves that it works, and saves it. It returns a client that uses the key.
func (s *session) adoptKey(ctx context.Context, key admin.Key, req admin.KeyRequest, renewed *reached,
	folders []string) (*admin.Client, admin.Identities, error) {
	var all admin.Identities
	if err := s.printKey(ctx, key, req); err != nil {
		return nil, all, fmt.Errorf("cannot print the new key: %w", err)
	}
	client, err := renewed.client()
	if err == nil {
		all, err = client.Identities(ctx)
	}
	if err != nil {
		return nil, all, fmt.Errorf("cannot use the new key: %w", err)
	}
	for _, dir := range folders {
		if err := devcluster.ReplaceKey(dir, key.AccessKey, key.Secret); err != nil {
			return nil, all, fmt.Errorf("cannot save the new key in %s: %w", dir, err)
		}
		s.say("Saved the new key in %s.", dir)
	}
	return client, all, nil
}

// foldersWithKey returns the local folders whose credentials.json has the session's key. --dir is last, so that a
// rotation that failed halfway can be repeated with it.
func (s *session) foldersWithKey(ctx context.Context) ([]string, error) {
	info, err := s.Info(ctx)
	if err != nil {
		return nil, err
	}
	var candidates, folders []string
	for _, drive := range info.Drives {
		candidates = append(candidates, drive.Path, devcluster.DirOfDrive(drive.Path))
	}
	for _, dir := range append(candidates, s.options.dir) {
		if dir == "" {
			continue
		}
		if dir, err = filepath.Abs(dir); err != nil {
			return nil, err
		}
		saved, err := devcluster.ReadCredentials(dir)
		switch {
		case err == nil && saved.AccessKey == s.reached.accessKey && saved.SecretKey == s.reached.secretKey:
			folders = append(slices.DeleteFunc(folders, func(f string) bool { return f == dir }), dir)
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			s.say("Skipping %s: %s", dir, oerr.Message(err))
		}
	}
	return folders, nil
}

// say tells the operator about progress, apart from the command's output.
func (s *session) say(format string, args ...any) {
	_, _ = fmt.Fprintf(s.err, format+"\n", args...) // a closed terminal must not stop a change halfway
}
