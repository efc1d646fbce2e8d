package iam

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/iam/oidc"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// IdentifyWeb returns the identity that a provider's token has in a role, for NewSession. The role
// alone selects the provider. A refusal is PermissionDenied, with one of package oidc's errors as
// its cause if the token could not be verified.
func (a *Authority) IdentifyWeb(ctx context.Context, role, token string) (*Identity, *oidc.Token, error) {
	unconfirmed := a.confirmRoles(ctx)
	if err := a.Stale(); err != nil {
		return nil, nil, err
	}
	who, verified, err := a.identifyWeb(ctx, a.cfg.Source.View(), role, token)
	if err != nil {
		return nil, nil, cmp.Or(unconfirmed, err)
	}
	return who, verified, nil
}

// confirmRoles updates this node's copy of group 0. A session from an outdated role would be invalid
// at once, and its client would keep it until it expires. After an error, the copy may still admit
// tokens for as long as it does access keys, but a refusal is not certain.
func (a *Authority) confirmRoles(ctx context.Context) error {
	if a.fresh.retrying() {
		return oerr.Errorf("iam.identify_web", oerr.Unavailable, "cannot reach the configuration group (group 0)")
	}
	_, err := a.current(ctx)
	return err
}

func (a *Authority) identifyWeb(ctx context.Context, v *cluster.View, role, raw string) (*Identity, *oidc.Token, error) {
	const op = "iam.identify_web"
	r := v.Roles[foldName(role)]
	if r == nil || v.Providers[r.Provider] == nil {
		return nil, nil, oerr.Errorf(op, oerr.PermissionDenied, "there is no role %.64q", role)
	}
	token, err := a.verify(ctx, v, r.Provider, raw)
	if err != nil {
		return nil, nil, err
	}
	if err := checkAdmission(v, r, token); err != nil {
		if names := claimNames(r); len(names) > 0 {
			err = fmt.Errorf("%w; in the token, %s", err, token.Describe(names))
		}
		return nil, nil, oerr.E(op, oerr.PermissionDenied, err)
	}
	return roleIdentity(r, v.Users[r.User], token.Subject), token, nil
}

// verify checks a token of a provider that exists in v.
func (a *Authority) verify(ctx context.Context, v *cluster.View, provider, raw string) (*oidc.Token, error) {
	const op = "iam.identify_web"
	verifier, err := a.verifiers.get(v, provider, a.cfg.Now)
	if err != nil {
		return nil, oerr.Errorf(op, oerr.Internal, "provider %s must be replaced: %w", provider, err)
	}
	token, err := verifier.Verify(ctx, raw, v.Providers[provider].Audiences)
	if err != nil {
		return nil, oerr.E(op, oerr.PermissionDenied, err)
	}
	return token, nil
}

// checkAdmission says why a verified token of the role's provider may not assume the role.
func checkAdmission(v *cluster.View, r *cluster.Role, token *oidc.Token) error {
	matches := func(pattern string) bool { return policy.Like(pattern, token.Subject) }
	if len(r.Subjects) > 0 && !slices.ContainsFunc(r.Subjects, matches) {
		return fmt.Errorf("subject %q may not assume role %s", token.Subject, r.Name)
	}
	for _, c := range r.Claims {
		fits := func(value string) bool { return value == c.Value || (c.Pattern && policy.Like(c.Value, value)) }
		if !slices.ContainsFunc(token.Values(c.Name), fits) {
			return fmt.Errorf("subject %q lacks the value of claim %q that role %s needs", token.Subject, c.Name, r.Name)
		}
	}
	if u := v.Users[r.User]; u == nil || u.Disabled {
		return fmt.Errorf("subject %q cannot assume role %s, because its user is disabled", token.Subject, r.Name)
	}
	return nil
}

