package iamimport

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A key of an imported user that the source lacks was either revoked there or added here. The first
// kind must be disabled, and the second must keep working. Keys, grants and roles have no field for
// a mark, so an import keeps a ledger of what it has made. An entry is the digest of a fact, such as
// an access key's ID or a role with its terms. No fact contains a secret. Each page of the ledger is
// the Id of a policy that is attached to nobody.
//
// A fact is listed after what it outdates has been revoked, and before it is made true. It stays on
// one page while it is planned or true, so an interrupted import forgets none.

const maxPageEntries = 1000 // at 13 bytes each

// fact describes the state of an entity. Facts are stored as digests, so their wording is a format.
func fact(about string, terms ...string) string { return fmt.Sprintf("%s %q", about, terms) }

func policyFact(name, document string) string { return fact(subject("policy", name), document) }

func (v *inventory) pageName(i int) string { return fmt.Sprintf("%s-keys-%d", v.marker, i+1) }

func (v *inventory) readLedger() {
	for i := 0; ; i++ {
		p, exists := v.policies[v.pageName(i)]
		if !exists {
			return
		}
		v.ledger = append(v.ledger, strings.Fields(idOf(p)))
		for _, d := range v.ledger[i] {
			v.listed[d] = true
		}
	}
}

func (v *inventory) lists(fact string) bool { return v.listed[digest(fact)] }

func (v *inventory) ownsKey(accessKey string) bool { return v.lists(accessKey) }

// facts returns all that are true in the cluster.
func (v *inventory) facts() []string {
	all := sortedKeys(v.keys)
	for _, p := range v.policies {
		all = append(all, policyFact(p.Name, p.Document))
	}
	for _, g := range v.groups {
		all = append(all, groupRights(g).facts(subject("group", g.Name))...)
	}
	for _, u := range v.users {
		about := subject("user", u.Name)
		all = append(all, userRights(u).facts(about)...)
		all = append(all, limitsOf(u).facts(about)...)
	}
	for _, p := range v.providers {
		all = append(all, providerFact(p.Name, p.ProviderRequest))
	}
	for _, r := range v.roles {
		all = append(all, roleFact(r.Name, r.RoleRequest))
	}
	return all
}

// putLedger adds the planned facts, and drops those that are neither planned nor true.
func (a *applier) putLedger(ctx context.Context) {
	planned := slices.Clone(a.facts)
	for _, name := range sortedKeys(a.users) {
		for _, k := range a.users[name].keys {
			planned = append(planned, k.AccessKey)
		}
	}
	needed := map[string]bool{}
	for _, f := range slices.Concat(planned, a.have.facts()) {
		needed[digest(f)] = true
	}
	var added []string
	for _, f := range planned {
		if !a.have.lists(f) {
			added = append(added, digest(f))
		}
	}
	for i := 0; i < len(a.have.ledger) || len(added) > 0; i++ {
		var old []string
		if i < len(a.have.ledger) {
			old = a.have.ledger[i]
		}
		page := filter(old, func(d string) bool { return needed[d] })
		n := min(len(added), max(0, maxPageEntries-len(page)))
		page, added = append(page, added[:n]...), added[n:]
		if !slices.Equal(page, old) {
			a.putRecord(ctx, a.have.pageName(i), strings.Join(page, " "))
		}
	}
}

// putRecord stores a text as the Id of a policy that gives no rights.
func (a *applier) putRecord(ctx context.Context, name, text string) {
	a.mustChange(subject("policy", name), func() error { return a.client.PutPolicy(ctx, name, encode(text, noRights)) })
}

// timeRecord names the policy that holds the time of the newest backup or archive that was imported.
func (a *applier) timeRecord() string { return a.have.marker + "-time" }

func (a *applier) checkTime(taken time.Time) error {
	last, err := time.Parse(time.RFC3339Nano, idOf(a.have.policies[a.timeRecord()]))
	if err == nil && last.After(taken) {
		return fmt.Errorf("a newer %s, of %s, has been imported, and this one would undo its revocations; "+
			"use that one, or first remove the policy %s", a.source.noun(), last.Format(time.RFC3339), a.timeRecord())
	}
	return nil
}

func (a *applier) putTime(ctx context.Context, taken time.Time) {
	if text := taken.Format(time.RFC3339Nano); idOf(a.have.policies[a.timeRecord()]) != text {
		a.putRecord(ctx, a.timeRecord(), text)
	}
}
