package admin

import "slices"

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
