package s3

import (
	"bytes"
	"crypto/sha256"
	"io"
	"slices"

	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// bufferedBodyLimit is how many long bodies may be read before authentication, and how many may be
// kept after it. Each takes up to auth.MaxHashedBody.
func bufferedBodyLimit(maxRequests int) int { return min(32, max(1, maxRequests/4)) }

// authenticate verifies the request's signature, sets q.grant and takes a request slot.
func (q *request) authenticate(path string) error {
	var err error
	q.grant, err = q.h.auth.VerifyRequest(q.ctx(), &auth.Request{HTTP: q.r, Path: path, Query: q.query,
		VirtualBucket: virtualBucket(q.r.Host, q.h.cfg.Domain), HashBody: q.hashBody})
	defer func() { q.hashed = nil }() // a refusal can take long, and must not keep it
	if err != nil {
		if q.grant != nil { // the key exists, but the caller is not its user
			q.grant = &auth.Grant{AccessKey: q.grant.AccessKey}
		}
		return err
	}
	q.grant.RestoreContentHeaders(q.r.Header)
	if err := q.takeSlot(); err != nil || q.hashed == nil {
		return err
	}
	return q.keepBody(q.hashed)
}

// hashBody reads the whole body into q.hashed and returns its SHA-256.
func (q *request) hashBody() (sum [sha256.Size]byte, err error) {
	wire := &bodyReader{body: q.r.Body, w: q.w, idle: q.h.cfg.IdleTimeout}
	err = q.readUnverified(wire, "A body without x-amz-content-sha256", func(r io.Reader) (err error) {
		q.hashed, err = io.ReadAll(io.LimitReader(r, q.r.ContentLength))
		return err
	})
	if err != nil {
		q.body = wire // the refusal does not wait for the rest of an interrupted body
		return sum, err
	}
	return sha256.Sum256(q.hashed), nil
}

// keepBody lets the handler read a body that hashBody has consumed.
func (q *request) keepBody(body []byte) error {
	if len(body) > shortBody {
		var ok bool
		if q.buffered, ok = q.h.bufferedBodies.TryAcquire(q.caller.Caller, 1); !ok {
			return apierr.Errorf(apierr.SlowDown,
				"Too many uploads without x-amz-content-sha256 are in progress. Retry, or send that header.")
		}
	}
	q.r = q.r.WithContext(q.r.Context()) // a copy, because net/http keeps the original for longer
	q.r.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}

// checkV2Operation refuses a Signature V2 request whose operation was selected by a parameter outside the signature.
// Whoever holds the URL could have added that parameter. A listing's prefix is outside the signature too.
func (q *request) checkV2Operation() error {
	if !q.grant.SigV2 {
		return nil
	}
	if q.grant.Presigned && slices.Contains(q.op.known, "prefix") {
		return apierr.Errorf(apierr.AccessDenied, "A Signature Version 2 URL cannot be used for %s, because its holder could change the prefix. "+
			`Sign it with Version 4: in boto3, pass Config(signature_version="s3v4").`, q.op.name)
	}
	if q.r.Header["X-Amz-Object-Attributes"] != nil && q.op.name != "GetObjectAttributes" { // the holder may have removed ?attributes
		return apierr.Errorf(apierr.AccessDenied, "This Signature Version 2 request was signed for GetObjectAttributes, not for %s.", q.op.name)
	}
	covered := slices.DeleteFunc(slices.Clone(q.query), func(p auth.Param) bool {
		switch p.Name {
		case "list-type": // only changes the format of a listing
			return false
		case "attributes": // the signed header shows that the signer meant this operation
			return !q.grant.Signed("X-Amz-Object-Attributes")
		}
		return !auth.IsV2Subresource(p.Name)
	})
	if q.h.routes.match(q.level(), q.r.Method, covered, q.r.Header) != q.op {
		return apierr.Errorf(apierr.AccessDenied, "Signature Version 2 does not cover the query parameter that selects %s; use Version 4.", q.op.name)
	}
	return nil
}