// claimNames returns the claims that the roles name, sorted.
func claimNames(roles ...*cluster.Role) (names []string) {
	for _, r := range roles {
		for _, c := range r.Claims {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// NamedClaims returns the claims that a provider's roles name, sorted.
func (a *Authority) NamedClaims(provider string) []string {
	key := foldName(provider)
	roles := slices.Collect(maps.Values(a.cfg.Source.View().Roles))
	return claimNames(slices.DeleteFunc(roles, func(r *cluster.Role) bool { return r.Provider != key })...)
}

// WebProvider returns a provider's verifier and audiences, for a browser's sign-in.
func (a *Authority) WebProvider(ctx context.Context, name string) (verifier *oidc.Verifier, audiences []string, _ error) {
	err := a.checkView(ctx, func(v *cluster.View) (err error) {
		p := v.Providers[foldName(name)]
		if p == nil {
			return noProvider(name)
		}
		audiences = slices.Clone(p.Audiences)
		verifier, err = a.verifiers.get(v, foldName(name), a.cfg.Now)
		return err
	})
	return verifier, audiences, err
}

func noProvider(name string) error {
	return oerr.Errorf("iam.provider", oerr.NoSuchEntity, "there is no provider %.64q", name)
}

// RolesFor verifies a provider's token, and lists the roles that admit it, by name. It grants
// nothing: IdentifyWeb decides again.
func (a *Authority) RolesFor(ctx context.Context, provider, raw string) (roles []Role, _ *oidc.Token, _ error) {
	unconfirmed := a.confirmRoles(ctx)
	if err := a.Stale(); err != nil {
		return nil, nil, err
	}
	v, key := a.cfg.Source.View(), foldName(provider)
	if v.Providers[key] == nil {
		return nil, nil, cmp.Or(unconfirmed, noProvider(provider))
	}
	token, err := a.verify(ctx, v, key, raw)
	if err != nil {
		return nil, nil, cmp.Or(unconfirmed, err)
	}
	for _, name := range slices.Sorted(maps.Keys(v.Roles)) {
		if r := v.Roles[name]; r.Provider == key && checkAdmission(v, r, token) == nil {
			roles = append(roles, roleOf(v, r))
		}
	}
	if len(roles) == 0 && unconfirmed != nil {
		return nil, nil, unconfirmed
	}
	return roles, token, nil
}

func roleIdentity(r *cluster.Role, u *cluster.User, subject string) *Identity {
	return &Identity{Name: u.Name, ID: u.ID, RDMANetworks: u.RDMANetworks,
		Role: r.Name, Subject: subject, holder: "role/" + r.Name + "/" + subject,
		key: keyRef{role: cluster.FoldName(r.Name), generation: r.Generation, userID: u.ID}}
}

// Holder is the caller's access key, or role/ROLE/SUBJECT for a role's session. Unlike that
// session's access key, it stays the same after a renewal.
func (who *Identity) Holder() string { return cmp.Or(who.holder, who.AccessKey) }

// verifiers keeps one verifier for each provider, and with it the keys that it has fetched.
type verifiers struct {
	mu struct {
		sync.Mutex
		byProvider map[string]*oidc.Verifier
	}
}

func (c *verifiers) get(v *cluster.View, provider string, now func() time.Time) (*oidc.Verifier, error) {
	cfg := configOf(v.Providers[provider])
	c.mu.Lock()
	defer c.mu.Unlock()
	if known := c.mu.byProvider[provider]; known != nil && known.Config() == cfg {
		return known, nil
	}
	verifier, err := oidc.New(cfg, now)
	if err == nil {
		maps.DeleteFunc(c.mu.byProvider, func(name string, _ *oidc.Verifier) bool { return v.Providers[name] == nil })
		c.mu.byProvider[provider] = verifier
	}
	return verifier, err
}

func configOf(p *cluster.Provider) oidc.Config {
	return oidc.Config{Issuer: p.Issuer, Keys: string(p.Keys), KeysURL: p.KeysURL, CA: string(p.CA)}
}
