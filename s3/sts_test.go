package s3

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	ststypes "github.com/aws/aws-sdk-go-v2/service/sts/types"
	miniocreds "github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/oidc/oidctest"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/auth/authtest"
)

func allowOn(action, resource string) string {
	return `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "` + action + `", "Resource": "arn:aws:s3:::` + resource + `"}]}`
}

func (s *browserServer) stsClient(key aws.Credentials) *sts.Client {
	return sts.New(sts.Options{Region: "eu-west-1", BaseEndpoint: &s.URL, HTTPClient: s.Client(),
		Credentials: credentials.StaticCredentialsProvider{Value: key}, RetryMaxAttempts: 1})
}

// sendSignedFor signs a request with the AWS SDK's signer and sends it.
func (s *browserServer) sendSignedFor(t *testing.T, r *http.Request, key aws.Credentials, service, payload string, at time.Time) answer {
	t.Helper()
	if err := v4.NewSigner().SignHTTP(t.Context(), key, r, payload, service, "us-east-1", at); err != nil {
		t.Fatal(err)
	}
	return s.send(t, r)
}

func (s *browserServer) stsRequest(t *testing.T, query, body string, headers ...string) *http.Request {
	return s.request(t, "POST", "/?"+query, []byte(body), append(headers, "Content-Type", "application/x-www-form-urlencoded")...)
}

func (s *browserServer) callSTS(t *testing.T, key aws.Credentials, query, body string) answer {
	t.Helper()
	return s.sendSignedFor(t, s.stsRequest(t, query, body), key, "sts", authtest.Hash([]byte(body)), time.Now())
}

// assume calls AssumeRole with its parameters in the query.
func (s *browserServer) assume(t *testing.T, key aws.Credentials, params url.Values) aws.Credentials {
	t.Helper()
	a := s.callSTS(t, key, "Action=AssumeRole&"+params.Encode(), "")
	if a.StatusCode != http.StatusOK {
		t.Fatalf("AssumeRole: %s", a.body)
	}
	return aws.Credentials{AccessKeyID: a.element("AccessKeyId"), SecretAccessKey: a.element("SecretAccessKey"), SessionToken: a.element("SessionToken")}
}

func (s *browserServer) putAs(t *testing.T, key aws.Credentials, name string) error {
	_, err := s.sdk(key).PutObject(t.Context(), &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: &name, Body: strings.NewReader("data")})
	return err
}

func TestSDKAssumesARoleWithSessionPolicies(t *testing.T) {
	s := startBrowserServer(t, Config{})
	user := s.userKey("alice", iam.Change{Grant: []iam.Grant{{Bucket: "bucket", Write: true}}})
	if err := s.iam.Authority.PutPolicy(t.Context(), "named", allowOn("s3:PutObject", "bucket/named/*")); err != nil {
		t.Fatal(err)
	}
	began := time.Now().Truncate(time.Second)
	input := &sts.AssumeRoleInput{RoleArn: aws.String("arn:aws:iam::1:role/any"), RoleSessionName: aws.String("job"), DurationSeconds: aws.Int32(900),
		Policy: aws.String(allowOn("s3:PutObject", "bucket/inline/*")), PolicyArns: []ststypes.PolicyDescriptorType{{Arn: aws.String("arn:aws:iam::1:policy/named")}},
		Tags: []ststypes.Tag{}}
	out, err := s.stsClient(user).AssumeRole(t.Context(), input)
	if err != nil {
		t.Fatal(err)
	}
	if issued := out.Credentials.Expiration.Add(-900 * time.Second); issued.Before(began) || issued.After(time.Now()) {
		t.Errorf("the session expires at %v", out.Credentials.Expiration)
	}
	session := aws.Credentials{AccessKeyID: *out.Credentials.AccessKeyId, SecretAccessKey: *out.Credentials.SecretAccessKey, SessionToken: *out.Credentials.SessionToken}
	for name, code := range map[string]string{"inline/key": "<nil>", "named/key": "<nil>", "key": "AccessDenied"} {
		if err := s.putAs(t, session, name); apiCode(err) != code {
			t.Errorf("PUT %s: %v, expected %s", name, err, code)
		}
	}
	if _, err := s.stsClient(session).AssumeRole(t.Context(), input); apiCode(err) != "AccessDenied" {
		t.Errorf("a session called AssumeRole: %v", err)
	}
	for key, arn := range map[aws.Credentials]string{user: "user/alice", session: "user/alice", s.rootKey(): "root"} {
		who, err := s.stsClient(key).GetCallerIdentity(t.Context(), nil)
		if err != nil || *who.Arn != "arn:aws:iam::000000000000:"+arn || *who.UserId != s.iam.Identify(key.AccessKeyID, key.SessionToken).ID {
			t.Errorf("GetCallerIdentity of %s: %+v, %v", arn, who, err)
		}
	}
	input.Policy = aws.String("{}")
	if _, err := s.stsClient(user).AssumeRole(t.Context(), input); apiCode(err) != "MalformedPolicyDocument" {
		t.Errorf("an invalid policy: %v", err)
	}
}

