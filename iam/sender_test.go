package iam_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/policy"
	"objstore/internal/edge/forwarded"
	"objstore/internal/oerr"
)

// connection supplies the keys of a request's sender, as the S3 and admin ports do.
type connection struct{ forwarded.Client }

func (c connection) Values(key string) ([]string, error) {
	get := map[string]func() (string, error){policy.KeySourceIP: c.SourceIP, policy.KeySecureTransport: c.SecureTransport,
		policy.KeyTLSVersion: c.TLSVersion}[key]
	if get == nil {
		return nil, nil
	}
	value, err := get()
	return []string{value}, err
}

// readThrough decides a read that arrives by HTTPS from peer. The node trusts the proxy 10.0.0.1.
func readThrough(c *iamtest.Cluster, who *iam.Identity, peer, forwardedFor, proto string) (err error) {
	r := httptest.NewRequest(http.MethodGet, "https://s3.test/", nil)
	r.RemoteAddr = peer + ":1"
	for name, value := range map[string]string{"X-Forwarded-For": forwardedFor, "X-Forwarded-Proto": proto} {
		if value != "" {
			r.Header.Set(name, value)
		}
	}
	forwarded.New([]netip.Prefix{netip.MustParsePrefix("10.0.0.1/32")}).Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		req := request("s3:GetObject data/k")
		req.Context = connection{forwarded.Of(r)}
		err = c.Authority.Authorize(r.Context(), who, req)
	})).ServeHTTP(nil, r)
	return err
}

func TestAnUnlistedProxyOnlyTakesRightsAway(t *testing.T) {
	const listed, proxy, insider, outsider = "10.0.0.1", "10.0.0.2", "10.1.1.1", "203.0.113.7"
	const read = `"Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::data/*"`
	const open = `"Effect":"Allow",` + read
	policies := []string{
		document(open),
		document(open + `,"Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}`),
		document(open, `"Effect":"Deny",`+read+`,"Condition":{"NotIpAddress":{"aws:SourceIp":"10.0.0.0/8"}}`),
		document(open, `"Effect":"Deny",`+read+`,"Condition":{"Bool":{"aws:SecureTransport":"false"}}`),
	}
	c := withBucket(t, iamtest.Options{})
	user := c.AddUser("user", iam.Change{})
	for _, tc := range []struct {
		peer, forwardedFor, proto string
		inside, secure            bool
	}{
		{insider, "", "", true, true},
		{outsider, "", "", false, true},
		{outsider, insider, "https", false, true},
		{proxy, insider, "https", true, true},
		{proxy, insider + ":4711", "", true, true},
		{proxy, insider, "http", true, false},
		{proxy, "", "http", true, false},
		{proxy, insider, "http, https", true, false},
		{proxy, outsider, "https", false, true},
		{proxy, insider + ", " + outsider, "https", false, true},
		{proxy, "unknown", "https", false, true},
		{proxy, insider + ", 10.0.0.3", "https", true, true},
		{proxy, outsider + ", 10.0.0.3", "https", false, true},
		{proxy, strings.Repeat(insider+",", 7) + insider, "https", true, true},
		{proxy, strings.Repeat(insider+",", 8) + insider, "https", false, true},
		{listed, insider, "https", true, true},
		{listed, insider + ", " + proxy, "https", true, true},
		{listed, outsider + ", " + proxy, "https", false, true},
		{listed, insider + ", " + proxy, "http, https", true, false},
	} {
		for i, want := range []bool{true, tc.inside, tc.inside, tc.secure} {
			must(t, c.Authority.SetBucketPolicy(t.Context(), "data", policies[i]))
			for _, who := range []*iam.Identity{nil, user} {
				err := readThrough(c, who, tc.peer, tc.forwardedFor, tc.proto)
				if want != (err == nil) || (!want && !oerr.Is(err, oerr.PermissionDenied)) {
					t.Errorf("%+v with policy %d: got %v", tc, i, err)
				}
				if advised, ok := errors.AsType[*iam.AdvisedError](err); !want && tc.peer != outsider &&
					(!ok || !strings.Contains(advised.Advice, "OBJ_TRUSTED_PROXIES")) {
					t.Errorf("%+v with policy %d: no way forward in %v", tc, i, err)
				}
			}
		}
	}
}
