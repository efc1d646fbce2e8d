package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"time"

	"objstore/s3/apierr"
	"objstore/s3/internal/httpdate"
)

// v2Params are the query parameters that carry the credential of a Signature V2 URL.
var v2Params = [...]string{"AWSAccessKeyId", "Expires", "Signature"}

// v2Credential is the unverified credential of a Signature V2 request.
type v2Credential struct {
	accessKey string
	signature string
	dates     []string // what the date line of the string to sign may be
}

// verifyV2 checks a Signature V2 request (https://docs.aws.amazon.com/AmazonS3/latest/userguide/RESTAuthentication.html).
func (v *Verifier) verifyV2(ctx context.Context, r *Request, presigned bool) (*Grant, error) {
	parse := parseV2Header
	if presigned {
		parse = parseV2Query
	}
	credential, err := parse(r, v.now())
	if err != nil {
		return nil, err
	}
	headers, err := v2Headers(r, presigned)
	if err != nil {
		return nil, err
	}
	resources, err := v2Resources(r)
	if err != nil {
		return nil, err
	}
	token, hasToken := headers["x-amz-security-token"]
	if hasToken && (token == "" || v.identify == nil) {
		return nil, apierr.New(apierr.InvalidToken)
	}
	grant, err := v2Grant(credential.accessKey, presigned, headers)
	if err != nil {
		return nil, err
	}
	secret, err := v.secret(ctx, grant, token)
	if err != nil {
		return nil, err
	}
	for _, signed := range v2Coverages(r.HTTP, headers) {
		for _, date := range credential.dates {
			for _, resource := range resources {
				signature := signV2(secret, v2StringToSign(r.HTTP.Method, date, signed, resource))
				if hmac.Equal([]byte(signature), []byte(credential.signature)) {
					grant.v2.headers = signed
					if signed["x-amz-content-sha256"] == "" && grant.Mode == Literal { // a policy must not take the hash for signed
						grant.Mode, grant.SHA256 = Unsigned, [32]byte{}
					}
					return grant, nil
				}
			}
		}
	}
	mismatch := signatureMismatch(credential.accessKey, credential.signature)
	if presigned && r.HTTP.Header.Get("Content-Type") != "" {
		mismatch.Detail = mismatch.Text() + " A Signature Version 2 URL also signs Content-Type: send the type it was made for, or none."
	}
	for name := range headers {
		if strings.HasSuffix(name, "-customer-key") { // clients log their errors
			headers[name] = "…"
		}
	}
	return nil, mismatch.With("StringToSign", v2StringToSign(r.HTTP.Method, credential.dates[0], headers, resources[0]))
}

func signV2(secret, stringToSign string) string {
	mac := hmac.New(sha1.New, []byte(secret))
	mac.Write([]byte(stringToSign))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// parseV2Header reads "Authorization: AWS key:signature" and checks the request's date.
func parseV2Header(r *Request, now time.Time) (v2Credential, error) {
	header := r.HTTP.Header
	value := strings.TrimPrefix(header.Get("Authorization"), "AWS ")
	accessKey, signature, _ := strings.CutLast(value, ":")
	if accessKey == "" || signature == "" || len(value) > MaxAuthHeader {
		return v2Credential{}, apierr.Errorf(apierr.InvalidArgument, "The Authorization header is invalid; expected \"AWS AccessKeyId:Signature\".")
	}
	credential := v2Credential{accessKey: accessKey, signature: signature}
	date := header.Get("Date")
	if _, ok := httpdate.Parse(date); ok {
		credential.dates = []string{date}
	}
	if header["X-Amz-Date"] != nil {
		// The specification leaves the date line empty in this case. botocore and minio-go still sign Date.
		date = header.Get("X-Amz-Date")
		credential.dates = append([]string{""}, credential.dates...)
	}
	at, ok := httpdate.Parse(date)
	if !ok || at.Unix() < 0 {
		return v2Credential{}, missingDate()
	}
	return credential, checkSkew(at, now)
}

// parseV2Query reads the credential of a presigned URL and checks its expiry.
func parseV2Query(r *Request, now time.Time) (v2Credential, error) {
	for _, name := range v2Params {
		if r.Query.count(name) != 1 || r.Query.Get(name) == "" {
			return v2Credential{}, apierr.Errorf(apierr.AccessDenied, "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters, each once.")
		}
	}
	expires := r.Query.Get("Expires")
	seconds, err := strconv.ParseInt(expires, 10, 64)
	if err != nil {
		return v2Credential{}, apierr.Errorf(apierr.AccessDenied, "Expires must be a number of seconds since 1970-01-01 UTC.")
	}
	if now.Unix() > seconds {
		return v2Credential{}, expired(time.Unix(seconds, 0), now)
	}
	// Base64 has no space, so a space is a '+' that the client did not escape.
	signature := strings.ReplaceAll(r.Query.Get("Signature"), " ", "+")
	return v2Credential{r.Query.Get("AWSAccessKeyId"), signature, []string{expires}}, nil
}

// v2Grant builds the grant that the request gets if its signature matches.
func v2Grant(accessKey string, presigned bool, headers map[string]string) (*Grant, error) {
	grant := &Grant{AccessKey: accessKey, Presigned: presigned, SigV2: true, Mode: Unsigned, v2: &v2Signed{headers}}
	if payload := headers["x-amz-content-sha256"]; payload != "" {
		var err error
		if grant.Mode, grant.SHA256, err = ParseMode(payload); err != nil {
			return nil, err
		}
	} else if headers["x-amz-trailer"] != "" {
		grant.Mode = StreamUnsignedTrailer // only botocore's V4 signer adds x-amz-content-sha256 to an aws-chunked body
	}
	if grant.Mode.Streaming() && (presigned || grant.Mode != StreamUnsignedTrailer) {
		return nil, apierr.Errorf(apierr.InvalidRequest, "This aws-chunked body requires Signature Version 4 in the Authorization header.")
	}
	return grant, nil
}

// v2Signed holds the signed headers by lower-case name. Grant points to it so that Grant stays comparable.
type v2Signed struct{ headers map[string]string }

// RestoreContentHeaders sets Content-Type and Content-MD5 to the values that a Signature V2 request was verified with.
// A presigned URL may carry them in its query alone.
func (g *Grant) RestoreContentHeaders(h http.Header) {
	if g.v2 == nil {
		return
	}
	for name, value := range g.v2.headers {
		if isContentHeader(name) && value != "" {
			h.Set(name, value)
		}
	}
}
