package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/base/parse"
)

func newAdminPolicy(e env) *cobra.Command {
	const noSuchPolicy = "no such policy"
	return newAccessParent(e, "policy", "manage the policies of users and groups", `
A policy is a JSON document in the AWS IAM policy language. For bucket policies, use an S3 client.`,
		accessCommand{use: "put NAME FILE", short: "create or replace a policy", long: `
Store the policy in FILE, or in standard input if FILE is -. An element that objstore cannot enforce is refused.
So is a Deny that cannot match; such an Allow gets a warning. FILE may be the output of mc admin policy info.
A replaced policy applies at once to everyone who has it.`,
			example: "policy put uploaders uploaders.json", run: runPolicyPut},
		accessCommand{use: "list", short: "list the policies", long: "List the built-in and custom policies, and who has them.", example: "policy list", run: withIdentities(runPolicyList)},
		accessCommand{use: "show NAME", short: "print a policy's document", long: "Print a policy's document. With --json, also print who has it.",
			example: "policy show read-only", absent: noSuchPolicy, run: withIdentities(runPolicyShow)},
		policyLinkCommand("attach", "attach a policy to a user or a group", func(names ...string) admin.AccessChange { return admin.AccessChange{Attach: names} }),
		policyLinkCommand("detach", "detach a policy from a user or a group", func(names ...string) admin.AccessChange { return admin.AccessChange{Detach: names} }),
		accessCommand{use: "remove NAME", short: "remove a policy that nobody has", long: "Remove a custom policy. First detach it from every user and group.",
			example: "policy remove uploaders", absent: noSuchPolicy,
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.DeletePolicy(ctx, args[0]); err != nil {
					return err
				}
				return s.report("Removed policy %s.", args[0])
			}})
}

func runPolicyPut(ctx context.Context, s *session, args []string) error {
	document, err := s.readFile(args[1])
	if err != nil {
		return err
	}
	if len(document) > policy.MaxSize {
		return usage(fmt.Errorf("the policy has %d bytes, but the limit is %d; split it into several policies", len(document), policy.MaxSize))
	}
	if err := s.PutPolicy(ctx, args[0], document); err != nil {
		return err
	}
	s.warnOfPolicy(policy.Unwrap(document), sync.OnceValues(func() (admin.Identities, error) { return s.Identities(ctx) }))
	return s.report("Stored policy %s.", args[0])
}

// warnOfPolicy prints a policy's findings to standard error. It asks for the identities only if the
// policy names a user, and does without them if the caller may not list them.
func (s *session) warnOfPolicy(document []byte, identities func() (admin.Identities, error)) {
	exists := func(who policy.Principal) bool {
		all, err := identities()
		is := func(u admin.User) bool {
			return u.ID == who.ID || cluster.FoldName(u.Name) == cluster.FoldName(who.Name)
		}
		return err != nil || is(admin.User{Name: cluster.RootName, ID: cluster.RootID}) || slices.ContainsFunc(all.Users, is)
	}
	for _, line := range policy.Warnings(document, policy.Identity, "", exists) {
		fmt.Fprintln(s.err, "Warning:", line)
	}
}

func runPolicyList(s *session, all admin.Identities, _ []string) error {
	return s.show(table.PolicyList, admin.PolicyUses(all))
}

func runPolicyShow(s *session, all admin.Identities, args []string) error {
	p, err := find(admin.PolicyUses(all), "policy", args[0], func(p admin.PolicyUse) string { return p.Name })
	if err != nil {
		return err
	}
	defer s.warnOfPolicy([]byte(p.Document), func() (admin.Identities, error) { return all, nil })
	if s.options.json {
		return writeJSON(s.out, p)
	}
	// An escaped carriage return between two tokens would not be JSON.
	_, err = fmt.Fprintln(s.out, strings.ReplaceAll(strings.TrimSpace(p.Document), "\r", ""))
	return err
}

func policyLinkCommand(verb, short string, changeOf func(...string) admin.AccessChange) accessCommand {
	var user, group string
	return accessCommand{use: verb + " NAME", short: short, long: strings.ToUpper(short[:1]) + short[1:] + ". Give either --user or --group.",
		example: "policy " + verb + " read-only --user alice", absent: noSuchRight,
		flags: func(c *cobra.Command) {
			parse.Var(c.Flags(), &user, "user", "", parse.Name, "`name` of the user")
			parse.Var(c.Flags(), &group, "group", "", parse.Name, "`name` of the group")
			parse.RefuseSecond(c.Flags(), "user", "group")
			parse.AllowEmpty(c.Flags(), "user", "group") // one of them is required
		},
		run: func(ctx context.Context, s *session, args []string) error {
			switch {
			case (user == "") == (group == ""):
				return usage(errors.New("give either --user or --group"))
			case user != "":
				return s.updateUser(ctx, user, changeOf(args[0]))
			}
			return s.changeGroup(ctx, group, func() (admin.AccessChange, error) { return changeOf(args[0]), nil }, s.UpdateGroup)
		}}
}
