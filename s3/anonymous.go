package s3

import (
	"slices"
	"strings"

	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/rdma"
)

// credentialParams are the parts of a presigned URL. A request with any of them was meant to be signed.
var credentialParams = patterns{"x-amz-algorithm", "x-amz-credential", "x-amz-signature", "x-amz-signedheaders", "x-amz-date",
	"x-amz-expires", "x-amz-security-token", "awsaccesskeyid", "signature"}

// identify sets q.grant for a signed or an anonymous request, and takes a request slot.
func (q *request) identify(path string) error {
	if l := q.localReader(); l != nil {
		return q.identifyLocal(l)
	}
	if !auth.Anonymous(q.r.Header, q.query) || q.r.Header["X-Amz-Security-Token"] != nil ||
		slices.ContainsFunc(q.query, func(p auth.Param) bool { return credentialParams.match(p.Name) }) {
		return q.authenticate(path)
	}
	if !q.servesAnonymous() {
		return apierr.New(apierr.AccessDenied)
	}
	grant := &auth.Grant{Mode: auth.Unsigned}
	if payload := q.r.Header.Get("X-Amz-Content-Sha256"); payload != "" {
		var err error
		if grant.Mode, grant.SHA256, err = auth.ParseMode(payload); err != nil {
			return err
		}
		if grant.Mode == auth.StreamSigned || grant.Mode == auth.StreamSignedTrailer {
			return apierr.Errorf(apierr.AccessDenied, "A body with signed chunks needs a signed request.")
		}
	}
	q.grant = grant
	return q.takeSlot()
}

// servesAnonymous reports whether a bucket policy could allow the request.
func (q *request) servesAnonymous() bool {
	return q.bucket != "" && q.op != nil && q.op.action != "" && q.op.name != "CreateBucket"
}

// anonymous reports whether the caller has shown no valid credentials.
func (q *request) anonymous() bool { return q.grant == nil || q.grant.AccessKey == "" }

// checkAnonymous refuses what no bucket policy can allow an anonymous caller.
func (q *request) checkAnonymous() error {
	if !q.servesAnonymous() {
		return apierr.New(apierr.AccessDenied)
	}
	if rdma.Requested(q.r.Header) {
		return apierr.Errorf(apierr.AccessDenied, "RDMA requires a signed request.")
	}
	for _, p := range q.query {
		if strings.HasPrefix(p.Name, "response-") && slices.Contains(q.op.known, p.Name) {
			return apierr.Errorf(apierr.InvalidRequest, "Request specific response headers cannot be used for anonymous GET requests.")
		}
	}
	if !q.op.keysInBody() {
		return nil
	}
	if bucket := q.h.deps.Authority.CachedBucket(q.bucket); bucket == nil || bucket.Policy == "" {
		return q.require(q.ownPermission(q.op.action)) // no key can be allowed, so the body is not worth reading
	}
	return nil
}
