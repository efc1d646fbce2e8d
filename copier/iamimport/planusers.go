package iamimport

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/format"
)

// ownPolicies returns the policies that MinIO has attached to a user.
func (p *planner) ownPolicies(name string) []string {
	if m, ok := p.export.userPolicies[name]; ok {
		return m.names()
	}
	return p.export.stsPolicies[name].names()
}

// allPolicies adds those of the user's groups.
func (p *planner) allPolicies(name string) []string {
	policies := p.ownPolicies(name)
	for _, group := range p.memberOf[name] {
		if enabled(p.export.groups[group].Status) {
			policies = append(policies, p.export.groupPolicies[group].names()...)
		}
	}
	return filter(sortedSet(policies), func(name string) bool { return p.export.policies[name] != nil })
}

// namesUser reports whether a policy uses aws:username or aws:userid.
func (p *planner) namesUser(policy string) bool {
	return bytes.Contains(p.export.policies[policy], []byte("aws:user"))
}

// rulesOf returns all rules of a user in a form that does not depend on the holder's name.
func (p *planner) rulesOf(name string) []rule {
	t := translator{user: name} // planPolicies has reported the notes
	var rules []rule
	for _, policy := range p.allPolicies(name) {
		if p.namesUser(policy) {
			rules = append(rules, t.rules(p.export.policies[policy])...)
		} else {
			rules = append(rules, p.rules[policy]...)
		}
	}
	return rules
}

// active reports whether MinIO serves a user and its service accounts.
func (p *planner) active(name string) bool {
	return enabled(p.export.users[name].Status) && !slices.ContainsFunc(p.memberOf[name],
		func(group string) bool { return !enabled(p.export.groups[group].Status) })
}

// usable reports whether a key can be imported, and notes why not.
func (p *planner) usable(about string, k admin.KeyRequest) bool {
	view := cluster.View{Format: format.Serving}
	if err := cmp.Or(view.CheckAccessKey(k.AccessKey), cluster.CheckSecret(k.Secret)); err != nil {
		p.Notes = append(p.Notes, skipped(about, err))
		return false
	}
	old, exists := p.have.keys[k.AccessKey]
	if !exists || p.have.ownsUser(old.User) {
		return true
	}
	origin := "is not from this import"
	isMarker := func(name string) bool { return strings.HasPrefix(name, markerPrefix) }
	if slices.ContainsFunc(p.have.users[fold(old.User)].Policies, isMarker) {
		origin = "was imported from another address"
	}
	p.skip(about, "its access key belongs to user %s, which %s and is left alone", old.User, origin)
	return false
}

// shareRights gives the user called here the policies and groups that name has in MinIO. It reports
// false if they do not fit, or would mean something else under that name.
func (p *planner) shareRights(u *user, name, here string) bool {
	for _, policy := range p.allPolicies(name) {
		confuses := func(r rule) bool { return r.confusesName(name) }
		if (here != name && p.namesUser(policy)) || slices.ContainsFunc(p.rules[policy], confuses) {
			return false
		}
	}
	var groups []string
	for _, group := range p.memberOf[name] {
		groups = append(groups, p.groupAs[group])
	}
	policies := p.stored(p.ownPolicies(name))
	if len(policies) > maxPolicies || len(groups) > cluster.MaxGroupsPerUser || slices.Contains(groups, "") {
		return false
	}
	u.policies, u.groups = policies, groups
	return true
}

// copyRights gives a user a policy of its own.
func (p *planner) copyRights(u *user, here string, t *translator, rules []rule) {
	if len(pack(t.statements(rules))) > maxPolicies {
		p.skip(t.subject, "its rights need more than %d policies, so it gets none", maxPolicies)
		return
	}
	u.policies = p.addPolicy(t, "user-"+here, rules)
}

