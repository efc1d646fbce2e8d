package s3

import (
	"bytes"
	"crypto/sha256"
	"io"
	"slices"
	"time"

	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// bufferedBodyLimit is how many requests may hold a body that was read before authentication. Each takes up to
// auth.MaxHashedBody and a request slot, so most slots stay free for others.
func bufferedBodyLimit(maxRequests int) int { return min(32, max(1, maxRequests/4)) }

// authenticate verifies the request's signature and sets q.grant.
func (q *request) authenticate(path string) error {
	var err error
	q.grant, err = q.h.auth.VerifyRequest(q.ctx(), &auth.Request{HTTP: q.r, Path: path, Query: q.query,
		VirtualBucket: virtualBucket(q.r.Host, q.h.cfg.Domain), HashBody: q.hashBody})
	if err != nil {
		if q.grant != nil { // the key exists, but the caller is not its user
			q.grant = &auth.Grant{AccessKey: q.grant.AccessKey}
		}
		return err
	}
	q.grant.RestoreContentHeaders(q.r.Header)
	return nil
}

// hashBody reads the whole body, leaves a copy for the handler and returns its SHA-256.
func (q *request) hashBody() (sum [sha256.Size]byte, err error) {
	select {
	case q.h.bufferedBodies <- struct{}{}:
		q.buffered = true
	default:
		return sum, apierr.Errorf(apierr.SlowDown, "Too many uploads without x-amz-content-sha256 are in progress. Retry, or send that header.")
	}
	wire := &bodyReader{body: q.r.Body, w: q.w, idle: q.h.cfg.IdleTimeout}
	timeout := time.AfterFunc(strangerTime, wire.Interrupt)
	body := make([]byte, q.r.ContentLength)
	_, err = io.ReadFull(wire, body)
	if !timeout.Stop() {
		return sum, apierr.Errorf(apierr.RequestTimeout, "A body without x-amz-content-sha256 must arrive within %v. Send that header.", strangerTime)
	}
	if err != nil {
		return sum, err
	}
	q.r.Body = io.NopCloser(bytes.NewReader(body))
	return sha256.Sum256(body), nil
}

// releaseBody undoes hashBody's reservation, if there is one.
func (q *request) releaseBody() {
	if q.buffered {
		<-q.h.bufferedBodies
	}
}

// checkV2Operation refuses a Signature V2 request whose operation was selected by a parameter outside the signature.
// Whoever holds the URL could have added that parameter.
func (q *request) checkV2Operation() error {
	if !q.grant.SigV2 {
		return nil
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
