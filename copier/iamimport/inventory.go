package iamimport

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/cluster"
)

const (
	markerPrefix = "from-minio-"
	// disabledMarker is attached to the users that an import has disabled. It enables no others.
	disabledMarker = "disabled-by-migrate"
)

// generatedKey matches the access keys that objstore makes up, which cannot be MinIO's.
var generatedKey = regexp.MustCompile(`^OBJ[A-Z2-7]{17}$`)

// inventory is the cluster's identities before the import.
//
// A repeated import must update what it made and nothing else, even from another machine or after a
// kill. So the command that creates an entity also marks it. Users and groups get a marker: a policy
// that is named after the source and gives no right. A policy's Id holds that name and a digest of
// its statements, which shows a later edit. All else is in the ledger.
type inventory struct {
	marker    string
	users     map[string]admin.User // this and the next three by folded name
	groups    map[string]admin.UserGroup
	policies  map[string]admin.Policy
	keysOf    map[string][]admin.Key
	keys      map[string]admin.Key
	providers map[string]admin.Provider // by folded name
	roles     map[string]admin.Role     // by folded name

	imported map[string]bool // policies, by exact name
	owned    map[string]bool // imported policies and groups, by subject
	ledger   [][]string      // digests of facts, by page
	listed   map[string]bool // the same digests
}

func fold(name string) string { return cluster.FoldName(name) }

func digest(text string) string { return fmt.Sprintf("%.6x", sha256.Sum256([]byte(text))) }

func archiveMarker(address string) string { return markerPrefix + digest(strings.ToLower(address)) }

func newInventory(all admin.Identities, marker string) *inventory {
	v := &inventory{marker: marker, owned: map[string]bool{},
		providers: map[string]admin.Provider{}, roles: map[string]admin.Role{},
		users: map[string]admin.User{}, groups: map[string]admin.UserGroup{},
		policies: map[string]admin.Policy{}, keysOf: map[string][]admin.Key{},
		keys: map[string]admin.Key{}, imported: map[string]bool{}, listed: map[string]bool{}}
	for _, u := range all.Users {
		v.users[fold(u.Name)] = u
	}
	for _, g := range all.Groups {
		v.groups[fold(g.Name)] = g
		v.owned[subject("group", g.Name)] = v.ownsGroup(g.Name)
	}
	for _, p := range all.Policies {
		v.policies[fold(p.Name)] = p
	}
	v.readLedger()
	for _, p := range all.Policies {
		if strings.HasPrefix(idOf(p), v.policyID(p.Name)) || v.lists(policyFact(p.Name, p.Document)) {
			v.imported[p.Name] = true
			v.owned[subject("policy", p.Name)] = true
		}
	}
	for _, k := range all.Keys {
		v.keys[k.AccessKey] = k
		v.keysOf[fold(k.User)] = append(v.keysOf[fold(k.User)], k)
	}
	for _, p := range all.Providers {
		v.providers[fold(p.Name)] = p
	}
	for _, r := range all.Roles {
		v.roles[fold(r.Name)] = r
	}
	return v
}

// idOf returns the Id of a policy's document, or "".
func idOf(p admin.Policy) string {
	var head struct{ ID string }
	_ = json.Unmarshal([]byte(p.Document), &head) // an import writes only valid documents
	return head.ID
}

// policyID starts the Id of an imported policy. A copy under another name is the operator's.
func (v *inventory) policyID(name string) string { return v.marker + "-" + digest(name) + "-" }

func (v *inventory) policyDocument(name string, statements []statement) string {
	return string(encode(v.policyID(name)+digest(string(encode("", statements...))), statements...))
}

// edited reports whether an imported policy has been changed here.
func (v *inventory) edited(name string) bool {
	if v.lists(policyFact(name, v.policies[fold(name)].Document)) {
		return false
	}
	doc, ok := decode([]byte(v.policies[fold(name)].Document))
	return !ok || string(encode(doc.ID, doc.Statement...)) != v.policyDocument(name, doc.Statement)
}

func (v *inventory) ownsPolicy(name string) bool { return v.imported[name] }

func (v *inventory) ownsUser(name string) bool {
	u := v.users[fold(name)]
	return u.Name == name && slices.Contains(u.Policies, v.marker)
}

func (v *inventory) ownsGroup(name string) bool {
	g := v.groups[fold(name)]
	return g.Name == name && slices.Contains(g.Policies, v.marker)
}

// disabledHere reports whether an operator has disabled a user.
func (v *inventory) disabledHere(name string) bool {
	u := v.users[fold(name)]
	return u.Disabled && !slices.Contains(u.Policies, disabledMarker)
}

// namespace gives out the names of users, groups or policies. MinIO's may have any character, and
// may differ only in case.
type namespace struct {
	salt  string
	taken map[string]bool // by folded name
	given map[string]bool // in this import
	owns  func(name string) bool
}

func newNamespace[T any](salt string, existing map[string]T, owns func(string) bool, reserved ...string) *namespace {
	n := &namespace{salt, map[string]bool{}, map[string]bool{}, owns}
	for _, name := range append(sortedKeys(existing), reserved...) {
		n.taken[name] = true
	}
	return n
}

var notInNames = regexp.MustCompile(`^\W|[^\w+=,.@-]`)

// claim returns name if it is valid and available, and otherwise a similar one. A repeated import
// gets the same answer.
func (n *namespace) claim(name string) string {
	clean := notInNames.ReplaceAllString(name, "_")
	candidate := name
	for i := 0; ; i++ {
		next := fmt.Sprintf("%.50s_%.6s", clean, digest(fmt.Sprint(n.salt, i, name)))
		valid := i > 0 || (clean == name && name != "" && len(name) <= cluster.MaxNameLen)
		if valid && !n.given[candidate] && (n.owns(candidate) || (!n.taken[fold(candidate)] && !n.owns(next))) {
			n.taken[fold(candidate)], n.given[candidate] = true, true
			return candidate
		}
		candidate = next
	}
}
