package access

import (
	"slices"

	"objstore/admin"
)

// right is a policy or a bucket grant.
type right struct {
	Policy, Bucket string // one is set
	Allows         string
	Group          string // that it comes from; "" if it is held directly
}

// rightsCard is the data of the template "access-rights".
type rightsCard struct {
	frame
	Holder     string
	Action     string // the address that its forms post to
	Editable   bool
	ShowSource bool
	Warning    string // added to the confirmation of a removal
	Rights     []right
	Attachable []admin.Policy
}

// rightsOf lists policies and grants that come from a group, or from no group.
func rightsOf(all admin.Identities, policies []string, grants []admin.Grant, group string) []right {
	var rights []right
	for _, name := range policies {
		allows := "Unknown: this node does not know the policy"
		if p, err := findPolicy(all, name); err == nil {
			allows = summary(p)
		}
		rights = append(rights, right{Policy: name, Allows: allows, Group: group})
	}
	for _, g := range grants {
		allows := "List and read objects"
		if g.Write {
			allows = "List, read, write and delete objects"
		}
		rights = append(rights, right{Bucket: g.Bucket, Allows: allows, Group: group})
	}
	return rights
}

// userRights lists a user's own rights, and then those of its groups.
func userRights(all admin.Identities, u admin.User) []right {
	rights := rightsOf(all, u.Policies, u.Grants, "")
	for _, g := range all.Groups {
		if slices.Contains(u.Groups, g.Name) {
			rights = append(rights, rightsOf(all, g.Policies, g.Grants, g.Name)...)
		}
	}
	return rights
}

func attachable(all admin.Identities, attached []string) []admin.Policy {
	return slices.DeleteFunc(slices.Clone(all.Policies), func(p admin.Policy) bool { return slices.Contains(attached, p.Name) })
}

// summary says what a policy allows, if it is built in.
func summary(p admin.Policy) string {
	if !p.BuiltIn {
		return "Custom policy"
	}
	switch p.Name {
	case "admin":
		return "Everything except changing root's keys"
	case "monitor":
		return "View the cluster's state, and change nothing"
	case "own-buckets":
		return "Create buckets, and fully control those"
	case "read-only":
		return "List and read objects in all buckets"
	case "read-write":
		return "List, read, write and delete objects in all buckets"
	case "s3-admin":
		return "Every S3 action in all buckets"
	}
	return "Built-in policy"
}

func grantLevel(g admin.Grant) string {
	if g.Write {
		return "read-write"
	}
	return "read"
}

func grantTexts(grants []admin.Grant) []string {
	texts := make([]string, len(grants))
	for i, g := range grants {
		texts[i] = g.Bucket + " (" + grantLevel(g) + ")"
	}
	return texts
}

// choices is the data of the template "access-choices": the rights that a new user or group can start with.
type choices struct {
	frame
	Policies []policyRow
	Groups   []admin.UserGroup
}

func newChoices(f frame, policies []admin.Policy, groups []admin.UserGroup) choices {
	c := choices{frame: f, Groups: groups}
	for _, p := range policies {
		c.Policies = append(c.Policies, policyRow{Policy: p, Summary: summary(p)})
	}
	return c
}
