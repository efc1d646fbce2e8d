package client

import (
	"context"
	"errors"
	"net/http"
	"os"
	"time"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

// Credentials are an access key with its secret and, if they are temporary, their session token.
type Credentials struct {
	AccessKey, SecretKey, SessionToken string
	Expires                            time.Time // zero is never
}

// CredentialSource supplies credentials that change while a Client runs.
type CredentialSource struct {
	// Fetch is called before the first request, five minutes before the credentials expire (or
	// halfway, if that is later), and when a node refuses them. A Client makes one call at a time,
	// in the background, and uses the old credentials for as long as they are valid. The context
	// ends after 30 s or at Close, which waits for the call.
	Fetch func(context.Context) (Credentials, error)
}

// errNoCredentials marks a request that was not sent because it could not be signed.
var errNoCredentials = errors.New("no valid credentials")

func (c *Client) newSource() (*sigv4.Source, error) {
	cfg := c.cfg
	fixed := sigv4.Credentials{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey, SessionToken: cfg.SessionToken}
	switch keyless := cfg.Credentials == nil && fixed == (sigv4.Credentials{}); {
	case cfg.WebIdentity != nil && !keyless:
		return nil, errors.New("set either WebIdentity or other credentials, not both")
	case cfg.WebIdentity != nil:
		return c.webIdentitySource(*cfg.WebIdentity)
	case keyless && os.Getenv(envTokenFile) != "":
		return c.webIdentitySource(WebIdentity{})
	case cfg.Credentials == nil && (cfg.AccessKey == "" || cfg.SecretKey == ""):
		return nil, errors.New("an access key and a secret key are required, or AWS_ROLE_ARN and " + envTokenFile)
	case cfg.Credentials == nil:
		return sigv4.NewSource(cfg.Region, fixed, nil), nil
	case fixed != sigv4.Credentials{}:
		return nil, errors.New("set either Credentials or AccessKey, SecretKey and SessionToken, not both")
	case cfg.Credentials.Fetch == nil:
		return nil, errors.New("set the Fetch function of Credentials")
	}
	return sigv4.NewSource(cfg.Region, fixed, func(ctx context.Context) (sigv4.Credentials, error) {
		c, err := cfg.Credentials.Fetch(ctx)
		return sigv4.Credentials(c), err
	}), nil
}

// withCredentials runs an attempt under one identity, and once more if the node refuses that one
// and there is a newer one.
func (c *Client) withCredentials(ctx context.Context, q call, try attempt) (err error) {
	if q.identity, err = c.credentials.Current(ctx); err != nil {
		return oerr.Errorf("client.request", oerr.PermissionDenied, "%w: %w", errNoCredentials, err)
	}
	err = try(ctx, q)
	e, answered := errors.AsType[*Error](err)
	if !answered || errors.Is(err, ErrNotRevoked) {
		return err
	}
	// The answer to a HEAD has no body that would name the cause.
	unexplained := q.method == http.MethodHead && (e.Status == http.StatusBadRequest || e.Status == http.StatusForbidden)
	if !unexplained && !sigv4.RefusesCredentials(e.Code) {
		return err
	}
	if q.identity = c.credentials.Replace(ctx, q.identity); q.identity == nil {
		return err
	}
	return try(ctx, q)
}
