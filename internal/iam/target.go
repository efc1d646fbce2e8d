package iam

import (
	"context"
	"slices"

	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/format"
	"objstore/internal/iam/policy"
	"objstore/internal/oerr"
)

// actionAnyTarget marks the administrators who may use every target: they could grant it to
// themselves. Deliveries have no request, so it is evaluated without a request's condition keys.
const actionAnyTarget = "admin:UpdateTarget"

// ResolveTarget returns the target with an ARN or name, if the caller may use it in a rule. The error
// is PermissionDenied if not. Only administrators learn that it does not exist, as InvalidArgument.
func (a *Authority) ResolveTarget(ctx context.Context, who *Identity, ref string) (*cluster.Target, error) {
	const op = "iam.use_target"
	if who == nil {
		return nil, oerr.Errorf(op, oerr.PermissionDenied, "an anonymous request cannot name a target")
	}
	v, err := a.current(ctx) // a rule records the target's incarnation
	if err != nil {
		return nil, err
	}
	if err := v.Require(format.Targets, "a target"); err != nil {
		return nil, err
	}
	name, kind, err := arn.Parse(ref)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if err := a.mayUseTarget(v, who.ID, name); err != nil {
		return nil, err
	}
	if !hasTargetGrant(v, who.ID, name) { // an administrator's session may have fewer rights
		if err := a.decide(v, who, &Request{Action: actionAnyTarget}); err != nil {
			return nil, err
		}
	}
	t, err := v.Target(name)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if kind != "" && kind != t.Kind {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "target %s is of kind %s: its ARN is %s", t.Name, t.Kind, t.ARN())
	}
	return t, nil
}

// MayUseTarget decides whether the rules of the user with a canonical ID may still send to a target.
// The error is NoSuchEntity, PermissionDenied, or another kind if the decision is unknown.
func (a *Authority) MayUseTarget(ctx context.Context, userID, name string) error {
	if err := a.refresh(ctx, false); err != nil {
		return err
	}
	return a.checkView(ctx, func(v *cluster.View) error {
		if _, err := v.Target(name); err != nil {
			return err
		}
		return a.mayUseTarget(v, userID, name)
	})
}

func (a *Authority) mayUseTarget(v *cluster.View, userID, name string) error {
	const op = "iam.use_target"
	user := v.UsersByID[userID]
	switch {
	case userID == RootID:
		return nil
	case user == nil:
		return oerr.Errorf(op, oerr.PermissionDenied, "the user who set the rule has been deleted: set the rule again as another user")
	case user.Disabled:
		return oerr.Errorf(op, oerr.PermissionDenied, "user %s, who set the rule, is disabled: enable it, or set the rule again as another user", user.Name)
	case hasTargetGrant(v, userID, name):
		return nil
	}
	e := a.evaluations.get(a, v, &Identity{Principal: policy.Principal{Name: user.Name, ID: user.ID}}, &Request{Action: actionAnyTarget})
	defer a.evaluations.put(e)
	e.applyUser(user)
	e.requireAllow("policy")
	if oerr.Is(e.err, oerr.PermissionDenied) {
		return oerr.Errorf(op, oerr.PermissionDenied,
			"user %s has no grant for target %.80q: an administrator gives one with objstore admin target set NAME --user %[1]s", user.Name, name)
	}
	return e.err
}

func hasTargetGrant(v *cluster.View, userID, name string) bool {
	t := v.Targets[cluster.FoldName(name)]
	return t != nil && slices.Contains(t.Users, userID)
}
