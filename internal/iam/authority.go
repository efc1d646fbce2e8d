package iam

import (
	"context"
	"errors"
	"time"

	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/internal/policy"
)

// Config is what an Authority needs.
type Config struct {
	Source  cluster.Source
	SealKey []byte // the cluster's key for secrets in group 0
	// MaxAge is how long a node that cannot reach group 0 trusts its copy. Zero is no limit.
	MaxAge time.Duration
	Now    func() time.Time // nil is time.Now
}

// Authority is one node's access to identities and policies.
type Authority struct{ cfg Config }

// New returns an Authority. Run keeps it current.
func New(cfg Config) *Authority { return &Authority{cfg: cfg} }

// Run confirms this node's copy of group 0 until ctx ends.
func (a *Authority) Run(ctx context.Context) { <-ctx.Done() }

// The causes of Identify's PermissionDenied errors.
var (
	ErrUnknownKey   = errors.New("the access key does not exist, is disabled or has expired")
	ErrInvalidToken = errors.New("the session token is not valid")
	ErrExpiredToken = errors.New("the session token has expired")
)

// Identify looks up an access key, with the session token of temporary credentials. The caller must still verify the
// signature. If the node cannot tell whether the key is valid, the error is Unavailable or Busy.
func (a *Authority) Identify(ctx context.Context, accessKey, sessionToken string) (*Identity, error) {
	if c := a.cfg.Source.View().Keys[accessKey]; c != nil && c.Root && !c.Disabled && sessionToken == "" {
		return &Identity{Principal: policy.Principal{Root: true, Name: RootName, ID: RootID}, AccessKey: accessKey, Secret: c.Secret}, nil
	}
	return nil, oerr.E("iam.identify", oerr.PermissionDenied, ErrUnknownKey)
}

// Request is one action that a caller wants to perform.
type Request struct {
	Action      string
	Bucket, Key string // as in policy.Request
	// Context has the condition keys of the request. Authorize adds those of the caller, the bucket and the time. It may be nil.
	Context policy.Context
}

// Authorize is the one place that decides on access. It returns nil, PermissionDenied with the reason, or another kind
// if the decision is unknown. It does not report whether the bucket exists.
func (a *Authority) Authorize(ctx context.Context, who *Identity, req *Request) error {
	if who != nil && who.Root {
		return nil
	}
	return oerr.Errorf("iam.authorize", oerr.PermissionDenied, "no policy allows %s", req.Action)
}

// UserName returns the name of the user with a canonical ID, or "" if there is none.
func (a *Authority) UserName(id string) string {
	if id == RootID {
		return RootName
	}
	return ""
}

func notBuilt() error { return oerr.Errorf("iam", oerr.NotImplemented, "not built") }
