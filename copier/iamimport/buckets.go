package iamimport

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/base/plural"
)

// A user's rights depend on the buckets too, and a backup's import changes no bucket: the policy of
// the other cluster could shut replication out. So the same user may be able to do more here. For
// example, it has a grant for photos, and only the policy of photos denies it private/*. Or it has
// a grant for scratch, which here is another team's bucket.
//
// Invariant: an import leaves a user enabled only if, in every bucket that the operator has not
// accepted, each Deny that applied to it still does, and it gives the user no Allow that is new.
// Any other user is held: it is imported with all its rights and keys, but disabled. It has to
// exist, because a cluster refuses a Deny that names an unknown user. A later import enables it.

const (
	maxNames = 10 // in a note
	// newUserID stands for the ID that a user will get here.
	newUserID = "new"
)

// MissingPolicy is a bucket's policy in the backup, if that bucket has another or none here.
type MissingPolicy struct {
	Bucket   string `json:"bucket"`
	Document string `json:"document"`
}

// bucketPair is a bucket's name in both clusters.
type bucketPair struct {
	name                    string
	exists                  bool // here
	there, here             site
	documentThere, document string
	unread                  bool   // its policy here is unknown
	local                   string // why it is no copy of the backup's bucket; empty if it may be one
	acceptance              string // the fact that the operator has accepted it in this state
}

// userPair is a planned user in both clusters.
type userPair struct {
	name        string
	there, here caller
	settled     bool
}

// bucketNames returns the buckets of both clusters.
func (a *backupImport) bucketNames() []string {
	return sortedSet(slices.AppendSeq(sortedKeys(a.buckets), maps.Keys(a.backup.view.Buckets)))
}

// holdUsers disables the planned users that could do more here than in the backup's cluster.
func (a *backupImport) holdUsers() {
	users, writers := a.userPairs(), a.localWriters()
	byOwner := a.rightsDependOnOwners()
	held := map[string]bool{}
	var shared []string
	for _, name := range a.bucketNames() {
		b := a.pairBucket(name, writers[name])
		if b.exists && b.local == "" {
			shared = append(shared, name)
		}
		differs := b.documentThere != b.document && !sameJSON(b.documentThere, b.document)
		if differs && b.documentThere != "" {
			a.BucketPolicies = append(a.BucketPolicies, MissingPolicy{name, b.documentThere})
		}
		switch {
		case !differs && b.local == "" && !b.unread && !byOwner && !namesIDs(b.document):
		case a.have.lists(b.acceptance), slices.ContainsFunc(a.opts.AcceptBuckets, matching(name)):
			a.facts = append(a.facts, b.acceptance)
		default:
			effect := b.effectOn(users)
			a.reportBucket(b, effect)
			for _, name := range slices.Concat(effect.lostDeny, effect.newAllow) {
				held[name] = true
			}
		}
	}
	a.hold(held)
	if len(shared) > 0 && slices.ContainsFunc(users, func(u userPair) bool { return !a.have.ownsUser(u.name) }) {
		a.note("buckets", "imported grants and wildcards apply to these buckets here, "+
			"which count as copies of the other cluster's: %s", someOf(shared))
	}
}

// hold plans some users as disabled.
func (a *applier) hold(users map[string]bool) {
	for _, name := range sortedKeys(users) {
		a.users[name].disabled, a.users[name].held = true, true
		a.skip(subject("user", name), "it would have more rights here, so it is disabled; "+
			"correct or accept the buckets in this report, and import again")
	}
}

// enables reports whether a planned user would work after the import.
func (a *applier) enables(name string) bool {
	return !a.users[name].disabled && !a.have.disabledHere(name)
}

// settled reports whether a planned user works here already, and keeps its rights.
func (a *applier) settled(name string) bool {
	old, exists := a.have.users[fold(name)]
	return exists && !old.Disabled && !a.touches(old)
}

// CheckAccepted refuses a pattern of --accept-bucket that matches none of the buckets.
func CheckAccepted(patterns, buckets []string) error {
	for _, pattern := range patterns {
		if pattern != "*" && !slices.ContainsFunc(buckets, func(name string) bool { return policy.Like(pattern, name) }) {
			return fmt.Errorf("--accept-bucket: neither side has a %s", subject("bucket", pattern))
		}
	}
	return nil
}

