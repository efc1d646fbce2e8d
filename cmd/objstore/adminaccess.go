package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
)

// accessCommand describes a subcommand of admin user, group, key, policy or bucket.
type accessCommand struct {
	use      string // the name and the arguments; an optional one is in brackets
	short    string
	long     string
	example  string   // without "objstore admin"
	absent   string   // when the exit status is 3; "" is never
	statuses []string // the exit statuses above 3
	flags    func(*cobra.Command)
	run      func(ctx context.Context, s *session, args []string) error
}

// session is what an accessCommand runs with.
type session struct {
	*admin.Client
	env
	options *adminOptions
	reached reached
	in      io.Reader
}

// newAccessParent returns a command that only has subcommands.
func newAccessParent(e env, use, short, long string, subcommands ...accessCommand) *cobra.Command {
	c := newParent(use, short, long)
	for _, sub := range subcommands {
		c.AddCommand(sub.command(e))
	}
	c.Example = "  objstore admin " + subcommands[0].example
	return c
}

func (d accessCommand) command(e env) *cobra.Command {
	statuses := []string{"0  success", "1  no node answered, or the request was refused", "2  invalid flags or arguments, or missing credentials"}
	if d.absent != "" {
		statuses = append(statuses, "3  "+d.absent)
	}
	statuses = append(statuses, d.statuses...)
	o := &adminOptions{}
	c := &cobra.Command{Use: d.use, Short: d.short, Long: help(d.long, statuses...), Example: "  objstore admin " + d.example, Args: d.checkArguments,
		RunE: func(c *cobra.Command, args []string) error {
			return d.execute(c.Context(), &session{env: e, options: o, in: c.InOrStdin()}, args)
		}}
	o.register(c)
	if d.flags != nil {
		d.flags(c)
	}
	return c
}

// checkArguments never quotes an argument, because a surplus one may be a secret.
func (d accessCommand) checkArguments(c *cobra.Command, args []string) error {
	names := strings.Fields(d.use)[1:]
	if len(args) < len(names)-strings.Count(d.use, "[") || len(args) > len(names) || slices.ContainsFunc(args, func(a string) bool { return parse.Trim(a) == "" }) {
		return usage(fmt.Errorf("%s takes %s (%s --help)", shortPath(c), first(strings.Join(names, " "), "no arguments"), c.CommandPath()))
	}
	return nil
}

func (d accessCommand) execute(ctx context.Context, s *session, args []string) (err error) {
	if s.reached, err = s.options.resolve(s.env); err != nil {
		return err
	}
	if s.Client, err = s.reached.client(); err != nil {
		return err
	}
	for i := range args {
		args[i] = parse.Trim(args[i])
	}
	err = d.run(ctx, s, args)
	switch {
	case err == nil || errors.As(err, new(*exitError)):
		return err
	case d.absent != "" && (oerr.Is(err, oerr.NoSuchEntity) || oerr.Is(err, oerr.NoSuchBucket)):
		return &exitError{exitAbsent, err}
	case oerr.Is(err, oerr.InvalidArgument):
		return usage(err)
	case errors.Is(err, syscall.ECONNREFUSED) && !s.options.hasEndpoint(s.env) && len(s.reached.s3) == 0:
		return fmt.Errorf("%w\nname a node's admin port with --endpoint or %s; AWS_ENDPOINT_URL names only the S3 port", err, adminEndpointSetting)
	}
	return err
}

// show prints v for people or for programs.
func (s *session) show[T any](write func(io.Writer, T) error, v T) error {
	return show(s.out, s.options.json, write, v)
}

// report prints the result of a change that returns no document.
func (s *session) report(format string, args ...any) error {
	summary := fmt.Sprintf(format, args...)
	if s.options.json {
		return writeJSON(s.out, map[string]string{"summary": summary})
	}
	_, err := fmt.Fprintln(s.out, summary)
	return err
}

// readFile reads a text file, or standard input for "-".
func (s *session) readFile(name string) ([]byte, error) {
	if name == "-" {
		text, err := parse.Text(s.in)
		return text, usage(err)
	}
	text, err := parse.TextFile(name)
	return text, usage(err)
}

