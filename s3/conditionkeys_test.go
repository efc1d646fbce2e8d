package s3

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/s3/auth/authtest"
)

// allowedByKey reports whether a policy with this one condition lets a user make a request. send signs and sends it.
func (s *teamServer) allowedByKey(operator, key, value string, send func(*iam.Identity) answer) bool {
	s.t.Helper()
	own := allowing("s3:*", "*", onCondition(operator, key, value))
	return !isRefusal(send(s.user(own, allowing("s3:GetObject", "bucket/source"))))
}

func TestEveryRequestKeyIsSupplied(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/source", "data")
	s.expect(s.root, "(200)", "PUT /bucket/tagged", "data", "x-amz-tagging", "Team=ml")
	tls := httptest.NewTLSServer(s.Config.Handler)
	defer tls.Close()
	until := time.Now().Add(36 * time.Hour).UTC().Format(time.RFC3339)
	retention := "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>" + until + "</RetainUntilDate></Retention>"
	tagging := "<Tagging><TagSet><Tag><Key>Team</Key><Value>ml</Value></Tag></TagSet></Tagging>"
	plain := func(line, body string, headers ...string) func(*iam.Identity) answer {
		return func(who *iam.Identity) answer { return s.send(t, s.build(who, line, body, headers...)) }
	}
	put := func(headers ...string) func(*iam.Identity) answer { return plain("PUT /bucket/new", "", headers...) }
	secure := func(who *iam.Identity) answer {
		server := &testServer{Server: tls}
		r := server.request(t, "GET", "/bucket/key", nil)
		signerOf(who).Sign(r, authtest.Hash(nil))
		return server.send(t, r)
	}
	presigned := func(who *iam.Identity) answer {
		r, signer := s.build(nil, "GET /bucket/key", ""), signerOf(who)
		signer.Now = signer.Now.Add(-time.Hour)
		signer.Presign(r, 24*time.Hour)
		return s.send(t, r)
	}
	get := plain("GET /bucket/key", "")
	const equals = "StringEquals"
	cases := []struct {
		key, operator, value, other string
		send                        func(*iam.Identity) answer
	}{
		{policy.KeySecureTransport, "Bool", "false", "true", get},
		{policy.KeySecureTransport, "Bool", "true", "false", secure},
		{policy.KeyTLSVersion, "NumericEquals", "1.3", "1.2", secure},
		{policy.KeySourceIP, "IpAddress", "127.0.0.1/32", "10.0.0.1/32", plain("GET /bucket/key", "", "X-Forwarded-For", "10.0.0.1", "X-Real-Ip", "10.0.0.1")},
		{policy.KeyUserAgent, equals, "tool", "other", plain("GET /bucket/key", "", "User-Agent", "tool")},
		{policy.KeyReferer, equals, "page", "other", plain("GET /bucket/key", "", "Referer", "page")},
		{policy.KeyPrefix, equals, "a b/", "a+b/", plain("GET /bucket?prefix=a%20b/", "")},
		{policy.KeyPrefix, equals, "", "x", plain("GET /bucket?list-type=2&prefix=", "")},
		{policy.KeyDelimiter, equals, "/", "-", plain("GET /bucket?versions&delimiter=/", "")},
		{policy.KeyMaxKeys, equals, "7", "007", plain("GET /bucket?max-keys=007", "")},
		{policy.KeyVersionID, equals, "null", "other", plain("GET /bucket/key?versionId=null", "")},
		{policy.KeyExistingObjectTag + "Team", equals, "ml", "web", plain("GET /bucket/tagged", "")},
		{policy.KeyRequestObjectTag + "Team", equals, "ml", "web", put("x-amz-tagging", "Team=%6Dl")},
		{policy.KeyRequestObjectTag + "Team", equals, "ml", "web", plain("PUT /bucket/key?tagging", tagging, "x-amz-tagging", "Team=web")},
		{policy.KeyRequestObjectTagKeys, "ForAnyValue:StringEquals", "b", "c", put("x-amz-tagging", "a=1&b=2")},
		{policy.KeyACL, equals, "private", "Private", put("x-amz-acl", "Private")},
		{policy.KeyGrantRead, equals, "id=1", "id=2", put("x-amz-grant-read", "id=1")},
		{policy.KeyGrantWrite, equals, "id=1", "id=2", put("x-amz-grant-write", "id=1")},
		{policy.KeyGrantReadACP, equals, "id=1", "id=2", put("x-amz-grant-read-acp", "id=1")},
		{policy.KeyGrantWriteACP, equals, "id=1", "id=2", put("x-amz-grant-write-acp", "id=1")},
		{policy.KeyGrantFullControl, equals, "id=1", "id=2", put("x-amz-grant-full-control", "id=1")},
		{policy.KeyCopySource, equals, "bucket/source", "bucket/%73ource", put("x-amz-copy-source", "/bucket/%73ource")},
		{policy.KeyMetadataDirective, equals, "REPLACE", "replace", put("x-amz-copy-source", "bucket/source", "x-amz-metadata-directive", "replace")},
		{policy.KeyStorageClass, equals, "STANDARD", "standard", put("x-amz-storage-class", "standard")},
		{policy.KeySSE, equals, "AES256", "aws:kms", put("x-amz-server-side-encryption", "AES256")},
		{policy.KeySSEKMSKeyID, equals, "id", "other", put("x-amz-server-side-encryption-aws-kms-key-id", "id")},
		{policy.KeySSECustomerAlgorithm, equals, "AES256", "other", put("x-amz-server-side-encryption-customer-algorithm", "AES256")},
		{policy.KeyContentSHA256, equals, "UNSIGNED-PAYLOAD", authtest.Hash(nil), presigned},
		{policy.KeyContentSHA256, equals, authtest.Hash(nil), "UNSIGNED-PAYLOAD", get},
		{policy.KeyObjectOwnership, equals, ownerEnforced, "ObjectWriter", plain("PUT /second", "", "x-amz-object-ownership", ownerEnforced)},
		{policy.KeyLocationConstraint, equals, "us-east-1", "eu-west-1",
			plain("PUT /third", "<CreateBucketConfiguration><LocationConstraint>US-east-1</LocationConstraint></CreateBucketConfiguration>")},
		{policy.KeyIfMatch, equals, "*", "other", plain("PUT /bucket/key", "", "If-Match", "*")},
		{policy.KeyIfNoneMatch, equals, "*", "other", put("If-None-Match", "*")},
		{policy.KeyObjectCreation, "Bool", "true", "false", put()},
		{policy.KeyObjectCreation, "Bool", "false", "true", plain("POST /bucket/key?uploads", "")},
		{policy.KeyAuthType, equals, "REST-HEADER", "REST-QUERY-STRING", get},
		{policy.KeyAuthType, equals, "REST-QUERY-STRING", "REST-HEADER", presigned},
		{policy.KeySignatureVersion, equals, "AWS4-HMAC-SHA256", "AWS", get},
		{policy.KeySignatureAge, "NumericLessThan", "7200000", "3500000", presigned},
		{policy.KeyLockMode, equals, "GOVERNANCE", "COMPLIANCE", plain("PUT /bucket/key?retention", retention, "x-amz-object-lock-mode", "COMPLIANCE")},
		{policy.KeyLockRetainUntil, "DateEquals", until, "2040-01-01T00:00:00Z", put("x-amz-object-lock-mode", "governance", "x-amz-object-lock-retain-until-date", until)},
		{policy.KeyLockRemainingDays, "NumericEquals", "2", "1", plain("PUT /bucket/key?retention", retention)},
		{policy.KeyLockLegalHold, equals, "ON", "OFF", plain("PUT /bucket/key?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")},
	}
	missing := policy.RequestKeys()
	for _, c := range cases {
		missing = slices.DeleteFunc(missing, func(key string) bool { return key == strings.TrimSuffix(c.key, "Team") })
		if !s.allowedByKey(c.operator, c.key, c.value, c.send) || s.allowedByKey(c.operator, c.key, c.other, c.send) {
			t.Errorf("%s must be %q and not %q", c.key, c.value, c.other)
		}
	}
	if len(missing) > 0 {
		t.Errorf("no case supplies %v", missing)
	}
}

