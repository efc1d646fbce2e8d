package admin

import (
	"slices"

	"objstore/iam/iamapi"
)

// The documents of the routes for users, groups, access keys and policies.
type (
	// Identities is every user, group, access key, policy, provider and role. It has no secrets.
	Identities = iamapi.Directory
	// User is a person or program with its own access keys.
	User = iamapi.User
	// UserGroup gives its rights to its members.
	UserGroup = iamapi.Group
	// Grant gives access to the objects of one bucket.
	Grant = iamapi.Grant
	// AccessChange edits a user or a group.
	AccessChange = iamapi.Change
	// Key is an access key. Only the call that creates it returns its secret.
	Key = iamapi.Key
	// KeyRequest describes a new access key.
	KeyRequest = iamapi.KeyRequest
	// Policy is a named identity policy.
	Policy = iamapi.Policy
)

// UserRequest describes a new user and its first access key.
type UserRequest struct {
	AccessChange
	Key KeyRequest `json:"key,omitzero"`
	// NoKey creates a user that only roles act as. NewUser.Key is then zero.
	NoKey bool `json:"no_key,omitempty"`
	// AcceptBuckets has patterns of the buckets whose policies may already give rights to the name.
	// Each is sent as the query parameter accept-bucket.
	AcceptBuckets []string `json:"-"`
}

// NewUser is a user that was just created, with its first access key.
type NewUser struct {
	User User `json:"user"`
	Key  Key  `json:"key"`
}

// done is the answer of a change that has nothing to report.
type done struct{}

type (
	// Ownership is what the buckets that a user has created take, and its limits.
	Ownership = iamapi.Ownership
	// LimitsChange sets the limits of an Ownership.
	LimitsChange = iamapi.LimitsChange
)

// PolicyUse is a policy, and the users and groups that it is attached to.
type PolicyUse struct {
	Policy
	Users  []string `json:"users,omitempty"`
	Groups []string `json:"groups,omitempty"`
}

// PolicyUses returns each policy with its holders.
func PolicyUses(all Identities) []PolicyUse {
	list := make([]PolicyUse, len(all.Policies))
	for i, p := range all.Policies {
		list[i].Policy = p
		for _, u := range all.Users {
			if slices.Contains(u.Policies, p.Name) {
				list[i].Users = append(list[i].Users, u.Name)
			}
		}
		for _, g := range all.Groups {
			if slices.Contains(g.Policies, p.Name) {
				list[i].Groups = append(list[i].Groups, g.Name)
			}
		}
	}
	return list
}

// UserDetail is a user, its access keys and the roles that act as it.
type UserDetail struct {
	User
	Keys  []Key    `json:"keys,omitempty"`
	Roles []string `json:"roles,omitempty"`
}
