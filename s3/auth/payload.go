package auth

import (
	"encoding/hex"

	"objstore/s3/apierr"
)

// MaxHashedBody is the largest body, in bytes, for which Request.HashBody is called.
const MaxHashedBody = 1 << 20

// inferPayload verifies a V4 request without x-amz-content-sha256 and returns the payload hash that it was signed with.
// curl 7.88 signs the hash of a --data-binary body, and that of an empty body in every other case.
func (c *claim) inferPayload(g *Grant, r *Request) (string, error) {
	const fix = "Send the header (curl: -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD')."
	length := r.HTTP.ContentLength
	err := c.check(g, r, EmptySHA256)
	switch {
	case err == nil && length == 0:
		return EmptySHA256, nil
	case err == nil:
		// curl -T. Accepting it would let anyone who saw a request without a body replay it with a body of their own.
		return "", apierr.Errorf(apierr.InvalidRequest, "The request has a body, but it is signed for an empty one and has no x-amz-content-sha256. %s", fix)
	case c.check(g, r, unsignedPayload) == nil:
		return unsignedPayload, nil
	case length == 0 || apierr.From(err).Code != apierr.SignatureDoesNotMatch:
		return "", err
	case r.HashBody == nil:
		return "", apierr.Errorf(apierr.InvalidRequest, "A request with a body requires x-amz-content-sha256.")
	case length < 0 || length > MaxHashedBody:
		return "", apierr.Errorf(apierr.InvalidRequest, "A body of unknown length or over %d bytes requires x-amz-content-sha256. %s", MaxHashedBody, fix)
	}
	sum, err := r.HashBody()
	if err != nil {
		return "", apierr.From(err)
	}
	payload := hex.EncodeToString(sum[:])
	return payload, c.check(g, r, payload)
}
