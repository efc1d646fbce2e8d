package auth

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"objstore/s3/apierr"
)

// The headers that arrive are not always those that were signed: CloudFront adds X-Amz-Cf-Id, and
// nginx removes Expect. Any other x-amz-* header must be signed, known or not, because it can change
// what the signer asked for. An added x-amz-copy-source turns a PUT into a read.
//
// Invariant: no handler or policy sees a difference between a request and the one that was signed.

// isInformational reports whether a header, named in lower case, only describes the client's
// software or the request's route. Nothing may ever read these.
func isInformational(name string) bool {
	switch name {
	case "x-amz-cf-id", "x-amz-cf-pop", "x-amz-user-agent", "x-amz-api-version", "x-amz-te":
		return true
	}
	return false
}

// isVacuousPayload reports whether a request's x-amz-content-sha256 promises nothing about its body.
func isVacuousPayload(r *http.Request) bool {
	value := r.Header.Get("X-Amz-Content-Sha256")
	return value == unsignedPayload || (value == EmptySHA256 && r.ContentLength == 0)
}

// mayBeUnsigned reports whether an x-amz-* header, named in lower case, need not be among the signed ones.
func (c *claim) mayBeUnsigned(r *http.Request, name string) bool {
	switch name {
	case "x-amz-date": // the string to sign has it, unless the time comes from the URL
		return true
	case "x-amz-content-sha256": // the canonical request has it, unless presignedPayload ignores it
		return !c.presigned || isVacuousPayload(r)
	}
	return isInformational(name)
}

// checkSigned refuses a request with an x-amz-* header that its signature should cover and does not.
// found is the number of signed x-amz-* headers that the request has.
func (c *claim) checkSigned(r *http.Request, found int) error {
	present := 0
	for name := range r.Header {
		if isAmz(name) {
			present++
		}
	}
	if present == found {
		return nil
	}
	var unsigned []string
	for name := range r.Header {
		if name = strings.ToLower(name); isAmz(name) && !slices.Contains(c.signed, name) && !c.mayBeUnsigned(r, name) {
			unsigned = append(unsigned, name)
		}
	}
	if unsigned == nil {
		return nil
	}
	slices.Sort(unsigned)
	return apierr.Errorf(apierr.AccessDenied, "There were headers present in the request which were not signed").
		With("HeadersNotSigned", strings.Join(unsigned, ", "))
}

// beforeProxy returns a copy of r with the usual values of the signed transport headers that it
// lacks, or nil if it lacks none.
func (c *claim) beforeProxy(r *http.Request) *http.Request {
	var sent *http.Request
	for name, usual := range map[string]string{
		"expect": "100-continue", "transfer-encoding": "chunked", "connection": "keep-alive", "accept-encoding": "identity",
	} {
		if !slices.Contains(c.signed, name) || len(headerValues(r, name, nil)) > 0 {
			continue
		}
		if sent == nil {
			sent = r.Clone(r.Context())
		}
		if name == "transfer-encoding" {
			sent.TransferEncoding = []string{usual}
		} else {
			sent.Header.Set(name, usual)
		}
	}
	return sent
}

// mismatch is the error for a wrong signature. It names a signed header that did not arrive.
func (c *claim) mismatch(r *http.Request) error {
	err := signatureMismatch(c.accessKey, c.signature)
	for _, name := range c.signed {
		if len(headerValues(r, name, nil)) == 0 {
			err.Detail = fmt.Sprintf("The request lacks the signed header %.64q. Send it, and check that no proxy removes it.", name)
			break
		}
	}
	return err
}

// v2Coverages returns the sets of headers that a Signature V2 signer may have seen. That version does
// not list them, so the second set lacks those that may have been added later.
func v2Coverages(r *http.Request, headers map[string]string) []map[string]string {
	signed := make(map[string]string, len(headers))
	for name, value := range headers {
		vacuous := name == "x-amz-content-sha256" && isVacuousPayload(r)
		if (!vacuous && !isInformational(name)) || r.Header.Get(name) == "" { // the latter comes from the URL
			signed[name] = value
		}
	}
	if len(signed) == len(headers) {
		return []map[string]string{headers}
	}
	return []map[string]string{headers, signed}
}
