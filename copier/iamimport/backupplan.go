package iamimport

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

// Policies and clients refer to identities by name, so those of a backup keep theirs. But a name may
// mean something else here: the backup's group "ops" may read one bucket, and the one here all.
//
// Invariant: an import links to an entity only if an import from the same cluster has made it, or
// if it is a policy or provider that equals the backup's. Any other entity of that name is a clash.
// It is left alone, and whatever depends on it is skipped.

func (a *backupImport) build() {
	a.reportRevokedThere()
	a.leaveOutReturning()
	for _, key := range sortedKeys(a.from.policies) {
		a.planPolicy(a.from.policies[key])
	}
	for _, key := range sortedKeys(a.from.groups) {
		g := a.from.groups[key]
		a.planGroup(g.Name, a.planRights(subject("group", g.Name), groupRights(g)))
	}
	for _, key := range sortedKeys(a.from.users) {
		a.planUser(a.from.users[key])
	}
	for _, key := range sortedKeys(a.from.roles) {
		a.planRole(a.from.roles[key])
	}
	a.noteLimits(a.Report, a.have)
}

// reportRevokedThere names this cluster's own users and keys that work here, although an operator has revoked
// their copies in the backup's cluster. After a failback to a new cluster, that is where revocations are made.
// An import changes only what it has created, so it leaves the revocation to the operator.
func (a *backupImport) reportRevokedThere() {
	const text = "it is this cluster's own and works here, but the other cluster has revoked its copy; to do the same, run: objstore admin %s disable %s"
	for _, key := range sortedKeys(a.have.users) {
		u := a.have.users[key]
		if u.Disabled {
			continue
		}
		if a.returning.ownsUser(u.Name) && a.returning.disabledHere(u.Name) {
			a.skip(subject("user", u.Name), text, "user", shellword.Quote(u.Name))
			continue
		}
		for _, k := range a.have.keysOf[key] {
			there, exists := a.returning.keys[k.AccessKey]
			if !k.Disabled && a.returning.ownsKey(k.AccessKey) && (!exists || there.Disabled) {
				a.skip(subject("access key", k.AccessKey), text, "key", shellword.Quote(k.AccessKey))
			}
		}
	}
}

// leaveOutReturning drops what the backup's cluster has imported from this one. Its copy may be older
// than a removal here. Only the groups and policies that its own users need remain.
func (a *backupImport) leaveOutReturning() {
	var names []string
	needed := map[string]bool{}
	need := func(r rights) {
		for _, right := range r.subjects() {
			needed[right] = true
		}
	}
	for key, u := range a.from.users {
		if a.returning.ownsUser(u.Name) {
			names = append(names, u.Name)
			delete(a.from.users, key)
		} else {
			need(userRights(u))
		}
	}
	for key, g := range a.from.groups {
		if a.returning.ownsGroup(g.Name) && !needed[subject("group", g.Name)] {
			delete(a.from.groups, key)
		} else {
			need(groupRights(g))
		}
	}
	maps.DeleteFunc(a.from.policies, func(_ string, p admin.Policy) bool {
		return a.returning.ownsPolicy(p.Name) && !needed[subject("policy", p.Name)]
	})
	maps.DeleteFunc(a.from.roles, func(_ string, r admin.Role) bool { return a.returning.ownsUser(r.User) })
	if len(names) > 0 {
		a.note("identities", "the other cluster has imported these users from this one, so they are left out with their "+
			"keys and roles, and whatever was changed there must be repeated here: %s", someOf(sortedSet(names)))
	}
}

func isReserved(name string) bool {
	name = fold(name)
	return name == disabledMarker || strings.HasPrefix(name, markerPrefix) || strings.HasPrefix(name, backupMarkerPrefix)
}

// isRecord reports whether a policy only records an import into the backup's cluster.
func isRecord(p admin.Policy) bool {
	return isReserved(p.Name) && p.Document == string(encode(idOf(p), noRights))
}

// policyName returns the spelling that a policy of the backup has here.
func (a *backupImport) policyName(name string) string {
	return cmp.Or(a.have.policies[fold(name)].Name, name)
}

// seen is the fact that an import has accepted this state of the backup's entity, whether or not it
// had to write it.
func seen(state string) string { return "seen " + state }

