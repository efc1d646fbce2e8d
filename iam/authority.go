package iam

import (
	"context"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam/oidc"
	"objstore/internal/ident"
)

// Config is what an Authority needs.
type Config struct {
	Source cluster.Source
	Keys   func() pki.Keyring // the node's current keys, which seal secrets and session tokens
	// MaxAge is how long a node that cannot reach group 0 trusts its copy. Zero is no limit.
	MaxAge time.Duration
	// Now is the wall clock for expiry and conditions; nil is time.Now. MaxAge always uses the monotonic clock.
	Now func() time.Time
}

// Authority is one node's access to identities and policies.
type Authority struct {
	cfg   Config
	fresh *freshness

	// Reads of group 0 that requests may wait for. Anyone can cause these, so they get few places.
	// Known callers need none: the request slots of each port bound them, and do so fairly.
	unknownKeys, anonymous limiter

	identities     cache[string, keyIdentity] // by access key
	sessions       cache[string, *session]    // by token
	policies       cache[string, compiled]    // by folded name
	bucketPolicies cache[ident.ID, compiled]
	verifiers      verifiers
	evaluations    evaluationPool
	grantActions   map[string]bool
}

// New returns an Authority. Run keeps it current.
func New(cfg Config) *Authority {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	a := &Authority{cfg: cfg, fresh: newFreshness(cfg.Source), grantActions: grantActions(),
		unknownKeys: make(limiter, 16), anonymous: make(limiter, 16)}
	// The caches of rows have room for all that group 0 can hold.
	a.identities.limit = 2 * cluster.MaxKeys
	a.policies.limit = 2 * cluster.MaxDirectoryBytes
	a.bucketPolicies.limit = 2 * cluster.MaxAccessBytes
	a.sessions.limit = 4 << 20
	a.verifiers.mu.byProvider = map[string]*oidc.Verifier{}
	return a
}

// Run confirms this node's copy of group 0 until ctx ends.
func (a *Authority) Run(ctx context.Context) { a.fresh.run(ctx) }

// ConfirmedWithin reports whether this node's copy of group 0 has every change that is older than age.
func (a *Authority) ConfirmedWithin(age time.Duration) bool {
	return a.fresh.confirmedAfter(a.fresh.now() - age)
}

// UserName returns the name of the user with a canonical ID, or "" if there is none.
func (a *Authority) UserName(id string) string {
	if id == RootID {
		return RootName
	}
	if u := a.cfg.Source.View().UsersByID[id]; u != nil {
		return u.Name
	}
	return ""
}