// withIdentities is for a command that begins by reading all users, groups, keys, policies, providers and roles.
func withIdentities(run func(s *session, all admin.Identities, args []string) error) func(context.Context, *session, []string) error {
	return func(ctx context.Context, s *session, args []string) error {
		all, err := s.Identities(ctx)
		if err != nil {
			return err
		}
		return run(s, all, args)
	}
}

// find returns the element of list that has a name, in any letter case. kind is the parent command.
func find[T any](list []T, kind, name string, nameOf func(T) string) (T, error) {
	for _, v := range list {
		if strings.EqualFold(nameOf(v), name) {
			return v, nil
		}
	}
	return *new(T), oerr.Errorf("admin", oerr.NoSuchEntity, "no such %s: %q; see objstore admin %s list", kind, name, kind)
}

// rightsFlags are the flags that give rights to a user or a group.
type rightsFlags struct {
	buckets []string
	level   string
	change  admin.AccessChange
}

func (f *rightsFlags) register(c *cobra.Command) {
	parse.RepeatedVar(c.Flags(), &f.buckets, "bucket", parse.Bucket, "give access to the objects of this `bucket`; may be repeated")
	parse.Var(c.Flags(), &f.level, "access", "", func(text string) (string, error) {
		level, err := readAccessLevel(text)
		if err == nil && f.level != "" && f.level != level { // the last one would apply to the earlier buckets too
			err = errors.New("one level applies to every --bucket; give the other level in a second command, with set")
		}
		return level, err
	}, "`level` of access to each --bucket: read or read-write (default read)")
	parse.RepeatedVar(c.Flags(), &f.change.Attach, "policy", parse.Name, "attach the policy with this `name`; may be repeated")
	parse.RepeatedVar(c.Flags(), &f.change.GrantKMSKeys, "kms-key", parse.Name, "allow requests to ask for the master key with this `name`; may be repeated")
}

func (f *rightsFlags) registerRemovals(c *cobra.Command) {
	parse.RepeatedVar(c.Flags(), &f.change.Revoke, "remove-bucket", parse.Bucket, "undo --bucket for this `bucket`; may be repeated")
	parse.RepeatedVar(c.Flags(), &f.change.Detach, "remove-policy", parse.Name, "detach the policy with this `name`; may be repeated")
	parse.RepeatedVar(c.Flags(), &f.change.RevokeKMSKeys, "remove-kms-key", parse.Name, "undo --kms-key for this `name`; may be repeated")
}

// resolve returns the change that the flags describe.
func (f *rightsFlags) resolve() (admin.AccessChange, error) {
	change := f.change
	if f.level != "" && len(f.buckets) == 0 {
		return change, usage(errors.New("--access needs --bucket; for all buckets, use --policy read-only or --policy read-write"))
	}
	for _, bucket := range f.buckets {
		change.Grant = append(change.Grant, admin.Grant{Bucket: bucket, Write: f.level == "read-write"})
	}
	return change, nil
}

// resolveEdit is resolve for a command that must change something.
func (f *rightsFlags) resolveEdit() (admin.AccessChange, error) {
	c, err := f.resolve()
	if err == nil && len(c.Attach)+len(c.Detach)+len(c.Grant)+len(c.Revoke)+len(c.Join)+len(c.Leave) == 0 && c.RDMANetworks == nil &&
		len(c.GrantKMSKeys)+len(c.RevokeKMSKeys) == 0 && c.Limits == (admin.LimitsChange{}) {
		err = usage(errors.New("nothing to change; --help lists the flags"))
	}
	return c, err
}

// noteMissingBuckets points out a mistyped bucket. A grant for a bucket that does not exist yet is valid.
func (s *session) noteMissingBuckets(ctx context.Context, change admin.AccessChange) {
	for _, g := range change.Grant {
		if _, err := s.Bucket(ctx, g.Bucket); oerr.Is(err, oerr.NoSuchBucket) {
			s.say("Note: bucket %s does not exist yet.", g.Bucket)
		}
	}
}

func readAccessLevel(text string) (string, error) {
	switch strings.NewReplacer("-", "", "_", "", "/", "").Replace(strings.ToLower(parse.Trim(text))) {
	case "read", "readonly", "ro":
		return "read", nil
	case "readwrite", "rw":
		return "read-write", nil
	}
	return "", &parse.ChoiceError{Text: text, Words: []string{"read", "read-write"}}
}
