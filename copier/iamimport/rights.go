package iamimport

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"objstore/admin"
	"objstore/cluster"
)

// rights are those of a user or a group.
type rights struct {
	policies, groups, kmsKeys []string
	grants                    []admin.Grant
}

func userRights(u admin.User) rights { return rights{u.Policies, u.Groups, u.KMSKeys, u.Grants} }

func groupRights(g admin.UserGroup) rights { return rights{g.Policies, nil, g.KMSKeys, g.Grants} }

func grantSubject(g admin.Grant) string {
	if g.Write {
		return subject("write grant for", g.Bucket)
	}
	return subject("read grant for", g.Bucket)
}

func (r rights) subjects() (all []string) {
	add := func(kind string, names []string) {
		for _, name := range names {
			all = append(all, subject(kind, name))
		}
	}
	add("policy", r.policies)
	add("group", r.groups)
	add("master key", r.kmsKeys)
	for _, g := range r.grants {
		all = append(all, grantSubject(g))
	}
	return all
}

func (r rights) facts(holder string) (all []string) {
	for _, right := range r.subjects() {
		all = append(all, fact(holder, right))
	}
	return all
}

// limits are a user's restrictions. Zero is the default.
type limits struct {
	buckets, policyBytes, quotaBytes int64
	networks                         []netip.Prefix
}

func limitsOf(u admin.User) *limits {
	l := &limits{u.Owns.MaxBuckets, u.Owns.MaxPolicyBytes, u.Owns.BucketQuota, u.RDMANetworks}
	if l.buckets == cluster.DefaultOwnerBuckets {
		l.buckets = 0
	}
	if l.policyBytes == cluster.DefaultOwnerAccessBytes {
		l.policyBytes = 0
	}
	return l
}

func (l *limits) ownerFact(holder string) string {
	return fact(holder, "limits", fmt.Sprint(l.buckets, l.policyBytes, l.quotaBytes))
}

func (l *limits) networkFact(holder string) string {
	return fact(holder, "networks", fmt.Sprint(l.networks))
}

func (l *limits) facts(holder string) []string {
	return []string{l.ownerFact(holder), l.networkFact(holder)}
}

// difference returns the change from a holder's rights to the planned ones. It leaves those that
// were given here.
func (a *applier) difference(holder string, have, want rights) admin.AccessChange {
	outdated := func(kind string, have, want []string) []string {
		return filter(without(have, want), func(name string) bool { return a.source.gave(holder, subject(kind, name)) })
	}
	c := admin.AccessChange{
		Attach:        without(append([]string{a.have.marker}, want.policies...), have.policies),
		Detach:        outdated("policy", have.policies, want.policies),
		Join:          without(want.groups, have.groups),
		Leave:         outdated("group", have.groups, want.groups),
		GrantKMSKeys:  without(want.kmsKeys, have.kmsKeys),
		RevokeKMSKeys: outdated("master key", have.kmsKeys, want.kmsKeys),
		Grant:         slices.Clone(want.grants),
	}
	for _, g := range have.grants {
		sameBucket := func(w admin.Grant) bool { return w.Bucket == g.Bucket }
		if slices.Contains(want.grants, g) || !a.source.gave(holder, grantSubject(g)) {
			c.Grant = slices.DeleteFunc(c.Grant, sameBucket)
		} else if !slices.ContainsFunc(want.grants, sameBucket) {
			c.Revoke = append(c.Revoke, g.Bucket)
		}
	}
	return c
}

func (a *applier) groupChange(name string) admin.AccessChange {
	return a.difference(subject("group", name), groupRights(a.have.groups[fold(name)]), a.groups[name])
}

func (a *applier) userChange(name string) admin.AccessChange {
	about, want := subject("user", name), a.users[name]
	old, exists := a.have.users[fold(name)]
	c := a.difference(about, userRights(old), want.rights)
	from := limitsOf(old)
	to := cmp.Or(want.limits, from)
	outdated := func(have, want string) bool { return have != want && (!exists || a.have.lists(have)) }
	if outdated(from.ownerFact(about), to.ownerFact(about)) {
		c.Limits = admin.LimitsChange{MaxBuckets: &to.buckets, MaxPolicyBytes: &to.policyBytes, BucketQuota: &to.quotaBytes}
	}
	if outdated(from.networkFact(about), to.networkFact(about)) {
		c.RDMANetworks = new(append([]netip.Prefix{}, to.networks...)) // nil would mean no change
	}
	return c
}

func isEmpty(c admin.AccessChange) bool {
	names := slices.Concat(c.Attach, c.Detach, c.Join, c.Leave, c.Revoke, c.GrantKMSKeys, c.RevokeKMSKeys)
	return len(names)+len(c.Grant) == 0 && c.Disabled == nil && c.RDMANetworks == nil && c.Limits == admin.LimitsChange{}
}
