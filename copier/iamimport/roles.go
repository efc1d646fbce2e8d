package iamimport

import (
	"context"
	"fmt"

	"objstore/admin"
)

func providerFact(name string, p admin.ProviderRequest) string {
	return fact(subject("provider", fold(name)), p.Issuer, fmt.Sprintf("%q", p.Audiences), p.Keys, p.KeysURL, p.CA)
}

func roleFact(name string, r admin.RoleRequest) string {
	terms := []string{fold(r.Provider), r.User, fmt.Sprintf("%q %d", r.Subjects, r.MaxSessionSeconds)}
	for _, c := range r.Claims {
		terms = append(terms, fmt.Sprintf("%q %q %t", c.Name, c.Value, c.Pattern))
	}
	return fact(subject("role", name), terms...)
}

// revokeRoles deletes each imported role that is outdated, or whose provider is, before any user
// gets new rights. putRoles creates those again that the source still has.
func (a *applier) revokeRoles(ctx context.Context) {
	for _, key := range sortedKeys(a.have.roles) {
		r := a.have.roles[key]
		about, state := subject("role", r.Name), roleFact(r.Name, r.RoleRequest)
		current := state == roleFact(r.Name, a.roles[r.Name]) && !a.changing[subject("provider", r.Provider)]
		if !current && a.have.lists(state) {
			a.mustChange(about, func() error { return a.client.DeleteRole(ctx, r.Name) })
			a.noteUpdate(about, "it is", "removed")
			delete(a.have.roles, key)
		}
	}
}

// putRoles creates the missing roles, and the providers that they need.
func (a *applier) putRoles(ctx context.Context) {
	used := map[string]bool{}
	for _, name := range sortedKeys(a.roles) {
		about, r := subject("role", name), a.roles[name]
		holder, provider := subject("user", r.User), subject("provider", r.Provider)
		_, exists := a.have.roles[fold(name)]
		switch {
		case a.err != nil:
		case a.refused[holder]:
			a.skip(about, "it needs %s, which was skipped", holder)
		case a.altered[provider] && !exists:
			a.skip(about, "it needs %s, which was changed here", provider)
		case !a.putProvider(ctx, r.Provider):
			a.skip(about, "it needs %s, which was skipped", provider)
		case exists || a.change(about, func() error { return errorOf(a.client.PutRole(ctx, name, r)) }):
			a.Roles++
			used[provider] = true
			if !exists {
				a.noteUpdate(about, "it is", "created")
			}
		}
	}
	a.Providers = len(used)
}

// putProvider reports whether the cluster has a provider, after writing it if it is outdated.
func (a *applier) putProvider(ctx context.Context, name string) bool {
	about := subject("provider", name)
	put := func() error { return errorOf(a.client.PutProvider(ctx, name, a.providers[name])) }
	if a.changing[about] && !a.refused[about] && a.change(about, put) {
		a.changing[about] = false
		a.noteUpdate(about, "it is", "written")
	}
	return !a.changing[about]
}
