package iamimport

import (
	"cmp"
	"slices"

	"objstore/admin"
	"objstore/iam/policy"
)

// site is a bucket in one of the two clusters, as far as it decides on access.
type site struct {
	name, ownerID string
	policy        *policy.Reach // nil if it has none
}

// caller is a user in one of the two clusters. The zero value is anonymous.
type caller struct {
	principal policy.Principal
	policies  []*policy.Reach
	grants    map[string][]*policy.Reach // by bucket: the built-in policies that have the same actions
}

// visit is the policy.Context of any request of one caller to one bucket.
type visit struct {
	who     policy.Principal
	ownerID string
}

// Values implements policy.Context.
func (v visit) Values(key string) ([]string, error) {
	var value string
	switch key {
	case policy.KeyBucketOwner:
		value = v.ownerID
	case policy.KeyUsername:
		value = v.who.Name
	case policy.KeyPrincipalARN:
		value = v.who.ARN()
	case policy.KeyUserID:
		value = cmp.Or(v.who.ID, policy.AnonymousID)
	default:
		return nil, policy.ErrUnrecorded
	}
	if value == "" {
		return nil, nil
	}
	return []string{value}, nil
}

// clauses returns the statements with an effect that can apply to the caller in a bucket, from its
// own rights and from the bucket's policy.
func (c caller) clauses(effect policy.Decision, s site) (all []policy.Clause) {
	var ctx policy.Context = visit{c.principal, s.ownerID}
	for _, policies := range [][]*policy.Reach{c.policies, c.grants[s.name], {s.policy}} {
		for _, p := range policies {
			if p != nil {
				all = append(all, p.Clauses(effect, c.principal, s.name, ctx)...)
			}
		}
	}
	return all
}

// exceeds reports whether a list has a statement that the other lacks.
func exceeds(list, other []policy.Clause) bool {
	return slices.ContainsFunc(list, func(c policy.Clause) bool { return !slices.ContainsFunc(other, c.Equal) })
}

// bucketReach returns nil for no policy. One that cannot be read denies everything, as it does in a cluster.
func bucketReach(bucket, document string) *policy.Reach {
	if document == "" {
		return nil
	}
	p, err := policy.Parse([]byte(document), policy.Bucket, bucket)
	if err != nil {
		return reachOf(`{"Statement": {"Effect": "Deny", "Action": "*", "Resource": "*"}}`)
	}
	return policy.NewReach(p)
}

// reachOf returns nil for an identity policy that cannot be read, whose holders can do nothing.
func reachOf(document string) *policy.Reach {
	p, err := policy.Parse([]byte(document), policy.Identity, "")
	if err != nil {
		return nil
	}
	return policy.NewReach(p)
}

// allRights returns a user's policies and grants, with those of its groups.
func (v *inventory) allRights(u admin.User) rights {
	all := rights{policies: slices.Clone(u.Policies), grants: slices.Clone(u.Grants)}
	for _, name := range u.Groups {
		all.policies = append(all.policies, v.groups[fold(name)].Policies...)
		all.grants = append(all.grants, v.groups[fold(name)].Grants...)
	}
	return all
}

// administers reports whether a user may change users, and so may give itself any right.
func (v *inventory) administers(u admin.User) bool {
	decision := policy.NotApplicable
	for _, name := range v.allRights(u).policies {
		if p, err := policy.Parse([]byte(v.policies[fold(name)].Document), policy.Identity, ""); err == nil {
			d, _ := p.Evaluate(&policy.Request{Action: "admin:UpdateUser"}) // an error comes with Deny
			decision = max(decision, d)
		}
	}
	return decision == policy.Allow
}