func matching(bucket string) func(pattern string) bool {
	return func(pattern string) bool { return policy.Like(pattern, bucket) }
}

func someOf(names []string) string { return plural.First(names, maxNames) }

// namesIDs reports whether a bucket policy may mean something else where users and owners have other IDs.
func namesIDs(document string) bool {
	return namesKey(document, "CanonicalUser") || namesKey(document, policy.KeyUserID) || namesKey(document, policy.KeyBucketOwner)
}

// namesKey searches the decoded document, because JSON can escape any letter.
func namesKey(document, key string) bool {
	return document != "" && strings.Contains(fold(fmt.Sprint(parseJSON(document))), fold(key))
}

// rightsDependOnOwners ignores own-buckets, which gives a user only what it has created here or was given.
func (a *backupImport) rightsDependOnOwners() bool {
	for _, p := range a.from.policies {
		if !p.BuiltIn && namesKey(p.Document, policy.KeyBucketOwner) {
			return true
		}
	}
	return false
}

// bucketEffect says how a bucket changes the rights of the planned users. The lists have their names.
type bucketEffect struct {
	lostDeny  []string
	newAllow  []string
	hadAllow  []string // settled users, whose additional Allow is not this import's doing
	lostAllow bool     // for any of them, or for anonymous callers
}

func (b bucketPair) effectOn(users []userPair) (e bucketEffect) {
	b.there.policy, b.here.policy = bucketReach(b.name, b.documentThere), bucketReach(b.name, b.document)
	public := caller{}.clauses(policy.Allow, b.here)
	e.lostAllow = exceeds(caller{}.clauses(policy.Allow, b.there), public)
	for _, u := range users {
		allowed, before := u.here.clauses(policy.Allow, b.here), u.there.clauses(policy.Allow, b.there)
		e.lostAllow = e.lostAllow || exceeds(caller{principal: u.there.principal}.clauses(policy.Allow, b.there), allowed)
		if b.local != "" {
			before = nil
		}
		// A Deny that the other cluster has added is a revocation, so it also stops a settled user.
		if len(allowed) > 0 && exceeds(u.there.clauses(policy.Deny, b.there), u.here.clauses(policy.Deny, b.here)) {
			e.lostDeny = append(e.lostDeny, u.name)
		}
		switch {
		case !b.unread && !exceeds(allowed, append(before, public...)):
		case u.settled:
			e.hadAllow = append(e.hadAllow, u.name)
		default:
			e.newAllow = append(e.newAllow, u.name)
		}
	}
	return e
}

// reportBucket gives every reason, because --accept-bucket waives them all.
func (a *backupImport) reportBucket(b bucketPair, e bucketEffect) {
	about, accept := subject("bucket", b.name), "--accept-bucket "+b.name
	switch {
	case b.unread:
		a.skip(about, "its policy here cannot be read, and may allow more; import with root's key once the bucket is available "+
			"and all nodes run this release, or compare the policies yourself and pass %s", accept)
	case e.lostDeny != nil && !b.exists:
		a.skip(about, "it does not exist here yet, and its policy had a Deny for %s; "+
			"create it with the policy below, or pass %s if it is not needed", someOf(e.lostDeny), accept)
	case e.lostDeny != nil:
		a.skip(about, "it had a Deny for %s that is missing here; set the backup's policy, or pass %s to do without it",
			someOf(e.lostDeny), accept)
	case b.exists && b.local == "" && b.documentThere != "" && (e.lostAllow || b.document == ""):
		a.skip(about, "its policy is missing here, in whole or in part; set the policy below, or pass %s to do without it", accept)
	}
	switch {
	case b.local != "" && e.newAllow != nil:
		a.skip(about, "it seems to be this cluster's own, because %s; to let %s use it, pass %s", b.local, someOf(e.newAllow), accept)
	case !b.unread && e.newAllow != nil:
		a.skip(about, "its policy or owner here gives %s rights that the other cluster did not; correct that, or pass %s",
			someOf(e.newAllow), accept)
	}
	if !b.unread && e.hadAllow != nil {
		a.note(about, "here, %s can already do more in it than in the other cluster", someOf(e.hadAllow))
	}
}

