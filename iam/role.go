package iam

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/iam/iamapi"
	"objstore/iam/oidc"
	"objstore/internal/oerr"
)

// PutProvider creates or replaces a provider. If its keys come from a new place, they are fetched
// first, so that a mistake shows now and not when a job starts.
func (a *Authority) PutProvider(ctx context.Context, name string, req ProviderRequest) (Provider, error) {
	const op = "iam.put_provider"
	p := &cluster.Provider{Name: strings.TrimSpace(name), Issuer: strings.TrimSpace(req.Issuer),
		Audiences: sortedSet(req.Audiences), KeysURL: strings.TrimSpace(req.KeysURL), CA: cluster.Bytes(req.CA)}
	if len(p.Audiences) == 0 || slices.Contains(p.Audiences, "") {
		return Provider{}, oerr.Errorf(op, oerr.InvalidArgument, "a provider needs an audience, and none may be empty")
	}
	var warnings []string
	if req.Keys != "" {
		keys, skipped, err := oidc.CompactKeys(req.Keys)
		if err != nil {
			return Provider{}, oerr.E(op, oerr.InvalidArgument, err)
		}
		p.Keys, warnings = cluster.Bytes(keys), skipped
	}
	if old := a.cfg.Source.View().Providers[foldName(name)]; old == nil || configOf(old) != configOf(p) {
		verifier, err := oidc.New(configOf(p), a.cfg.Now)
		if err == nil {
			err = verifier.Check(ctx)
		}
		if err != nil {
			return Provider{}, oerr.Errorf(op, oerr.InvalidArgument, "%s", err.Error())
		}
		warnings = append(warnings, verifier.Warnings()...)
	}
	args := new(cluster.IAMChange)
	args.Provider, args.KeepSessions = p, req.KeepSessions
	stored := providerOf(p)
	stored.Warnings = warnings
	return stored, a.change(ctx, cluster.OpPutProvider, args)
}

// DeleteProvider removes a provider that has no roles, or removes those too.
func (a *Authority) DeleteProvider(ctx context.Context, name string, withRoles bool) error {
	args := named(name)
	args.WithRoles = withRoles
	return a.change(ctx, cluster.OpDeleteProvider, args)
}

// PutRole creates or replaces a role.
func (a *Authority) PutRole(ctx context.Context, name string, req RoleRequest) (Role, error) {
	r := &cluster.Role{Name: strings.TrimSpace(name), Provider: foldName(req.Provider), User: foldName(req.User),
		Subjects: sortedSet(req.Subjects), MaxSession: cmp.Or(req.MaxSessionSeconds, seconds(DefaultSession))}
	for _, c := range req.Claims {
		r.Claims = append(r.Claims, cluster.RoleClaim{Name: strings.TrimSpace(c.Name), Value: strings.TrimSpace(c.Value),
			Pattern: c.Pattern && hasWildcard(c.Value)})
	}
	slices.SortStableFunc(r.Claims, func(a, b cluster.RoleClaim) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Value, b.Value))
	})
	if err := checkRole(r); err != nil {
		return Role{}, err
	}
	args := new(cluster.IAMChange)
	args.Role, args.KeepSessions = r, req.KeepSessions
	err := a.change(ctx, cluster.OpPutRole, args)
	return roleOf(a.cfg.Source.View(), r), err
}

func checkRole(r *cluster.Role) error {
	const op = "iam.put_role"
	matchesAll := func(pattern string) bool { return strings.Trim(pattern, "*?") == "" }
	incomplete := func(c cluster.RoleClaim) bool { return c.Name == "" || c.Value == "" }
	anySubject := len(r.Subjects) == 0 || slices.ContainsFunc(r.Subjects, matchesAll)
	narrows := func(c cluster.RoleClaim) bool { return !c.Pattern || !matchesAll(c.Value) }
	switch {
	case r.MaxSession < seconds(MinSession) || r.MaxSession > seconds(MaxSession):
		return oerr.Errorf(op, oerr.InvalidArgument, "a role's longest session must be %d to %d seconds",
			seconds(MinSession), seconds(MaxSession))
	case slices.Contains(r.Subjects, "") || slices.ContainsFunc(r.Claims, incomplete):
		return oerr.Errorf(op, oerr.InvalidArgument, "a subject, and a claim's name and value, must not be empty")
	case len(r.Claims) == 0 && slices.ContainsFunc(r.Subjects, matchesAll):
		return oerr.Errorf(op, oerr.InvalidArgument,
			"a subject of only wildcards would admit every token of the provider: narrow it, or add a claim")
	case anySubject && len(r.Claims) > 0 && !slices.ContainsFunc(r.Claims, narrows):
		return oerr.Errorf(op, oerr.InvalidArgument,
			"a pattern of only wildcards would admit every token that has the claim: narrow it, or add a subject or another claim")
	}
	return nil
}

func hasWildcard(text string) bool { return strings.ContainsAny(text, "*?") }

// claimWarning says why a condition will probably match no token, or returns "".
func claimWarning(c cluster.RoleClaim) string {
	switch text := c.Name + "=" + c.Value; {
	case !c.Pattern && hasWildcard(c.Value):
		return fmt.Sprintf("in the claim %.200q, * and ? are plain characters; for a pattern, use --claim-like", text)
	case oidc.IsScope(c.Name) && strings.Contains(c.Value, " "):
		return fmt.Sprintf("the claim %.200q matches only these scopes in this order; give --claim once for each scope", text)
	}
	return ""
}

// DeleteRole removes a role and ends its sessions.
func (a *Authority) DeleteRole(ctx context.Context, name string) error {
	return a.change(ctx, cluster.OpDeleteRole, named(name))
}

// CreateUserWithoutKey creates a user for roles to act as.
func (a *Authority) CreateUserWithoutKey(ctx context.Context, name string, change Change) (User, error) {
	args := arguments(name, change)
	args.UserID, args.NoKey = newUserID(), true
	if err := a.change(ctx, cluster.OpCreateUser, args); err != nil {
		return User{}, err
	}
	return a.user(name)
}

// sortedSet gives a list one form. Storing the same terms again then ends no session.
func sortedSet(items []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(trimAll(items))))
}

func seconds(d time.Duration) int64 { return int64(d / time.Second) }

func providerOf(p *cluster.Provider) Provider {
	return Provider{Name: p.Name, Issuer: p.Issuer,
		Audiences: slices.Clone(p.Audiences), Keys: string(p.Keys), KeysURL: p.KeysURL, CA: string(p.CA)}
}

func roleOf(v *cluster.View, r *cluster.Role) Role {
	role := Role{Name: r.Name, ARN: iamapi.RoleARNPrefix + r.Name,
		Provider: r.Provider, User: r.User, Subjects: slices.Clone(r.Subjects), MaxSessionSeconds: r.MaxSession}
	if p, u := v.Providers[r.Provider], v.Users[r.User]; p != nil && u != nil {
		role.Provider, role.User = p.Name, u.Name
	}
	for _, c := range r.Claims {
		role.Claims = append(role.Claims, iamapi.Claim(c))
		if warning := claimWarning(c); warning != "" {
			role.Warnings = append(role.Warnings, warning)
		}
	}
	return role
}
