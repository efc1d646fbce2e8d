package s3

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"objstore/iam"
	"objstore/s3/apierr"
)

// maxPreflightHeaders bounds the header names of a preflight request. Each is compared with every AllowedHeader.
const maxPreflightHeaders = 128

const corsVary = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"

func getBucketCORS(q *request) error {
	access, err := q.h.deps.Authority.Bucket(q.ctx(), q.bucket)
	if err != nil {
		return err
	}
	if access.CORS == "" {
		return apierr.New(apierr.NoSuchCORSConfiguration)
	}
	q.send(http.StatusOK, "application/xml", []byte(access.CORS))
	return nil
}

func putBucketCORS(q *request) error {
	var config corsConfig
	if _, err := q.readXML(MaxConfigXML, false, &config); err != nil {
		return err
	}
	if err := config.normalize(); err != nil {
		return err
	}
	document := config.document()
	if len(document) > iam.MaxCORS {
		return apierr.Errorf(apierr.MaxMessageLengthExceeded, "The CORS configuration is larger than %d bytes.", iam.MaxCORS)
	}
	if err := config.checkOrigins(); err != nil {
		return err
	}
	if err := q.h.deps.Authority.SetCORS(iam.OnBehalfOf(q.ctx(), q.grant.Identity), q.bucket, document); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func deleteBucketCORS(q *request) error {
	if err := q.h.deps.Authority.SetCORS(q.ctx(), q.bucket, ""); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}

// serveCORS adds the CORS headers of the bucket's rules to the response. It answers a preflight request itself.
func (q *request) serveCORS() (answered bool, err error) {
	// Also without Origin: a browser would otherwise reuse the cached response for a script, and block it.
	if q.bucket != "" && q.h.deps.Authority.HasCORS(q.bucket) {
		q.w.set("Vary", corsVary)
	}
	if q.r.Method == http.MethodOptions {
		return true, q.servePreflight()
	}
	if q.r.Header["Origin"] == nil {
		return false, nil
	}
	// S3 honours Access-Control-Request-Method on every request. Scripts in a browser cannot set it.
	q.applyCORS(cmp.Or(q.r.Header.Get("Access-Control-Request-Method"), q.r.Method), nil)
	return false, nil
}

// servePreflight needs no credentials, so its refusal does not reveal whether the bucket exists.
func (q *request) servePreflight() error {
	q.op = &route{name: "PreflightRequest", method: http.MethodOptions, level: q.level()}
	if q.r.Header.Get("Origin") == "" {
		return apierr.Errorf(apierr.BadRequest, "Insufficient information. Origin request header needed.")
	}
	method := q.r.Header.Get("Access-Control-Request-Method")
	if !isCORSMethod(method) {
		return apierr.Errorf(apierr.BadRequest, "Invalid Access-Control-Request-Method: %q.", printable(method))
	}
	headers := strings.FieldsFunc(strings.ToLower(strings.Join(q.r.Header["Access-Control-Request-Headers"], ",")),
		func(c rune) bool { return c == ',' || c == ' ' || c == '\t' })
	if len(headers) > maxPreflightHeaders {
		return apierr.Errorf(apierr.BadRequest, "Access-Control-Request-Headers has more than %d names.", maxPreflightHeaders)
	}
	if !q.applyCORS(method, headers) {
		return apierr.Errorf(apierr.AccessForbidden, "CORSResponse: This CORS request is not allowed. "+
			"The bucket needs a CORS rule that allows the origin, the method and every requested header.").With("Method", method)
	}
	return q.sendEmpty(http.StatusOK)
}

// applyCORS sets the response headers of the first rule that allows the request, and reports whether there is one.
func (q *request) applyCORS(method string, headers []string) bool {
	origin := q.r.Header.Get("Origin")
	access := q.h.deps.Authority.CachedBucket(q.bucket)
	if access == nil || access.CORS == "" || origin == "" {
		return false
	}
	q.w.set("Vary", corsVary) // the rules may be newer than serveCORS saw
	rules := q.h.cors.rules(q.bucket, access.CORS)
	i := slices.IndexFunc(rules, func(rule corsRule) bool { return rule.allows(origin, method, headers) })
	if i < 0 {
		return false
	}
	rule := &rules[i]
	if slices.Contains(rule.Origins, "*") {
		q.w.set("Access-Control-Allow-Origin", "*")
	} else {
		q.w.set("Access-Control-Allow-Origin", origin)
		q.w.set("Access-Control-Allow-Credentials", "true")
	}
	q.w.set("Access-Control-Allow-Methods", strings.Join(rule.Methods, ", "))
	if len(headers) > 0 {
		q.w.set("Access-Control-Allow-Headers", strings.Join(headers, ", "))
	}
	if len(rule.Expose) > 0 {
		q.w.set("Access-Control-Expose-Headers", strings.Join(rule.Expose, ", "))
	}
	if rule.MaxAge != nil {
		q.w.set("Access-Control-Max-Age", itoa(int64(*rule.MaxAge)))
	}
	return true
}
