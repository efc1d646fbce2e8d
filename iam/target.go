package iam

import (
	"context"
	"slices"

	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/oerr"
)

// actionAnyTarget marks the administrators who may use every target: they could grant it to
// themselves. Of a request's condition keys, it has only those that a rule keeps.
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
	name, kind, err := arn.Parse(ref)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if err := a.mayUseTarget(v, who, name); err != nil {
		return nil, err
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

// mayUseTarget decides for a caller or an author, from its origin.
func (a *Authority) mayUseTarget(v *cluster.View, who *Identity, name string) error {
	const op = "iam.use_target"
	if _, err := a.identifyUser(v, who.ID); err != nil {
		return err
	}
	if hasTargetGrant(v, who.ID, name) {
		return nil
	}
	keys := &RuleKeys{origin: who.origin, use: forTarget}
	err := a.decide(v, who, &Request{Action: actionAnyTarget, Context: keys})
	if !oerr.Is(err, oerr.PermissionDenied) {
		return err
	}
	return oerr.Errorf(op, oerr.PermissionDenied,
		"user %s has no grant for target %.80q, and %s%s: have an administrator run objstore admin target set NAME --user %s, or %s",
		who.Name, name, oerr.Message(err), keys.describe(), who.Name, keys.advice())
}

func hasTargetGrant(v *cluster.View, userID, name string) bool {
	t := v.Targets[cluster.FoldName(name)]
	return t != nil && slices.Contains(t.Users, userID)
}