// share decides about a policy or provider that is here and is not as an import wrote it.
func (a *backupImport) share(about, state string, equal bool, advice string) {
	switch {
	case equal:
	case a.have.lists(seen(state)):
		a.altered[about] = true
		a.note(about, "it was changed here, and is left alone")
	default:
		a.changing[about] = true
		a.refuse(about, "a different one of this name exists here; %s", advice)
		return
	}
	a.facts = append(a.facts, seen(state))
}

func (a *backupImport) planPolicy(p admin.Policy) {
	name := a.policyName(p.Name)
	about, state := subject("policy", name), policyFact(name, p.Document)
	old, exists := a.have.policies[fold(name)]
	chosen := slices.ContainsFunc(a.opts.UsePolicies, func(use string) bool { return fold(use) == fold(name) })
	switch err := checkPortable(p.Document); {
	case isRecord(p), p.BuiltIn && old.BuiltIn:
	case isReserved(name):
		a.refuse(about, "its name is reserved for the records of imports")
	case chosen:
		delete(a.have.imported, name) // so that it is not removed as unused
		a.share(about, state, true, "")
	case exists && !a.have.ownsPolicy(name):
		a.share(about, state, err == nil && sameJSON(old.Document, p.Document), "remove it, or accept it with --use-policy")
	case err != nil:
		a.changing[about] = true
		a.refuse(about, "%s; store a corrected policy of this name, and pass --use-policy", message(err))
	default:
		a.policies[name] = p.Document
		a.facts = append(a.facts, state, seen(state))
	}
}

// parseJSON returns nil for an invalid document.
func parseJSON(document string) (value any) {
	d := json.NewDecoder(strings.NewReader(parse.TrimBOM(document)))
	d.UseNumber()
	if d.Decode(&value) != nil {
		return nil
	}
	return value
}

func sameJSON(a, b string) bool {
	value := parseJSON(a)
	return value != nil && reflect.DeepEqual(value, parseJSON(b))
}

// checkPortable refuses a policy that this release would not store, or that means something else in
// another cluster. Users get new IDs, so "everyone but this ID" would include that user.
func checkPortable(document string) error {
	p, err := policy.Parse([]byte(document), policy.Identity, "")
	if err != nil {
		return err
	}
	if namesUserID(parseJSON(document), false) {
		return errors.New("a condition names a user's ID, and users get new IDs here")
	}
	return policy.Refusal(p.Check(nil))
}

// namesUserID searches a part of a policy. isID is true below a condition key whose values are IDs.
func namesUserID(part any, isID bool) bool {
	switch v := part.(type) {
	case map[string]any:
		for key, value := range v {
			if namesUserID(value, strings.EqualFold(key, policy.KeyUserID) || strings.EqualFold(key, policy.KeyBucketOwner)) {
				return true
			}
		}
	case []any:
		return slices.ContainsFunc(v, func(item any) bool { return namesUserID(item, isID) })
	case string:
		portable := []string{"${aws:userid}", "*", "true", "false", cluster.RootID, fold(policy.AnonymousID)}
		return isID && !slices.Contains(portable, fold(v))
	}
	return false
}

// overflowGroup names the group that takes the policies which a holder's markers leave no room for.
func (a *backupImport) overflowGroup(holder string) string {
	return a.have.marker + "-" + digest(holder)
}

// planRights returns the policies, master keys and grants that a user or group gets here.
func (a *backupImport) planRights(about string, from rights) rights {
	r := rights{grants: from.grants}
	for _, name := range from.policies {
		if !isRecord(a.from.policies[fold(name)]) {
			r.policies = append(r.policies, a.policyName(name))
		}
	}
	if len(r.policies) > maxPolicies {
		group := a.overflowGroup(about)
		a.note(about, "it has more than %d policies, so the group %s holds the rest", maxPolicies, group)
		a.planGroup(group, rights{policies: r.policies[maxPolicies:]})
		r.policies = r.policies[:maxPolicies]
	}
	missing := without(from.kmsKeys, a.masterKeys)
	for _, name := range missing {
		a.skip(subject("master key", name), "it does not exist here, so %s cannot use it; create it, and import again", about)
	}
	r.kmsKeys = without(from.kmsKeys, missing)
	return r
}

