package httpserver

import (
	"errors"
	"net/http"

	"objstore/admin/server"
	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/base/fair"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// rotatedHint tells the holder of an outdated credentials.json what to do.
const rotatedHint = "If the root key was rotated, put the new key into the credentials.json of --dir, " +
	"or use --endpoint with the key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."

// adminGuard authenticates and authorizes the requests of the admin port.
type adminGuard struct {
	verifier  *auth.Verifier
	authority *iam.Authority
}

// authorize implements server.Config.Authorize.
func (g adminGuard) authorize(r *http.Request, action string) (server.Caller, error) {
	const op = "admin.auth"
	q, err := auth.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return server.Caller{}, oerr.E(op, oerr.InvalidArgument, err)
	}
	grant, err := g.verifier.Verify(r.Context(), r, r.URL.EscapedPath(), q)
	if err != nil {
		return unauthenticated(apierr.From(err))
	}
	who := grant.Identity
	fair.ClaimConnection(r.Context(), who.Name)
	caller := server.Caller{User: who.Name, AccessKey: grant.AccessKey, Root: who.Root && !who.Temporary,
		Role: who.Role, Subject: who.Subject}
	if grant.Mode == auth.Literal {
		caller.BodySHA256 = grant.SHA256
	}
	if grant.Presigned { // it was made for whoever has the URL, who is no administrator
		return caller, oerr.Errorf(op, oerr.PermissionDenied, "a presigned URL may not administer")
	}
	caller.Permit = adminPermit{g.authority, who, r, action}
	if action == server.ActionUsage {
		return caller, g.authority.AuthorizeUsage(r.Context(), who, r.URL.Query().Get("name"), listingContext{requestContext{r}, ""})
	}
	return caller, g.authority.Authorize(r.Context(), who, &iam.Request{Action: action, Context: requestContext{r}})
}

// adminPermit implements server.Permit with this node's copy of group 0.
type adminPermit struct {
	authority *iam.Authority
	who       *iam.Identity
	r         *http.Request
	action    string
}

func (p adminPermit) Revoked() error {
	req := &iam.Request{Action: p.action, Context: requestContext{p.r}, Optional: true}
	if err := p.authority.Authorize(p.r.Context(), p.who, req); oerr.Is(err, oerr.PermissionDenied) {
		return err
	}
	return nil
}

// MayList reports whether the caller could list an object of the bucket with this ID. It asks as the
// S3 port does before it admits that a key is missing. Unknown is no.
func (p adminPermit) MayList(bucket string, id ident.ID, key string, budget *policy.Budget) bool {
	err := p.authority.Authorize(p.r.Context(), p.who, &iam.Request{Action: "s3:ListBucket", Bucket: bucket,
		Context: listingContext{requestContext{p.r}, key}, Optional: true, Budget: budget})
	return err == nil && p.authority.CachedBucketID(bucket) == id
}

// listingContext supplies the condition keys of a listing that an admin request stands for.
type listingContext struct {
	requestContext
	prefix string
}

// Values implements policy.Context.
func (c listingContext) Values(key string) ([]string, error) {
	switch key {
	case policy.KeyPrefix:
		if c.prefix == "" {
			return nil, nil
		}
		return []string{c.prefix}, nil
	case policy.KeyTLSVersion:
		version, err := forwarded.Of(c.r).TLSVersion()
		if version == "" {
			return nil, err
		}
		return []string{version}, err
	}
	return c.requestContext.Values(key)
}

// unauthenticated returns the access key that a refused request claimed, and the error for its sender.
func unauthenticated(refusal *apierr.Error) (server.Caller, error) {
	var caller server.Caller
	for _, field := range refusal.Fields {
		if field.Name == "AWSAccessKeyId" {
			caller.AccessKey = field.Value
		}
	}
	switch {
	case refusal.Code.Status() == http.StatusServiceUnavailable:
		return caller, oerr.E("admin.auth", oerr.Unavailable, refusal)
	case refusal.Code == apierr.InvalidAccessKeyID:
		// The cause is left out: it could say whether a key is unknown or only disabled.
		return caller, oerr.E("admin.auth", oerr.PermissionDenied, errors.New(refusal.Code.String()+": "+refusal.Text()+" "+rotatedHint))
	}
	return caller, oerr.E("admin.auth", oerr.PermissionDenied, refusal)
}

// requestContext supplies the condition keys of an admin request.
type requestContext struct{ r *http.Request }

// Values implements policy.Context.
func (c requestContext) Values(key string) ([]string, error) {
	switch key {
	case "aws:sourceip":
		addr, err := forwarded.Of(c.r).SourceIP()
		return []string{addr}, err
	case "aws:securetransport":
		secure, err := forwarded.Of(c.r).SecureTransport()
		return []string{secure}, err
	case "aws:useragent":
		return c.r.Header.Values("User-Agent"), nil
	case "aws:referer":
		return c.r.Header.Values("Referer"), nil
	}
	return nil, nil
}