// pairBucket takes a local user or group that has a write grant for the bucket, or "".
func (a *backupImport) pairBucket(name, writer string) bucketPair {
	b := bucketPair{name: name, there: site{name: name}, here: site{name: name, ownerID: cluster.RootID}}
	if original := a.backup.view.Buckets[name]; original != nil {
		b.there.ownerID = original.Owner
		if len(original.Owner) != len(cluster.RootID) { // root was once the only user, and had no ID
			b.there.ownerID = cluster.RootID
		}
		if access := a.backup.view.Access[original.ID]; access != nil {
			b.documentThere = string(access.Policy)
		}
	}
	var created int64
	if bucket, exists := a.buckets[name]; exists {
		b.exists, b.unread = true, bucket.Policy == nil
		b.document = *cmp.Or(bucket.Policy, new(""))
		b.here.ownerID = bucket.OwnerID
		b.local = a.whyLocal(bucket, writer)
		created = bucket.Created.UnixMilli()
	}
	b.acceptance = fact(subject("bucket", name), "accepted", b.documentThere, fmt.Sprint(created))
	return b
}

// whyLocal returns evidence that a bucket holds this cluster's own data, or "". An administrator
// creates the destination of a replication, which has versioning and no other writer.
func (a *backupImport) whyLocal(b admin.Bucket, writer string) string {
	owner := a.have.users[fold(b.Owner)]
	switch {
	case a.have.ownsUser(b.Owner):
		return ""
	case b.Owner == "":
		return "it belongs to a removed user of this cluster"
	case b.Owner != cluster.RootName && !a.have.administers(owner):
		return "it belongs to this cluster's " + subject("user", b.Owner)
	case writer != "":
		return "this cluster's " + writer + " has a write grant for it"
	case b.Status != nil && b.Status.Versioning == "off" && b.Status.Objects > 0:
		return "it has objects and no versioning"
	}
	return ""
}

// localWriters returns, by bucket, a user or group that was not imported and has a write grant for it.
func (a *backupImport) localWriters() map[string]string {
	writers := map[string]string{}
	add := func(holder string, grants []admin.Grant, imported bool) {
		for _, g := range grants {
			if g.Write && !imported {
				writers[g.Bucket] = holder
			}
		}
	}
	for _, key := range sortedKeys(a.have.groups) {
		g := a.have.groups[key]
		add(subject("group", g.Name), g.Grants, a.have.ownsGroup(g.Name))
	}
	for _, key := range sortedKeys(a.have.users) {
		u := a.have.users[key]
		add(subject("user", u.Name), u.Grants, a.have.ownsUser(u.Name))
	}
	return writers
}

// userPairs returns the planned users that would be enabled. Both sides get the identity policies
// as they will be here: one that the operator has edited or chosen is the operator's decision.
func (a *backupImport) userPairs() (pairs []userPair) {
	parsed := map[string]*policy.Reach{}
	reach := func(name string) *policy.Reach {
		name = a.policyName(name)
		if _, done := parsed[name]; !done {
			document := a.have.policies[fold(name)].Document
			if a.changing[subject("policy", name)] {
				document = a.policies[name]
			}
			parsed[name] = reachOf(document)
		}
		return parsed[name]
	}
	for _, name := range sortedKeys(a.users) {
		if !a.enables(name) {
			continue
		}
		original := a.from.users[fold(name)]
		all := a.from.allRights(original)
		there := caller{principal: policy.Principal{Name: name, ID: original.ID}, grants: map[string][]*policy.Reach{}}
		for _, p := range all.policies {
			there.policies = append(there.policies, reach(p))
		}
		for _, g := range all.grants {
			equivalent := "read-only"
			if g.Write {
				equivalent = "read-write"
			}
			there.grants[g.Bucket] = append(there.grants[g.Bucket], reach(equivalent))
		}
		here := there
		here.principal.ID = cmp.Or(a.have.users[fold(name)].ID, newUserID)
		pairs = append(pairs, userPair{name, there, here, a.settled(name)})
	}
	return pairs
}
