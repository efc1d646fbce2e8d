package iam

import (
	"context"
	"slices"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// MayUseKey decides whether a caller may name a master key in a request or as a bucket's default.
// Root may name every key, and a user those granted to it or to one of its groups.
func (a *Authority) MayUseKey(ctx context.Context, who *Identity, name string) error {
	const op = "iam.use_key"
	if who == nil {
		return oerr.Errorf(op, oerr.PermissionDenied, "an anonymous request cannot name a master key")
	}
	return a.checkView(ctx, func(v *cluster.View) error {
		switch user, valid := a.resolve(v, who.key); {
		case !valid:
			return oerr.E(op, oerr.PermissionDenied, ErrUnknownKey)
		case user != nil && !hasKeyGrant(v, user, name):
			return oerr.Errorf(op, oerr.PermissionDenied, "user %s has no grant for master key %.80q", user.Name, name)
		case v.MasterKeys[name] == nil:
			return oerr.Errorf(op, oerr.KMSRefused, "there is no master key %.80q: see objstore admin kms status", name)
		}
		return nil
	})
}

func hasKeyGrant(v *cluster.View, user *cluster.User, name string) bool {
	return slices.Contains(user.KMSKeys, name) || slices.ContainsFunc(user.Groups, func(group string) bool {
		g := v.UserGroups[group]
		return g != nil && slices.Contains(g.KMSKeys, name)
	})
}

// LostKeyRemoval names who could remove master keys in release 0.3, through admin:DeleteKey, and no
// longer can. Both lists are sorted. A policy may have no such user, and still limit sessions.
type LostKeyRemoval struct{ Policies, Users []string }

func lostKeyRemoval(v *cluster.View, checked map[PolicyName]*checkedPolicy) (lost LostKeyRemoval) {
	removals := map[string]policy.KeyRemoval{} // by folded name
	for name, c := range checked {
		if name.Kind != policy.Identity {
			continue
		}
		removals[cluster.FoldName(name.Name)] = c.removal
		if c.removal.Narrowed() {
			lost.Policies = append(lost.Policies, name.Name)
		}
	}
	if len(lost.Policies) == 0 {
		return lost
	}
	for _, name := range builtInNames() {
		if p, err := policy.Parse([]byte(builtIn(name)), policy.Identity, ""); err == nil && v.Policies[name] == nil {
			removals[name] = p.KeyRemoval()
		}
	}
	for _, user := range v.Users {
		if losesKeyRemoval(v, user, removals) {
			lost.Users = append(lost.Users, user.Name)
		}
	}
	slices.Sort(lost.Policies)
	slices.Sort(lost.Users)
	return lost
}

func losesKeyRemoval(v *cluster.View, user *cluster.User, removals map[string]policy.KeyRemoval) bool {
	var before, now policy.Right
	var narrowed bool
	add := func(r cluster.Rights) {
		for _, name := range r.Policies {
			p := removals[name]
			before = policy.Right{Allowed: before.Allowed || p.Before.Allowed, Denied: before.Denied || p.Before.Denied}
			now = policy.Right{Allowed: now.Allowed || p.Now.Allowed, Denied: now.Denied || p.Now.Denied}
			narrowed = narrowed || p.Narrowed()
		}
	}
	add(user.Rights)
	for _, name := range user.Groups {
		if g := v.UserGroups[name]; g != nil {
			add(g.Rights)
		}
	}
	return narrowed && before.Allowed && !before.Denied && (!now.Allowed || now.Denied)
}
