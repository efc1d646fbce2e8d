package main

import (
	"context"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
)

func newAdminGroup(e env) *cobra.Command {
	const noSuchGroup = "no such group"
	var added, edited rightsFlags
	return newAccessParent(e, "group", "manage groups of users", `
A group gives its buckets and policies to its members. Add a member with: objstore admin user set USER --group GROUP`,
		accessCommand{use: "add NAME", short: "create a group",
			long:    "Create a group. Add a member with: objstore admin user set USER --group GROUP",
			example: "group add analysts --bucket logs --access read", absent: "no such policy", flags: added.register,
			run: func(ctx context.Context, s *session, args []string) error {
				return s.changeGroup(ctx, args[0], added.resolve, s.CreateGroup)
			}},
		accessCommand{use: "set NAME", short: "change a group's buckets or policies",
			long:    "Change a group, all at once or not at all. What no flag names stays as it is.",
			example: "group set analysts --bucket reports --access read-write", absent: "no such group or policy",
			flags: func(c *cobra.Command) {
				edited.register(c)
				edited.registerRemovals(c)
			},
			run: func(ctx context.Context, s *session, args []string) error {
				return s.changeGroup(ctx, args[0], edited.resolveEdit, s.UpdateGroup)
			}},
		accessCommand{use: "list", short: "list the groups", long: "List the groups with their members, policies and buckets.", example: "group list", run: withIdentities(runGroupList)},
		accessCommand{use: "show NAME", short: "show a group", long: "Show a group's members, policies and buckets.",
			example: "group show analysts", absent: noSuchGroup, run: withIdentities(runGroupShow)},
		accessCommand{use: "remove NAME", short: "remove a group that has no members",
			long:    "Remove a group. First remove each member with: objstore admin user set USER --remove-group GROUP",
			example: "group remove analysts", absent: noSuchGroup,
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.DeleteGroup(ctx, args[0]); err != nil {
					return err
				}
				return s.report("Removed group %s.", args[0])
			}})
}

// groupCall is Client.CreateGroup or Client.UpdateGroup.
type groupCall func(context.Context, string, admin.AccessChange) (admin.UserGroup, error)

func (s *session) changeGroup(ctx context.Context, name string, resolve func() (admin.AccessChange, error), call groupCall) error {
	change, err := resolve()
	if err != nil {
		return err
	}
	group, err := call(ctx, name, change)
	if err != nil {
		return err
	}
	defer s.noteMissingBuckets(ctx, change)
	return s.show(table.UserGroup, &group)
}

func runGroupList(s *session, all admin.Identities, _ []string) error {
	return s.show(table.UserGroupList, append([]admin.UserGroup{}, all.Groups...))
}

func runGroupShow(s *session, all admin.Identities, args []string) error {
	group, err := find(all.Groups, "group", args[0], func(g admin.UserGroup) string { return g.Name })
	if err != nil {
		return err
	}
	return s.show(table.UserGroup, &group)
}