func (p *planner) planUser(name string) {
	t := translator{subject: subject("user", name)}
	key := admin.KeyRequest{AccessKey: name, Secret: p.export.users[name].SecretKey}
	if !p.usable(t.subject, key) {
		return
	}
	here := p.claim(p.userNames, "user", name)
	u := &user{keys: []admin.KeyRequest{key}, disabled: !p.active(name)}
	if !p.shareRights(u, name, here) {
		t.note("its policies and groups are too many or depend on its name, so it gets a copy of their rights")
		p.copyRights(u, here, &t, p.rulesOf(name))
	}
	p.users[here], p.userAs[name] = u, here
}

// restricted reports whether a service account has a policy of its own.
func (a *serviceAccount) restricted() bool {
	doc, ok := decode(a.SessionPolicy)
	blank := ok && doc.Version == "" && doc.ID == "" && len(doc.Statement) == 0
	if len(a.SessionPolicy) == 0 || string(a.SessionPolicy) == "null" {
		return a.Claims.Kind != "inherited-policy" // the policy is unknown, not absent
	}
	// MinIO ignores a blank policy, unless the account expires: then that allows nothing.
	return !blank || a.Expiration.Unix() > 0
}

// planAccount makes a service account a key of its parent if it can be one, and otherwise a user.
func (p *planner) planAccount(accessKey string) {
	a := p.export.accounts[accessKey]
	t := translator{subject: subject("service account", accessKey), user: a.Parent}
	key := admin.KeyRequest{AccessKey: accessKey, Secret: a.SecretKey}
	if a.Expiration.Unix() > 0 {
		key.Expires = a.Expiration.Truncate(time.Millisecond)
	}
	_, ofUser := p.export.users[a.Parent]
	_, isUser := p.export.users[accessKey]
	switch {
	case !key.Expires.IsZero() && !key.Expires.After(p.now):
		p.note(t.subject, "it has expired, and is left out")
		return
	case isUser:
		p.skip(t.subject, "a user has the same access key")
		return
	case a.Claims.RoleARN+a.Claims.Subject+a.Claims.LDAPUser != "" || len(without(a.Groups, p.memberOf[a.Parent])) > 0:
		p.skip(t.subject, "its rights come from LDAP or OpenID; create a user for it")
		return
	case a.Parent == "" || (!ofUser && a.Parent != p.sourceKey):
		p.skip(t.subject, "its parent %.80q is not in the archive; if that is MinIO's root, migrate with root's key", a.Parent)
		return
	case !p.usable(t.subject, key):
		return
	}
	parent := p.userAs[a.Parent]
	// A key cannot be created disabled, but a user can.
	if parent != "" && !a.restricted() && enabled(a.Status) && p.hasRoomForKey(parent) {
		p.users[parent].keys = append(p.users[parent].keys, key)
		return
	}
	here := p.claim(p.userNames, "service account", accessKey)
	p.note(t.subject, "it becomes a user of its own, so disabling or changing %.80q here does not affect it", a.Parent)
	u := &user{keys: []admin.KeyRequest{key}}
	u.disabled = !enabled(a.Status) || (ofUser && !p.active(a.Parent)) || p.have.disabledHere(parent)
	p.users[here] = u
	if ofUser && !a.restricted() && p.shareRights(u, a.Parent, here) {
		return
	}
	rules := p.rulesOf(a.Parent)
	if !ofUser {
		t.note("it gets none of root's admin rights")
		rules = t.allRules(allow)
	}
	if a.restricted() {
		rules = t.intersect(rules, t.rules(a.SessionPolicy))
	}
	p.copyRights(u, here, &t, rules)
}

// hasRoomForKey counts the planned keys of a user, and those that the import leaves in place.
func (p *planner) hasRoomForKey(name string) bool {
	others := filter(p.have.keysOf[fold(name)], func(k admin.Key) bool {
		return !p.users[name].hasKey(k.AccessKey) && (k.Disabled || !p.export.hasKey(k.AccessKey))
	})
	return len(p.users[name].keys)+len(others) < cluster.MaxKeysPerUser
}

func (u *user) hasKey(accessKey string) bool {
	return slices.ContainsFunc(u.keys, func(k admin.KeyRequest) bool { return k.AccessKey == accessKey })
}
