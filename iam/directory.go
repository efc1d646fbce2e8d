package iam

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
)

// Directory returns all entities as of the call.
func (a *Authority) Directory(ctx context.Context) (Directory, error) {
	v, err := a.current(ctx)
	if err != nil {
		return Directory{}, err
	}
	d := Directory{Users: []User{}, Groups: []Group{}}
	for _, name := range slices.Sorted(maps.Keys(v.Users)) {
		d.Users = append(d.Users, userOf(v, v.Users[name]))
	}
	members := membersOf(v)
	for _, name := range slices.Sorted(maps.Keys(v.UserGroups)) {
		d.Groups = append(d.Groups, groupOf(v, v.UserGroups[name], members[name]))
	}
	for _, accessKey := range slices.Sorted(maps.Keys(v.Keys)) {
		d.Keys = append(d.Keys, keyOf(v, v.Keys[accessKey]))
	}
	for _, p := range v.Policies {
		d.Policies = append(d.Policies, Policy{Name: p.Name, Document: string(p.Document)})
	}
	for _, name := range builtInNames() {
		if v.Policies[name] == nil {
			d.Policies = append(d.Policies, Policy{Name: name, Document: builtIn(name), BuiltIn: true})
		}
	}
	slices.SortFunc(d.Policies, func(a, b Policy) int { return strings.Compare(foldName(a.Name), foldName(b.Name)) })
	for _, name := range slices.Sorted(maps.Keys(v.Providers)) {
		d.Providers = append(d.Providers, providerOf(v.Providers[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(v.Roles)) {
		d.Roles = append(d.Roles, roleOf(v, v.Roles[name]))
	}
	return d, nil
}

func userOf(v *cluster.View, u *cluster.User) User {
	user := User{Name: u.Name, ID: u.ID, Created: timeOf(u.Created), Disabled: u.Disabled, RDMANetworks: slices.Clone(u.RDMANetworks)}
	user.Policies, user.Grants = rightsOf(v, u.Rights)
	user.Owns, user.KMSKeys = ownershipOf(v, u), slices.Clone(u.KMSKeys)
	for _, name := range u.Groups {
		if g := v.UserGroups[name]; g != nil {
			name = g.Name
		}
		user.Groups = append(user.Groups, name)
	}
	return user
}

func groupOf(v *cluster.View, g *cluster.UserGroup, members []string) Group {
	group := Group{Name: g.Name, Members: members, KMSKeys: slices.Clone(g.KMSKeys)}
	group.Policies, group.Grants = rightsOf(v, g.Rights)
	return group
}

// membersOf returns the sorted members of every group, by the group's folded name.
func membersOf(v *cluster.View) map[string][]string {
	members := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(v.Users)) {
		for _, group := range v.Users[name].Groups {
			members[group] = append(members[group], v.Users[name].Name)
		}
	}
	return members
}

func rightsOf(v *cluster.View, r cluster.Rights) (policies []string, grants []Grant) {
	for _, name := range r.Policies {
		if p := v.Policies[name]; p != nil {
			name = p.Name
		}
		policies = append(policies, name)
	}
	for _, g := range r.Grants {
		grants = append(grants, Grant(g))
	}
	return policies, grants
}

func keyOf(v *cluster.View, c *cluster.Credential) Key {
	key := Key{AccessKey: c.AccessKey, User: c.User, Created: timeOf(c.Created), Expires: timeOf(c.Expires), Disabled: c.Disabled}
	if c.Root {
		key.User = RootName
	} else if u := v.Users[c.User]; u != nil {
		key.User = u.Name
	}
	return key
}

// timeOf converts Unix milliseconds. 0 is the zero time.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}
