package iam

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/iam/policy"
)

// usersOf returns the argument of policy.Check for a view.
func usersOf(v *cluster.View) func(policy.Principal) bool {
	return func(who policy.Principal) bool {
		name := cluster.FoldName(who.Name)
		return name == RootName || who.ID == RootID || v.Users[name] != nil || v.UsersByID[who.ID] != nil
	}
}

// admitPolicy parses a document that is about to be stored. It refuses a Deny or an exception that cannot match.
func (a *Authority) admitPolicy(ctx context.Context, document string, kind policy.Kind, bucket string) (*policy.Policy, error) {
	p, err := policy.Parse([]byte(document), kind, bucket)
	if err != nil {
		return nil, err
	}
	return p, a.checkView(ctx, func(v *cluster.View) error {
		return policy.Refusal(p.Check(usersOf(v)))
	})
}

// ParseSessionPolicy parses a new session's policy, and refuses what admitPolicy does. Any user
// can send one, so the result does not depend on which users exist.
func ParseSessionPolicy(document string) (*policy.Policy, error) {
	p, err := policy.Parse([]byte(document), policy.Identity, "")
	if err != nil {
		return nil, err
	}
	return p, policy.Refusal(p.Check(nil))
}

// checkView confirms this node's copy before a refusal: the user, key or target may be new.
func (a *Authority) checkView(ctx context.Context, check func(*cluster.View) error) error {
	if check(a.cfg.Source.View()) == nil {
		return nil
	}
	v, err := a.current(ctx)
	if err != nil {
		return err
	}
	return check(v)
}

// BucketWarnings returns the findings of a bucket's policy.
func BucketWarnings(v *cluster.View, name string) []string {
	b := v.Buckets[name]
	if b == nil || v.Access[b.ID] == nil || v.Access[b.ID].Policy == "" {
		return nil
	}
	return policy.Warnings([]byte(v.Access[b.ID].Policy), policy.Bucket, name, usersOf(v))
}

// PolicyName identifies a stored policy.
type PolicyName struct {
	Kind policy.Kind
	Name string // of the identity policy, or of the bucket
}

// VoidPolicy is a stored policy with an entry that cannot match, or is plainly a slip.
type VoidPolicy struct {
	PolicyName
	Worst policy.Finding
}

// Review is the state of all stored policies.
type Review struct {
	Void      []VoidPolicy // those that would be refused first
	Unchecked int          // policies that are left for a later call
	// KeyRemoval is empty unless the cluster has a master key.
	KeyRemoval LostKeyRemoval
}

// Reviewer checks the stored policies for the cluster's status. That is asked for every few seconds,
// and there may be 48 MiB of policies. So a document is checked again only if it has changed, or a
// user whom it names has come or gone. The zero value is ready, and safe for concurrent use.
type Reviewer struct {
	mu struct {
		sync.Mutex
		checked map[PolicyName]*checkedPolicy // only those of the last view
	}
}

// checkedPolicy is the result of a check, and everything that it depends on.
type checkedPolicy struct {
	document cluster.Bytes
	users    []checkedUser
	worst    policy.Finding // zero if there is none
	removal  policy.KeyRemoval
}

type checkedUser struct {
	who    policy.Principal
	exists bool
}

// Review starts no check after the deadline. The next call continues the work.
func (r *Reviewer) Review(v *cluster.View, deadline time.Time) (review Review) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before, exists := r.mu.checked, usersOf(v)
	r.mu.checked = make(map[PolicyName]*checkedPolicy, len(before))
	changed := func(u checkedUser) bool { return exists(u.who) != u.exists }
	visit := func(name PolicyName, document cluster.Bytes) {
		c := before[name]
		if c == nil || c.document != document || slices.ContainsFunc(c.users, changed) {
			if time.Now().After(deadline) {
				review.Unchecked++
				return
			}
			c = checkStored(name, document, exists)
		}
		c.document = document // an equal text from another replica must not keep the old one alive
		r.mu.checked[name] = c
		if c.worst.Severity >= policy.Slip {
			review.Void = append(review.Void, VoidPolicy{name, c.worst})
		}
	}
	for _, p := range v.Policies {
		visit(PolicyName{policy.Identity, p.Name}, p.Document)
	}
	for id, access := range v.Access {
		if b := v.ByID[id]; b != nil && access.Policy != "" {
			visit(PolicyName{policy.Bucket, b.Name}, access.Policy)
		}
	}
	if len(v.MasterKeys) > 0 {
		review.KeyRemoval = lostKeyRemoval(v, r.mu.checked)
	}
	slices.SortFunc(review.Void, func(a, b VoidPolicy) int {
		return cmp.Or(a.Worst.Compare(b.Worst), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return review
}

func checkStored(name PolicyName, document cluster.Bytes, exists func(policy.Principal) bool) *checkedPolicy {
	c := new(checkedPolicy)
	p, err := policy.Parse([]byte(document), name.Kind, name.Name)
	if err != nil {
		return c // it is not void: every request that depends on it fails with the reason
	}
	c.removal = p.KeyRemoval()
	findings := p.Check(func(who policy.Principal) bool {
		c.users = append(c.users, checkedUser{who, exists(who)})
		return exists(who)
	})
	if len(findings) > 0 {
		c.worst = findings[0]
	}
	return c
}
