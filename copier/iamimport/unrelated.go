package iamimport

import (
	"cmp"
	"slices"

	"objstore/iam/policy"
)

// holdUsers disables the users whose rights would newly cover one of the Unrelated. No Deny can be
// missing, because MinIO's bucket policies apply only to anonymous callers.
func (a *archiveImport) holdUsers() {
	parsed := map[string]*policy.Reach{}
	held := map[string]bool{}
	for _, bucket := range a.opts.Unrelated {
		if slices.ContainsFunc(a.opts.AcceptBuckets, matching(bucket)) {
			continue
		}
		names := filter(sortedKeys(a.users), func(name string) bool {
			return a.enables(name) && !a.settled(name) && a.plannedCaller(name, parsed).clauses(policy.Allow, site{name: bucket}) != nil
		})
		if len(names) > 0 {
			a.skip(subject("bucket", bucket), "it was not migrated from this source; "+
				"to let %s use it, pass --accept-bucket %s", someOf(names), bucket)
		}
		for _, name := range names {
			held[name] = true
		}
	}
	a.hold(held)
}

// plannedCaller takes the policies that have been parsed so far, and adds to them.
func (a *archiveImport) plannedCaller(name string, parsed map[string]*policy.Reach) caller {
	c := caller{principal: policy.Principal{Name: name, ID: cmp.Or(a.have.users[fold(name)].ID, newUserID)}}
	policies := slices.Clone(a.users[name].policies)
	for _, group := range a.users[name].groups {
		policies = append(policies, a.groups[group].policies...)
	}
	for _, p := range policies {
		if parsed[p] == nil {
			parsed[p] = reachOf(a.policies[p])
		}
		c.policies = append(c.policies, parsed[p])
	}
	return c
}
