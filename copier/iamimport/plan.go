package iamimport

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
)

// maxPolicies is how many policies a user or group has room for, besides the two markers.
const maxPolicies = cluster.MaxAttached - 2

// plan is what the cluster should have after the import. All names are objstore's.
type plan struct {
	policies  map[string]string // documents
	groups    map[string]rights
	users     map[string]*user
	providers map[string]admin.ProviderRequest
	roles     map[string]admin.RoleRequest
	facts     []string // for the ledger, besides the access keys

	// These are by subject. The applier adds to the first two.
	refused  map[string]bool // nothing that needs it is imported
	changing map[string]bool // its holders are disabled until it has been written
	altered  map[string]bool // it was edited here, so it keeps its holders and gets no more
}

func newPlan() plan {
	return plan{policies: map[string]string{}, groups: map[string]rights{}, users: map[string]*user{},
		providers: map[string]admin.ProviderRequest{}, roles: map[string]admin.RoleRequest{},
		refused: map[string]bool{}, changing: map[string]bool{}, altered: map[string]bool{}}
}

type user struct {
	rights
	limits   *limits // nil leaves them as they are
	keys     []admin.KeyRequest
	disabled bool
	held     bool // it is disabled only because it would have more rights here
	removed  bool // the source no longer has it
}

// planner makes a plan. It does no I/O.
type planner struct {
	plan
	*Report
	export    *Export
	have      *inventory
	sourceKey string
	now       time.Time

	userNames, groupNames, policyNames *namespace

	// These are by MinIO's names.
	rules    map[string][]rule   // of a policy
	storedAs map[string][]string // a policy's parts here
	groupAs  map[string]string   // a group's name here
	userAs   map[string]string   // a user's name here
	memberOf map[string][]string // a user's groups
}

func (p *planner) build() {
	p.plan = newPlan()
	p.rules = map[string][]rule{}
	p.storedAs = map[string][]string{}
	p.memberOf = map[string][]string{}
	p.groupAs, p.userAs = map[string]string{}, map[string]string{}
	v := p.have
	p.userNames = newNamespace(v.marker, v.users, v.ownsUser, cluster.RootName)
	p.groupNames = newNamespace(v.marker, v.groups, v.ownsGroup)
	p.policyNames = newNamespace(v.marker, v.policies, v.ownsPolicy, v.marker, disabledMarker)

	p.planPolicies()
	for _, name := range sortedKeys(p.export.groups) {
		p.planGroup(name)
	}
	for _, name := range sortedKeys(p.export.users) {
		p.planUser(name)
	}
	// The keys that are here already go first, so that no new key takes the place of one.
	for _, old := range []bool{true, false} {
		for _, key := range sortedKeys(p.export.accounts) {
			if _, exists := v.keys[key]; exists == old {
				p.planAccount(key)
			}
		}
	}
	noteExternal(p.Report, "user", p.export.userPolicies, p.export.users)
	noteExternal(p.Report, "user", p.export.stsPolicies, p.export.users)
	noteExternal(p.Report, "group", p.export.groupPolicies, p.export.groups)
	p.noteLimits(p.Report, p.have)
}

func noteExternal[T any](r *Report, kind string, mappings map[string]mapping, local map[string]T) {
	for _, name := range sortedKeys(mappings) {
		if _, ok := local[name]; !ok && mappings[name].Policy != "" {
			r.skip(subject(kind, name), "LDAP and OpenID identities are not imported; create a %s with the policies %.200q",
				kind, mappings[name].Policy)
		}
	}
}

// claim names an entity, and reports a new name.
func (p *planner) claim(n *namespace, kind, name string) string {
	here := n.claim(name)
	if here != name {
		p.note(subject(kind, name), "it is called %s here, because its name is taken or not valid", here)
	}
	return here
}

func (p *planner) planPolicies() {
	attached := map[string]bool{}
	for _, table := range []map[string]mapping{p.export.userPolicies, p.export.groupPolicies, p.export.stsPolicies} {
		for _, m := range table {
			for _, name := range m.names() {
				attached[name] = true
			}
		}
	}
	for _, name := range sortedKeys(attached) {
		if p.export.policies[name] == nil {
			p.note(subject("policy", name), "it is attached but does not exist, and is ignored as in MinIO")
		}
	}
	builtIn := strings.Fields("consoleAdmin diagnostics readonly readwrite writeonly")
	for _, name := range sortedKeys(p.export.policies) {
		if !attached[name] && slices.Contains(builtIn, name) && !p.have.ownsPolicy(name) {
			continue
		}
		t := translator{subject: subject("policy", name)}
		p.rules[name] = t.rules(p.export.policies[name])
		p.storedAs[name] = p.addPolicy(&t, name, p.rules[name])
	}
}