func TestMinIOClientAssumesARole(t *testing.T) {
	s := startBrowserServer(t, Config{})
	provider, err := miniocreds.NewSTSAssumeRole(s.URL, miniocreds.STSAssumeRoleOptions{AccessKey: iamtest.RootAccessKey, SecretKey: iamtest.RootSecret, Policy: allowOn("s3:*", "bucket/in/*")})
	if err != nil {
		t.Fatal(err)
	}
	got, err := provider.GetWithContext(&miniocreds.CredContext{Client: s.Client()})
	if err != nil {
		t.Fatal(err)
	}
	session := aws.Credentials{AccessKeyID: got.AccessKeyID, SecretAccessKey: got.SecretAccessKey, SessionToken: got.SessionToken}
	if in, out := s.putAs(t, session, "in/key"), s.putAs(t, session, "key"); in != nil || apiCode(out) != "AccessDenied" {
		t.Fatalf("inside the policy: %v; outside: %v", in, out)
	}
}

func TestAPolicyCanDenyAssumeRole(t *testing.T) {
	s := startBrowserServer(t, Config{})
	if err := s.iam.Authority.PutPolicy(t.Context(), "no-sts", `{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Action": "sts:*", "Resource": "*"}}`); err != nil {
		t.Fatal(err)
	}
	user := s.userKey("alice", iam.Change{Attach: []string{"no-sts"}})
	if a := s.callSTS(t, user, "", "Action=AssumeRole"); a.code() != "AccessDenied" {
		t.Errorf("AssumeRole: %s", a.code())
	}
	if a := s.callSTS(t, user, "", "Action=GetCallerIdentity"); a.code() != "(200)" {
		t.Errorf("GetCallerIdentity: %s", a.body)
	}
}

func TestAssumeRoleRefusesTheARNOfAnExistingRole(t *testing.T) {
	s := startBrowserServer(t, Config{})
	s.iam.AddRole("reader", oidctest.New(t), iam.Change{})
	for arn, code := range map[string]string{"arn:aws:iam::000000000000:role/reader": "AccessDenied", "reader": "AccessDenied",
		"arn:aws:iam:::role/team/Reader": "AccessDenied", "arn:aws:iam:::role/reader/any": "(200)", "arn:xxx:xxx:xxx:xxxx": "(200)"} {
		if a := s.callSTS(t, s.rootKey(), "", "Action=AssumeRole&RoleArn="+url.QueryEscape(arn)); a.code() != code {
			t.Errorf("%s: %s", arn, a.body)
		}
	}
}

func TestAssumeRoleAcceptsWhatTableCatalogsSend(t *testing.T) {
	s := startBrowserServer(t, Config{})
	document := policyWith(allowing("s3:PutObject", "bucket/table/*"),
		`{"Effect":"Allow","Action":"kms:Decrypt","Resource":"arn:aws:kms:us-east-1:123456789012:key/*"}`)
	session := s.assume(t, s.rootKey(), url.Values{"Policy": {document}, "ExternalId": {"catalog-1"}, "SourceIdentity": {"spark"},
		"Tags.member.1.Key": {"table"}, "Tags.member.1.Value": {"t"}, "TransitiveTagKeys.member.1": {"table"}})
	if inside, outside := s.putAs(t, session, "table/k"), s.putAs(t, session, "k"); inside != nil || apiCode(outside) != "AccessDenied" {
		t.Errorf("inside the table: %v; outside: %v", inside, outside)
	}
}