func TestInputThatAnOperationIgnoresSatisfiesNoCondition(t *testing.T) {
	s := startTeam(t)
	for _, c := range []struct {
		key, value, line string
		headers          []string
	}{
		{policy.KeyPrefix, "home/", "HEAD /bucket?prefix=home/", nil},
		{policy.KeyPrefix, "home/", "GET /bucket/key?prefix=home/", nil},
		{policy.KeyPrefix, "home/", "GET /bucket", []string{"Prefix", "home/", "x-amz-prefix", "home/"}},
		{policy.KeyVersionID, "null", "PUT /bucket/key?versionId=null", nil},
		{policy.KeyCopySource, "bucket/key", "POST /bucket/new?uploads", []string{"x-amz-copy-source", "bucket/key"}},
		{policy.KeySSE, "AES256", "GET /bucket/key", []string{"x-amz-server-side-encryption", "AES256"}},
		{policy.KeyACL, "private", "DELETE /bucket/key", []string{"x-amz-acl", "private"}},
		{policy.KeyIfNoneMatch, "*", "GET /bucket/key", []string{"If-None-Match", "*"}},
		{policy.KeyRequestObjectTag + "a", "1", "GET /bucket/key", []string{"x-amz-tagging", "a=1"}},
		{policy.KeyRequestObjectTag + "a", "1", "PUT /bucket/new", []string{"x-amz-tagging", "a=1", "x-amz-copy-source", "bucket/key"}},
		{policy.KeyExistingObjectTag + "a", "1", "GET /bucket/key", []string{"x-amz-tagging", "a=1", "ExistingObjectTag", "a=1"}},
		{policy.KeyUsername, "boss", "GET /bucket/key?aws:username=boss", []string{"Username", "boss"}},
	} {
		send := func(who *iam.Identity) answer { return s.send(t, s.build(who, c.line, "", c.headers...)) }
		if s.allowedByKey("StringEquals", c.key, c.value, send) {
			t.Errorf("%s with %q supplied %s", c.line, c.headers, c.key)
		}
	}
	// The handler must not use a second value that the policy never saw.
	home := s.user(allowing("s3:ListBucket", "bucket", onCondition("StringEquals", policy.KeyPrefix, "home/")))
	s.expect(home, "InvalidArgument", "GET /bucket?prefix=home/&prefix=", "")
}
