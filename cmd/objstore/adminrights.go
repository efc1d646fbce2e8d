package main

import (
	"context"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/oerr"
)

// rightsSource is a user or one of its groups.
type rightsSource struct {
	group    string // "" for the user
	grants   []admin.Grant
	policies []string
	kmsKeys  []string
}

// noteRemainingRights points out a right that a change took from a user, who still has it through
// a group or a built-in policy. The user's table does not show that. Custom policies and bucket
// policies are not evaluated, because their answer depends on the request.
func (s *session) noteRemainingRights(ctx context.Context, user admin.User, change admin.AccessChange) {
	readOnly := slices.DeleteFunc(slices.Clone(change.Grant), func(g admin.Grant) bool { return g.Write })
	if len(change.Revoke)+len(change.Detach)+len(change.RevokeKMSKeys)+len(readOnly) == 0 {
		return
	}
	sources, err := s.rightsSources(ctx, user)
	if err != nil {
		s.say("Note: the groups of %s may give it more rights, and could not be checked: %s", user.Name, oerr.Message(err))
	}
	note := func(right string, through func(rightsSource) []string) {
		var ways []string
		for _, source := range sources {
			ways = append(ways, through(source)...)
		}
		if len(ways) > 0 {
			s.say("Note: %s %s, through %s.", user.Name, right, strings.Join(ways, ", "))
		}
	}
	for _, bucket := range change.Revoke {
		note("can still use bucket "+bucket, func(r rightsSource) []string { return r.waysTo(bucket, false) })
	}
	for _, g := range readOnly {
		note("can still write to bucket "+g.Bucket, func(r rightsSource) []string { return r.waysTo(g.Bucket, true) })
	}
	for _, name := range change.Detach {
		isNamed := func(policy string) bool { return strings.EqualFold(policy, name) }
		note("still has policy "+name, func(r rightsSource) []string { return r.wayIf(slices.ContainsFunc(r.policies, isNamed)) })
	}
	for _, name := range change.RevokeKMSKeys {
		note("can still name master key "+name, func(r rightsSource) []string { return r.wayIf(slices.Contains(r.kmsKeys, name)) })
	}
}

// rightsSources returns the user and its groups. After an error, it returns only the user.
func (s *session) rightsSources(ctx context.Context, user admin.User) ([]rightsSource, error) {
	sources := []rightsSource{{policies: user.Policies}}
	if len(user.Groups) == 0 {
		return sources, nil
	}
	all, err := s.Identities(ctx)
	if err != nil {
		return sources, err
	}
	for _, g := range all.Groups {
		if slices.Contains(g.Members, user.Name) {
			sources = append(sources, rightsSource{group: g.Name, grants: g.Grants, policies: g.Policies, kmsKeys: g.KMSKeys})
		}
	}
	return sources, nil
}

func (r rightsSource) wayIf(gives bool) []string {
	if !gives || r.group == "" {
		return nil
	}
	return []string{"group " + r.group}
}

// waysTo names what lets the user read a bucket's objects, or write them.
func (r rightsSource) waysTo(bucket string, write bool) []string {
	ways := r.wayIf(slices.ContainsFunc(r.grants, func(g admin.Grant) bool { return g.Bucket == bucket && (g.Write || !write) }))
	for _, name := range r.policies {
		writesAll := name == "read-write" || name == "s3-admin" || name == "admin"
		if !writesAll && (write || name != "read-only") {
			continue
		}
		if r.group != "" {
			name += " of group " + r.group
		}
		ways = append(ways, "policy "+name)
	}
	return ways
}
