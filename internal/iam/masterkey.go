package iam

import (
	"context"
	"slices"

	"objstore/cluster"
	"objstore/internal/format"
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
		if err := v.Require(format.Encryption, "encryption"); err != nil {
			return err
		}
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
