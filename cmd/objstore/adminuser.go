package main

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
)

const (
	noSuchUser  = "no such user"
	noSuchRight = "no such user, group or policy"
	rulesStop   = "\nThe replication and notification rules that it has set stop. The command lists them, and says how to take them over."
)

func newAdminUser(e env) *cobra.Command {
	return newAccessParent(e, "user", "manage users", `
A user has its own access keys. It may do only what its buckets, policies and groups, or a bucket policy, allow.`,
		userAddCommand(), userSetCommand(), userSwitchCommand(true), userSwitchCommand(false),
		accessCommand{use: "list", short: "list the users", long: "List the users with their groups, policies and buckets.", example: "user list", run: withIdentities(runUserList)},
		accessCommand{use: "show NAME", short: "show a user and its access keys",
			long:    "Show a user's rights, its access keys without secrets, and the replication and notification rules that it has set.",
			example: "user show alice", absent: noSuchUser, run: runUserShow},
		accessCommand{use: "remove NAME", short: "remove a user, its access keys and its roles",
			long:    "Remove a user, its access keys, its roles and its sessions. Its buckets and objects stay." + rulesStop,
			example: "user remove alice", absent: noSuchUser, run: runUserRemove})
}

func runUserRemove(ctx context.Context, s *session, args []string) error {
	rules, err := s.RemoveUser(ctx, args[0])
	if err != nil {
		return err
	}
	summary := fmt.Sprintf("Removed user %s, its access keys and its roles.", args[0])
	if s.options.json {
		return writeJSON(s.out, map[string]any{"summary": summary, "rules": rules})
	}
	if err := s.report("%s", summary); err != nil {
		return err
	}
	return table.UserRules(s.out, &rules, true)
}

func registerUserFlags(c *cobra.Command, f *rightsFlags) {
	f.register(c)
	registerLimitFlags(c, &f.change.Limits)
	parse.RepeatedVar(c.Flags(), &f.change.Join, "group", parse.Name, "join the group with this `name`; may be repeated")
	parse.Var(c.Flags(), &f.change.RDMANetworks, "rdma-networks", "", readRDMANetworks,
		"the only `networks` that the user's RDMA tokens may name, such as 10.1.0.0/16,10.2.0.7; \"any\" leaves only the node's own rules")
	parse.RefuseSecond(c.Flags(), "rdma-networks")
}

// readRDMANetworks reads a list of networks and addresses. "any" is the empty list.
func readRDMANetworks(text string) (*[]netip.Prefix, error) {
	list, err := parse.Networks(text)
	return &list, err
}

func userAddCommand() accessCommand {
	var rights rightsFlags
	var key keyFlags
	var req admin.UserRequest
	return accessCommand{use: "add NAME", short: "create a user and print its access key", long: `
Create a user with a first access key, and print the key as shell commands. The secret is shown only this once.
Without --bucket, --policy or --group, the user has no rights yet. A name to which a bucket policy gives rights is
refused, because those may have been meant for a removed user.`,
		example: "user add alice --bucket photos --access read-write", absent: "no such group or policy",
		flags: func(c *cobra.Command) {
			registerUserFlags(c, &rights)
			key.register(c)
			parse.BoolVar(c.Flags(), &req.NoKey, "no-key", false, "create no access key, for a user that only roles act as")
			parse.RepeatedVar(c.Flags(), &req.AcceptBuckets, "accept-bucket", parse.Name,
				"give the user the rights that this `bucket`'s policy already gives to the name; may be repeated, and takes * and ?")
		},
		run: func(ctx context.Context, s *session, args []string) (err error) {
			if req.AccessChange, err = rights.resolve(); err != nil {
				return err
			}
			if req.Key, err = key.resolve(s); err != nil {
				return err
			}
			created, err := s.CreateUser(ctx, args[0], req)
			if err != nil {
				return err
			}
			defer s.noteMissingBuckets(ctx, req.AccessChange)
			defer s.noteTinyQuota(req.Limits.BucketQuota)
			if u := created.User; len(u.Policies)+len(u.Grants)+len(u.Groups) == 0 {
				defer s.say("Note: %s has no rights yet. Give some with objstore admin user set and --bucket, --policy or --group.", u.Name)
			}
			if req.NoKey {
				return s.show(table.UserDetail, &admin.UserDetail{User: created.User})
			}
			return s.deliverKey(ctx, created.Key, req.Key)
		}}
}

func userSetCommand() accessCommand {
	var rights rightsFlags
	return accessCommand{use: "set NAME", short: "change a user's buckets, policies, groups, limits or RDMA networks",
		long:    "Change a user, all at once or not at all. What no flag names stays as it is.",
		example: "user set alice --bucket logs --access read --remove-bucket photos", absent: noSuchRight,
		flags: func(c *cobra.Command) {
			registerUserFlags(c, &rights)
			rights.registerRemovals(c)
			parse.RepeatedVar(c.Flags(), &rights.change.Leave, "remove-group", parse.Name, "leave the group with this `name`; may be repeated")
		},
		run: func(ctx context.Context, s *session, args []string) error {
			change, err := rights.resolveEdit()
			if err != nil {
				return err
			}
			return s.updateUser(ctx, args[0], change)
		}}
}

func userSwitchCommand(disabled bool) accessCommand {
	verb := "enable"
	short := "let a disabled user work again"
	long := "Enable a user. Keys that were disabled one by one stay disabled."
	if disabled {
		verb, short = "disable", "stop all of a user's access keys and roles"
		long = "Disable a user. Its access keys and roles stop working until it is enabled, and its sessions end." + rulesStop
	}
	return accessCommand{use: verb + " NAME", short: short, long: long, example: "user " + verb + " alice", absent: noSuchUser,
		run: func(ctx context.Context, s *session, args []string) error {
			return s.updateUser(ctx, args[0], admin.AccessChange{Disabled: &disabled})
		}}
}

func (s *session) updateUser(ctx context.Context, name string, change admin.AccessChange) error {
	user, err := s.UpdateUser(ctx, name, change)
	if err != nil {
		return err
	}
	defer s.noteMissingBuckets(ctx, change)
	defer s.noteRemainingRights(ctx, user, change)
	defer s.noteTinyQuota(change.Limits.BucketQuota)
	if change.Limits.BucketQuota != nil && user.Owns.Buckets > 0 {
		defer s.say("Note: existing buckets keep their quota, or none. Change it with objstore admin bucket quota.")
	}
	return s.show(table.UserDetail, &admin.UserDetail{User: user})
}

func runUserList(s *session, all admin.Identities, _ []string) error {
	return s.show(table.UserList, append([]admin.User{}, all.Users...))
}

func runUserShow(ctx context.Context, s *session, args []string) error {
	all, err := s.Identities(ctx)
	if err != nil {
		return err
	}
	user, err := findUser(all, args[0])
	if err != nil {
		return err
	}
	rules, _ := s.UserRules(ctx, user.Name) // a failure shows as unknown
	user.Rules = &rules
	detail := &admin.UserDetail{User: user, Keys: keysOf(all, user.Name)}
	for _, role := range all.Roles {
		if role.User == user.Name {
			detail.Roles = append(detail.Roles, role.Name)
		}
	}
	return s.show(table.UserDetail, detail)
}

func findUser(all admin.Identities, name string) (admin.User, error) {
	return find(all.Users, "user", name, func(u admin.User) string { return u.Name })
}
