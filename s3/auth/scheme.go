package auth

import (
	"net/http"
	"strings"

	"objstore/s3/apierr"
)

// scheme is the signature version of a request and the place of its credential.
type scheme uint8

const (
	v4Header scheme = iota + 1
	v4Query
	v2Header
	v2Query
)

func hasV4Query(q Query) bool {
	return q.Has("X-Amz-Algorithm") || q.Has("X-Amz-Credential") || q.Has("X-Amz-Signature")
}

func hasV2Query(q Query) bool { return q.Has("Signature") || q.Has("AWSAccessKeyId") }

// Anonymous reports whether a request carries no credential, valid or not.
func Anonymous(h http.Header, q Query) bool {
	return len(h["Authorization"]) == 0 && !hasV4Query(q) && !hasV2Query(q)
}

// schemeOf fails unless the request has exactly one credential.
func schemeOf(h http.Header, q Query) (scheme, error) {
	header := h["Authorization"]
	v4 := hasV4Query(q)
	v2 := hasV2Query(q)
	switch {
	case len(header) > 1 || (len(header) == 1 && (v4 || v2)) || (v4 && v2):
		return 0, apierr.Errorf(apierr.InvalidArgument, "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query string parameter or the Authorization header should be specified")
	case v4:
		return v4Query, nil
	case v2:
		return v2Query, nil
	case len(header) == 0 || header[0] == "":
		return 0, apierr.New(apierr.AccessDenied)
	case strings.HasPrefix(header[0], "AWS "):
		return v2Header, nil
	}
	return v4Header, nil
}

// v2Disabled is the answer to Signature V2 unless Config.SigV2 is set.
func v2Disabled() error {
	return apierr.Errorf(apierr.InvalidRequest, "The authorization mechanism you have provided (Signature Version 2) is not supported. "+
		"Please use AWS4-HMAC-SHA256 (signature_version=s3v4 in boto3 and awscli). The S3 port accepts Version 2 with OBJ_S3_SIGV2=on; the admin API never does.")
}
