package iam

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/internal/oidc"
	"objstore/internal/policy"
)

// IdentifyWeb returns the identity that a provider's token has in a role, for NewSession. The role
// alone selects the provider. A refusal is PermissionDenied, with one of package oidc's errors as
// its cause if the token could not be verified.
func (a *Authority) IdentifyWeb(ctx context.Context, role, token string) (*Identity, *oidc.Token, error) {
	// A session from an outdated role would be invalid at once, and its client would keep it until
	// it expires. Without group 0, the copy serves for as long as it does for access keys.
	var unconfirmed error = oerr.Errorf("iam.identify_web", oerr.Unavailable, "cannot reach the configuration group (group 0)")
	if !a.fresh.retrying() {
		_, unconfirmed = a.current(ctx)
	}
	if err := a.Stale(); err != nil {
		return nil, nil, err
	}
	who, verified, err := a.identifyWeb(ctx, a.cfg.Source.View(), role, token)
	if err != nil {
		return nil, nil, cmp.Or(unconfirmed, err)
	}
	return who, verified, nil
}

func (a *Authority) identifyWeb(ctx context.Context, v *cluster.View, role, raw string) (*Identity, *oidc.Token, error) {
	const op = "iam.identify_web"
	if err := v.Require(format.WebIdentity, webIdentityFeature); err != nil {
		return nil, nil, err
	}
	r := v.Roles[foldName(role)]
	if r == nil || v.Providers[r.Provider] == nil {
		return nil, nil, oerr.Errorf(op, oerr.PermissionDenied, "there is no role %.64q", role)
	}
	verifier, err := a.verifiers.get(v, r.Provider, a.cfg.Now)
	if err != nil {
		return nil, nil, oerr.Errorf(op, oerr.Internal, "provider %s must be replaced: %w", r.Provider, err)
	}
	token, err := verifier.Verify(ctx, raw, v.Providers[r.Provider].Audiences)
	if err != nil {
		return nil, nil, oerr.E(op, oerr.PermissionDenied, err)
	}
	matches := func(pattern string) bool { return policy.Like(pattern, token.Subject) }
	if len(r.Subjects) > 0 && !slices.ContainsFunc(r.Subjects, matches) {
		return nil, nil, oerr.Errorf(op, oerr.PermissionDenied, "subject %q may not assume role %s", token.Subject, r.Name)
	}
	for _, c := range r.Claims {
		if !token.Has(c.Name, c.Value) {
			return nil, nil, oerr.Errorf(op, oerr.PermissionDenied,
				"subject %q lacks the value of claim %q that role %s needs", token.Subject, c.Name, r.Name)
		}
	}
	u := v.Users[r.User]
	if u == nil || u.Disabled {
		return nil, nil, oerr.Errorf(op, oerr.PermissionDenied,
			"subject %q cannot assume role %s, because its user is disabled", token.Subject, r.Name)
	}
	return roleIdentity(r, u, token.Subject), token, nil
}

func roleIdentity(r *cluster.Role, u *cluster.User, subject string) *Identity {
	return &Identity{Principal: policy.Principal{Name: u.Name, ID: u.ID}, RDMANetworks: u.RDMANetworks,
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