func TestSTSRefusesParametersByName(t *testing.T) {
	s := startBrowserServer(t, Config{})
	const assume = "Action=AssumeRole&"
	for _, c := range []struct{ query, body, code, text string }{
		{"", "", "MissingAction", "Action"},
		{"", "Action=GetSessionToken", "InvalidAction", "GetSessionToken"},
		{"", "Action=%zz", "MalformedQueryString", "URL-encoded"},
		{"", "Action=GetCallerIdentity&Extra=1", "ValidationError", "Extra"},
		{"DurationSeconds=900", assume + "DurationSeconds=900", "ValidationError", "twice"},
		{"", assume + "Version=2010-01-01", "ValidationError", "Version"},
		{"", assume + "DurationSeconds=0", "ValidationError", "DurationSeconds"},
		{"", assume + "DurationSeconds=899", "ValidationError", "DurationSeconds"},
		{"", assume + "DurationSeconds=43201", "ValidationError", "DurationSeconds"},
		{"", assume + "RoleSessionName=a+b", "ValidationError", "RoleSessionName"},
		{"", assume + "DurationSeconds=604800", "ValidationError", "renew"},
		{"", assume + "SerialNumber=1&TokenCode=1", "ValidationError", "SerialNumber"},
		{"", assume + "Policy=" + url.QueryEscape(policyWith(denying("s3:GetObject", "bucket"))), "MalformedPolicyDocument", "bucket/*"},
		{"", assume + "policy=x", "ValidationError", "policy"},
		{"", assume + "Policy=", "MalformedPolicyDocument", ""},
		{"", assume + "Policy=" + url.QueryEscape(allowOn("s3:*", strings.Repeat("b", 3000))), "ValidationError", "limit"},
		{"", assume + "PolicyArns=read-only", "ValidationError", "PolicyArns"},
		{"", assume + "PolicyArns.member.1.arn=arn:aws:iam::1:role/x", "ValidationError", "PolicyArns"},
		{"", assume + "PolicyArns.member.1.arn=missing", "ValidationError", "missing"},
		{"", assume + "RoleArn=" + strings.Repeat("x", maxSTSBody), "ValidationError", "larger"},
	} {
		a := s.callSTS(t, s.rootKey(), c.query, c.body)
		if a.StatusCode != http.StatusBadRequest || a.code() != c.code || !strings.Contains(a.element("Message"), c.text) || a.element("Type") != "Sender" {
			t.Errorf("%.80s: %d %s", c.body, a.StatusCode, a.body)
		}
	}
}

func TestSTSNeedsItsOwnSignatureOverTheBody(t *testing.T) {
	s := startBrowserServer(t, Config{SigV2: true, RelaxedV4: true, AnyRegion: true})
	const body, unsigned = "Action=AssumeRole", "UNSIGNED-PAYLOAD"
	root := s.rootKey()
	now := time.Now()
	hash := authtest.Hash([]byte(body))
	s.expectOK(t, "GET", "/", "") // puts the key for S3 in the cache
	for i, c := range []struct {
		code string
		got  answer
	}{
		{"(200)", s.sendSignedFor(t, s.stsRequest(t, "", body), root, "sts", hash, now)},
		{"MissingAuthenticationToken", s.send(t, s.stsRequest(t, "", body))},
		{"IncompleteSignature", s.sendSignedFor(t, s.stsRequest(t, "", body), root, "s3", hash, now)},
		{"IncompleteSignature", s.send(t, s.stsRequest(t, "", body, "Authorization", "AWS "+iamtest.RootAccessKey+":c2lnbmF0dXJl"))},
		{"SignatureDoesNotMatch", s.sendSignedFor(t, s.stsRequest(t, "", body+"&DurationSeconds=43200"), root, "sts", hash, now)},
		{"SignatureDoesNotMatch", s.sendSignedFor(t, s.stsRequest(t, "", body, "X-Amz-Content-Sha256", unsigned), root, "sts", unsigned, now)},
		{"SignatureDoesNotMatch", s.callSTS(t, aws.Credentials{AccessKeyID: iamtest.RootAccessKey, SecretAccessKey: "wrong"}, "", body)},
		{"InvalidClientTokenId", s.callSTS(t, aws.Credentials{AccessKeyID: "UNKNOWN", SecretAccessKey: "wrong"}, "", body)},
		{"RequestExpired", s.sendSignedFor(t, s.stsRequest(t, "", body), root, "sts", hash, now.Add(-time.Hour))},
		{"AuthorizationHeaderMalformed", s.sendSignedFor(t, s.request(t, "GET", "/", nil, "X-Amz-Content-Sha256", unsigned), root, "sts", unsigned, now)},
		{"(200)", s.do(t, "GET", "/", nil)},
	} {
		if c.got.code() != c.code {
			t.Errorf("request %d: %s, expected %s", i, c.got.code(), c.code)
		}
	}
}

func FuzzSTSParameters(f *testing.F) {
	f.Add("Action=AssumeRole&Version=2011-06-15&DurationSeconds=900&RoleSessionName=job&PolicyArns.member.1.arn=arn:aws:iam::1:policy/p&Policy=" + url.QueryEscape(allowOn("s3:*", "b")))
	f.Fuzz(func(t *testing.T, body string) {
		_, params, err := parseSTSParams(auth.Query{{Name: "RoleArn"}}, body)
		var req *iam.SessionRequest
		if err == nil {
			req, err = parseAssumeRole(params)
		}
		if err != nil {
			if _, status := stsStatus(apierr.From(err)); status != http.StatusBadRequest {
				t.Fatalf("status %d: %v", status, err)
			}
		} else if params.Has("Policy") != (req.Policy != "") || params.Has("DurationSeconds") != (req.Duration != 0) {
			t.Fatalf("%+v lacks a restriction", req)
		}
	})
}