func (a *backupImport) planGroup(name string, r rights) {
	about := subject("group", name)
	old, exists := a.have.groups[fold(name)]
	if exists && !a.have.ownsGroup(name) {
		a.refuse(about, "another group of this name exists here")
		return
	}
	added := without(groupRights(old).subjects(), append(r.subjects(), subject("policy", a.have.marker)))
	a.altered[about] = anyOf(a.altered, "policy", r.policies) ||
		slices.ContainsFunc(added, func(right string) bool { return !a.gave(about, right) })
	a.groups[name] = r
	a.facts = append(a.facts, r.facts(about)...)
}

// groupsOf returns a user's groups, with the overflow groups of the user and of those.
func (a *backupImport) groupsOf(u admin.User) []string {
	groups := slices.Clone(u.Groups)
	for _, holder := range append(rights{groups: u.Groups}.subjects(), subject("user", u.Name)) {
		name := a.overflowGroup(holder)
		if _, planned := a.groups[name]; planned || a.refused[subject("group", name)] {
			groups = append(groups, name)
		}
	}
	return groups
}

func (a *backupImport) planUser(u admin.User) {
	about := subject("user", u.Name)
	origin := fact(about, u.ID) // the backup's cluster may have given the name to someone else since
	if _, exists := a.have.users[fold(u.Name)]; exists && (!a.have.ownsUser(u.Name) || !a.have.lists(origin)) {
		a.refuse(about, "another user of this name exists here, so its keys are skipped too")
		return
	}
	want := &user{rights: a.planRights(about, userRights(u)), limits: limitsOf(u), disabled: u.Disabled}
	want.groups = a.groupsOf(u)
	for _, k := range a.from.keysOf[fold(u.Name)] {
		a.planKey(want, k)
	}
	if u.Owns.Buckets > 0 {
		a.note(about, "the ownership of its buckets is not imported; if it relied on own-buckets, give it grants")
	}
	a.users[u.Name] = want
	a.facts = append(a.facts, origin)
	a.facts = append(a.facts, want.facts(about)...)
	a.facts = append(a.facts, want.limits.facts(about)...)
}

func (a *backupImport) planKey(u *user, k admin.Key) {
	about := subject("access key", k.AccessKey)
	old, exists := a.have.keys[k.AccessKey]
	switch secret, err := a.backup.secretOf(k.AccessKey); {
	case !k.Expires.IsZero() && !k.Expires.After(time.Now()):
		a.note(about, "it has expired, and is left out")
	case exists && (!a.have.ownsUser(old.User) || !a.have.ownsKey(k.AccessKey)):
		a.skip(about, "a key with this ID exists here, and belongs to %s", subject("user", old.User))
	case err != nil || secret == "":
		a.skip(about, "the backup's keys do not open its secret; use another backup, or create a new key")
	default:
		u.keys = append(u.keys, admin.KeyRequest{AccessKey: k.AccessKey, Secret: secret, Expires: k.Expires, Disabled: k.Disabled})
		a.facts = append(a.facts, keyOrigin(k))
	}
}

func (a *backupImport) planRole(r admin.Role) {
	if old, exists := a.have.roles[fold(r.Name)]; exists && !a.have.lists(roleFact(old.Name, old.RoleRequest)) {
		a.skip(subject("role", r.Name), "another role of this name exists here")
		return
	}
	r.Provider = a.planProvider(a.from.providers[fold(r.Provider)])
	if a.users[r.User] == nil {
		a.skip(subject("role", r.Name), "it needs %s, which was skipped", subject("user", r.User))
		return
	}
	a.roles[r.Name] = r.RoleRequest
	a.facts = append(a.facts, roleFact(r.Name, r.RoleRequest))
}

// planProvider returns the spelling that the provider has here.
func (a *backupImport) planProvider(p admin.Provider) string {
	old, exists := a.have.providers[fold(p.Name)]
	name := cmp.Or(old.Name, p.Name)
	if _, planned := a.providers[name]; planned {
		return name
	}
	a.providers[name] = p.ProviderRequest
	about := subject("provider", name)
	here, state := providerFact(name, old.ProviderRequest), providerFact(name, p.ProviderRequest)
	if exists && !a.have.lists(here) {
		a.share(about, state, here == state, "remove it, or create its roles yourself")
		return name
	}
	a.changing[about] = here != state
	a.facts = append(a.facts, state, seen(state))
	return name
}