// addPolicy plans the policies that hold some rules, and returns their names. It reports t's notes.
func (p *planner) addPolicy(t *translator, name string, rules []rule) (names []string) {
	parts := pack(t.statements(rules))
	for _, part := range parts {
		if err := t.check([]byte(p.have.policyDocument(name, part))); err != nil {
			t.skip("its translation cannot be stored, so it denies everything: %s", message(err))
			parts = pack(t.statements(t.allRules(deny)))
			break
		}
	}
	if slices.ContainsFunc(rules, rule.allowsUnnamedBuckets) {
		t.note("its wildcards also cover buckets here that do not come from MinIO")
	}
	if len(parts) == 0 {
		t.note("it neither allows nor denies anything here")
	}
	for i, part := range parts {
		partName := name
		if i > 0 {
			partName = fmt.Sprintf("%s-part%d", name, i+1)
			t.note("it is stored as %d policies because of its size; always attach them together", len(parts))
		}
		partName = p.claim(p.policyNames, "policy", partName)
		p.policies[partName] = p.have.policyDocument(partName, part)
		names = append(names, partName)
	}
	p.Notes = append(p.Notes, t.notes...)
	return names
}

// stored returns the names here of some of MinIO's policies.
func (p *planner) stored(policies []string) []string {
	var names []string
	for _, name := range policies {
		names = append(names, p.storedAs[name]...)
	}
	return sortedSet(names)
}

func (p *planner) planGroup(name string) {
	g := p.export.groups[name]
	for _, member := range sortedSet(g.Members) {
		p.memberOf[member] = append(p.memberOf[member], name)
	}
	policies := p.stored(p.export.groupPolicies[name].names())
	if len(policies) > maxPolicies {
		p.note(subject("group", name), "it has more than %d policies, so each member gets a copy instead", maxPolicies)
		return
	}
	if !enabled(g.Status) {
		p.note(subject("group", name), "it is disabled, so it gets no policies; "+
			"its members are disabled, because MinIO refuses all their requests")
		policies = nil
	}
	p.groupAs[name] = p.claim(p.groupNames, "group", name)
	p.groups[p.groupAs[name]] = rights{policies: policies}
}

// noteLimits warns of what the cluster will refuse, so that a dry run shows it too.
func (p *plan) noteLimits(r *Report, have *inventory) {
	keys := len(have.keys)
	size := 0
	policies := countWith(have.policies, append(sortedKeys(p.policies), have.marker, disabledMarker))
	for _, u := range p.users {
		keys += len(filter(u.keys, func(k admin.KeyRequest) bool { return have.keys[k.AccessKey].User == "" }))
	}
	for _, document := range p.policies {
		size += len(document)
	}
	for _, old := range have.policies {
		if old.BuiltIn {
			policies--
		} else if p.policies[old.Name] == "" {
			size += len(old.Document)
		}
	}
	check := func(what string, n, limit int) {
		if n > limit {
			r.skip("identities", "the cluster would have %d %s, but has room for %d", n, what, limit)
		}
	}
	check("users", countWith(have.users, sortedKeys(p.users)), cluster.MaxUsers)
	check("groups", countWith(have.groups, sortedKeys(p.groups)), cluster.MaxUserGroups)
	check("policies", policies, cluster.MaxPolicies)
	check("access keys", keys, cluster.MaxKeys)
	check("bytes of policies", size, cluster.MaxDirectoryBytes)
	check("providers", countWith(have.providers, sortedKeys(p.providers)), cluster.MaxProviders)
	check("roles", countWith(have.roles, sortedKeys(p.roles)), cluster.MaxRoles)
}

// countWith returns the number of entities once those with the given names exist too.
func countWith[T any](existing map[string]T, names []string) int {
	return len(existing) + len(filter(names, func(name string) bool {
		_, exists := existing[fold(name)]
		return !exists
	}))
}
