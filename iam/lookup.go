package iam

import "context"

// KeyOwner returns the name of an access key's user as of the call, or "" if there is no such key.
func (a *Authority) KeyOwner(ctx context.Context, accessKey string) (string, error) {
	v, err := a.current(ctx)
	if err != nil || v.Keys[accessKey] == nil {
		return "", err
	}
	return keyOf(v, v.Keys[accessKey]).User, nil
}

// DirectoryBytes estimates the memory of Directory's result. Names and documents cost nothing,
// because it shares them with this node's copy of group 0.
func (a *Authority) DirectoryBytes() int {
	const rowBytes, itemBytes = 320, 40
	v := a.cfg.Source.View()
	items := 0
	for _, u := range v.Users {
		items += len(u.Policies) + len(u.Grants) + len(u.Groups) + len(u.RDMANetworks)
	}
	for _, g := range v.UserGroups {
		items += len(g.Policies) + len(g.Grants)
	}
	for _, r := range v.Roles {
		items += len(r.Subjects) + len(r.Claims)
	}
	return rowBytes*(len(v.Users)+len(v.UserGroups)+len(v.Keys)+len(v.Policies)+len(v.Providers)+len(v.Roles)) + itemBytes*items
}
