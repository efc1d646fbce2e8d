package auth

import (
	"context"
	"encoding/hex"

	"objstore/s3/apierr"
)

const stsService = "sts"

// VerifySTS verifies a request that is signed for STS, with Signature Version 4 in the Authorization header. The signature
// must cover the body, so r.HashBody is required. It is called for a body of any size, once the access key is known to
// exist. Every region is accepted, because STS clients often sign for the global endpoint's region or for none.
func (v *Verifier) VerifySTS(ctx context.Context, r *Request) (*Grant, error) {
	header := r.HTTP.Header
	if s, err := schemeOf(header, r.Query); err != nil || s != v4Header {
		return nil, apierr.Errorf(apierr.AuthorizationHeaderMalformed, "An STS request needs one Authorization header with Signature Version 4.")
	}
	c, err := parseHeader(header.Get("Authorization"), "", stsService)
	if err != nil {
		return nil, err
	}
	iso, err := headerTime(header)
	if err != nil {
		return nil, err
	}
	if err := c.setTime(iso, apierr.AuthorizationHeaderMalformed); err != nil {
		return nil, err
	}
	if err := c.fresh(v.now()); err != nil {
		return nil, err
	}
	token, err := sessionToken(header, r.Query)
	if err != nil {
		return nil, err
	}
	grant := &Grant{AccessKey: c.accessKey, Mode: Literal, iso: c.iso, scope: c.scope, claim: c}
	secret, err := v.secret(ctx, grant, token)
	if err != nil {
		return nil, err
	}
	if grant.SHA256, err = r.HashBody(); err != nil {
		return nil, err
	}
	payload := hex.EncodeToString(grant.SHA256[:])
	if stated := header.Get("X-Amz-Content-Sha256"); stated != "" && stated != payload {
		return nil, apierr.Errorf(apierr.SignatureDoesNotMatch, "The signature of an STS request must cover its body. Omit x-amz-content-sha256, or send the body's SHA-256.")
	}
	grant.key = signingKey(secret, c.day, c.region, stsService) // never cached: the cache holds S3's keys
	if err := c.check(grant, r, payload); err != nil {
		return nil, err
	}
	return grant, nil
}
