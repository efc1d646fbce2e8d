package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/iam"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

const noSuchKey = "no such access key"

func newAdminKey(e env) *cobra.Command {
	var created keyFlags
	return newAccessParent(e, "key", "manage access keys", `
Manage the access keys of users and of root. Only a root key may change root's keys.`,
		accessCommand{use: "create USER", short: "add an access key to a user and print it", long: `
Add an access key to a user, or to root, and print it as shell commands. The secret is shown only this once.`,
			example: "key create alice --expires 30d", absent: noSuchUser, flags: created.register,
			run: func(ctx context.Context, s *session, args []string) error {
				req, err := created.resolve(s)
				if err != nil {
					return err
				}
				key, err := s.CreateKey(ctx, args[0], req)
				if err != nil {
					return err
				}
				return s.deliverKey(ctx, key, req)
			}},
		accessCommand{use: "list [USER]", short: "list access keys", long: "List the access keys of one user or of everyone, without secrets.",
			example: "key list alice", absent: noSuchUser, run: withIdentities(runKeyList)},
		keySwitchCommand(true), keySwitchCommand(false), rotateRootCommand(),
		accessCommand{use: "remove ACCESS_KEY", short: "revoke an access key",
			long:    "Revoke an access key, with its sessions and presigned URLs. For the root key in use, see rotate-root.",
			example: "key remove OBJEXAMPLEKEY", absent: noSuchKey,
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.checkNotOwnKey(args[0]); err != nil {
					return err
				}
				if err := s.DeleteKey(ctx, args[0]); err != nil {
					return err
				}
				return s.report("Removed access key %s.", args[0])
			}})
}

func keySwitchCommand(disabled bool) accessCommand {
	verb := "enable"
	short := "let a disabled access key work again"
	long := "Enable an access key and its presigned URLs. An expired key stays expired."
	if disabled {
		verb = "disable"
		short = "stop an access key until it is enabled"
		long = "Disable an access key and its presigned URLs, and end its sessions."
	}
	return accessCommand{use: verb + " ACCESS_KEY", short: short, long: long, example: "key " + verb + " OBJEXAMPLEKEY", absent: noSuchKey,
		run: func(ctx context.Context, s *session, args []string) error {
			if err := s.checkNotOwnKey(args[0]); disabled && err != nil {
				return err
			}
			if err := s.SetKeyDisabled(ctx, args[0], disabled); err != nil {
				return err
			}
			if disabled {
				defer s.say("Note: enabling the key also restores its presigned URLs and shared links. Removing it ends them.")
			}
			return s.report("Access key %s is %sd.", args[0], verb)
		}}
}

// checkNotOwnKey prevents a lockout: the operator may not have the secret of any other key.
func (s *session) checkNotOwnKey(accessKey string) error {
	if accessKey == s.reached.accessKey {
		return usage(errors.New("this command is signed with that key; run it with another key, or replace a root key with objstore admin key rotate-root"))
	}
	return nil
}

func runKeyList(s *session, all admin.Identities, args []string) error {
	if len(args) == 0 {
		return s.show(table.KeyList, append([]admin.Key{}, all.Keys...))
	}
	if _, err := findUser(all, args[0]); err != nil && !strings.EqualFold(args[0], iam.RootName) {
		return err
	}
	return s.show(table.KeyList, keysOf(all, args[0]))
}

func keysOf(all admin.Identities, user string) []admin.Key {
	return slices.DeleteFunc(append([]admin.Key{}, all.Keys...), func(k admin.Key) bool { return !strings.EqualFold(k.User, user) })
}

// printKey prints a new key in a form that a shell can evaluate and that --key-file can read.
// The text leaves out a secret that the request supplied, because the output may be a job's log.
func (s *session) printKey(ctx context.Context, key admin.Key, req admin.KeyRequest) error {
	if err := s.writeKey(ctx, key, req); err != nil {
		return err
	}
	return syncOutput(s.out)
}

func (s *session) writeKey(ctx context.Context, key admin.Key, req admin.KeyRequest) error {
	if s.options.json {
		var out strings.Builder
		if err := writeJSON(&out, key); err != nil {
			return err
		}
		_, err := io.WriteString(s.out, strings.ReplaceAll(out.String(), "$", jsonDollar))
		return err
	}
	advice := "Save it now: the secret is not shown again."
	if req.Secret != "" {
		key.Secret, advice = "", "The imported secret is not shown."
	}
	text := fmt.Sprintf("# Access key of %s. %s\n", key.User, advice)
	if !key.Expires.IsZero() {
		text += expiryComment + key.Expires.UTC().Format(time.RFC3339) + ".\n"
	}
	text += "export AWS_ACCESS_KEY_ID=" + shellword.Quote(key.AccessKey) + "\n"
	if key.Secret != "" {
		text += "export AWS_SECRET_ACCESS_KEY=" + shellword.Quote(key.Secret) + "\n"
	}
	endpoint, known := s.findS3(ctx)
	if !known {
		text += "# The endpoint is a guess, because objstore admin info failed. That command lists the S3 addresses.\n"
	}
	text += "export AWS_ENDPOINT_URL=" + shellword.Quote(endpoint) + "\nexport AWS_REGION=" + shellword.Quote(s.reached.region) + "\n"
	_, err := io.WriteString(s.out, text)
	return err
}

// keyFlags describe a new access key.
type keyFlags struct {
	expires time.Time
	file    string
	flag    *pflag.Flag // --expires; nil if the key cannot expire
}

func (f *keyFlags) register(c *cobra.Command) {
	parse.Var(c.Flags(), &f.expires, "expires", "", func(text string) (time.Time, error) { return parse.Expiry(text, time.Now()) },
		"`when` the key stops working: a duration such as 30d, a date (00:00 UTC) or an RFC 3339 time (default: never, or as in --key-file)")
	f.flag = c.Flags().Lookup("expires")
	f.registerFile(c)
}

func (f *keyFlags) registerFile(c *cobra.Command) {
	parse.Var(c.Flags(), &f.file, "key-file", "", parse.Path,
		"import the key from this `file` (- is standard input): JSON with access_key and secret_key, or AWS_ACCESS_KEY_ID= and AWS_SECRET_ACCESS_KEY= lines")
}

func (f *keyFlags) resolve(s *session) (admin.KeyRequest, error) {
	var req admin.KeyRequest
	if !f.expires.IsZero() && !f.expires.After(time.Now()) {
		return req, usage(fmt.Errorf("--expires: %s is in the past", f.expires.Format(time.RFC3339)))
	}
	req.Expires = f.expires
	if f.file == "" {
		return req, nil
	}
	text, err := s.readFile(f.file)
	if err != nil {
		return req, err
	}
	file, err := readKeyFile(string(text))
	if err != nil {
		return req, usage(fmt.Errorf("--key-file: %w", err))
	}
	req.AccessKey, req.Secret = file.accessKey, file.secret
	if f.flag != nil && f.flag.Changed {
		return req, nil
	}
	req.Expires, err = file.expiry()
	switch {
	case f.flag == nil && (err != nil || !req.Expires.IsZero()):
		return req, usage(errors.New("--key-file: this key expires, but the root key in use must not; import a permanent key"))
	case err != nil:
		return req, usage(fmt.Errorf("--key-file: %w; to import it anyway, pass --expires", err))
	}
	return req, nil
}
