package policy_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// keys is a policy.Context. A key that is present with a nil value is unknown.
type keys map[string][]string

var errUnknown = oerr.Errorf("test", oerr.Unavailable, "no leader")

func (k keys) Values(key string) ([]string, error) {
	values, present := k[key]
	if present && values == nil {
		return nil, errUnknown
	}
	return values, nil
}

var (
	root      = policy.Principal{Root: true, Name: "root", ID: "r00t"}
	alice     = policy.Principal{Name: "alice", ID: "a11ce"}
	bob       = policy.Principal{Name: "bob", ID: "b0b"}
	anonymous policy.Principal
)

const none, allow, deny = policy.NotApplicable, policy.Allow, policy.Deny

// document returns a policy with the given statements, which come without their braces.
func document(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[{` + strings.Join(statements, "},{") + `}]}`
}

// parse parses an identity policy or, if it has a principal, a policy of the bucket "b".
func parse(t testing.TB, doc string) *policy.Policy {
	t.Helper()
	p, err := policy.Parse([]byte(doc), kindOf(doc), "b")
	if err != nil {
		t.Fatalf("%s: %v", doc, err)
	}
	return p
}

func kindOf(doc string) policy.Kind {
	if strings.Contains(doc, `Principal"`) {
		return policy.Bucket
	}
	return policy.Identity
}

func request(who policy.Principal, action, resource string, ctx policy.Context) *policy.Request {
	bucket, key, _ := strings.Cut(resource, "/")
	return &policy.Request{Principal: who, Action: action, Bucket: bucket, Key: key, Context: ctx}
}

func expect(t *testing.T, doc string, req *policy.Request, want policy.Decision) {
	t.Helper()
	if got, err := parse(t, doc).Evaluate(req); got != want || err != nil {
		t.Errorf("%s\n%+v: decision %d, %v; want %d", doc, *req, got, err, want)
	}
}

func allowIf(ok bool) policy.Decision {
	if ok {
		return allow
	}
	return none
}

func TestActionsAndResourcesMatchAsInAWS(t *testing.T) {
	ctx := keys{policy.KeyUsername: {"alice"}, policy.KeyUserAgent: {"*"}, policy.KeyPrefix: {"${aws:username}"}}
	get := func(resource string) string {
		return `"Action":"s3:GetObject","Resource":"arn:aws:s3:::` + resource + `"`
	}
	for _, tt := range []struct {
		statement, action, resource string
		want                        bool
	}{
		{`"Action":"S3:getobject","Resource":"*"`, "s3:GetObject", "b/k", true},
		{`"Action":"s3:GetObject","Resource":"*"`, "s3:GetObjectVersion", "b/k", false},
		{`"Action":["s3:Put*","s3:?etObject"],"Resource":"*"`, "s3:GetObject", "b/k", true},
		{`"Action":"s3:*","Resource":"*"`, "admin:GetInfo", "", false},
		{`"NotAction":"s3:Delete*","Resource":"*"`, "s3:DeleteObject", "b/k", false},
		{`"NotAction":"s3:Delete*","Resource":"*"`, "s3:GetObject", "b/k", true},
		{`"Action":"*","Resource":"*"`, "admin:CreateUser", "", true},
		{`"Action":"admin:Get*"`, "admin:GetInfo", "", true},
		{`"Action":"*","Resource":"arn:aws:s3:::*"`, "admin:CreateUser", "", false},
		{`"Action":"*","Resource":"arn:aws:s3:::b"`, "admin:SetBucketQuota", "b", false},
		{`"NotAction":"s3:Delete*","Resource":"arn:aws:s3:::*"`, "admin:CreateUser", "", false},
		{`"Action":"s3:*","Resource":"arn:aws:s3:::*"`, "s3:ListAllMyBuckets", "", true},
		{`"Action":"s3:*","Resource":"arn:aws:s3:::b*"`, "s3:ListAllMyBuckets", "", false},
		{`"Action":"s3:*","Resource":"arn:aws:s3:::b/*"`, "s3:ListBucket", "b", false},
		{`"Action":"s3:*","Resource":"arn:*:s3:*:*:b"`, "s3:ListBucket", "b", true},
		{`"Action":"objstore:UseRDMA","Resource":"arn:aws:s3:::b/*"`, policy.ActionUseRDMA, "b/k", true},
		{`"Action":"s3:*","NotResource":["arn:aws:s3:::a/*","arn:aws:s3:::b/*"]`, "s3:GetObject", "b/k", false},
		{`"Action":"s3:*","NotResource":"arn:aws:s3:::b/*"`, "s3:GetObject", "c/k", true},
		{`"Action":"s3:*","NotResource":"*"`, "s3:GetObject", "c/k", false},
		{get("b"), "s3:GetObject", "b/k", false},
		{get("b/*"), "s3:GetObject", "bb/k", false},
		{get("b/K"), "s3:GetObject", "b/k", false},
		{get("b/*/c"), "s3:GetObject", "b/x/y:z/c", true},
		{get("b/?"), "s3:GetObject", "b/語", true},
		{get("b/a/*"), "s3:GetObject", "b/x/../a/k", false},
		{get("b/*z"), "s3:GetObject", "b/" + strings.Repeat("k", 2000) + "z", true},
		{get("b/${aws:UserName}/*"), "s3:GetObject", "b/alice/k", true},
		{get("b/${aws:username}/*"), "s3:GetObject", "b/bob/k", false},
		{get("b/${aws:UserAgent}"), "s3:GetObject", "b/k", false},
		{get("b/${aws:UserAgent}"), "s3:GetObject", "b/*", true},
		{get("b/${s3:prefix}"), "s3:GetObject", "b/alice", false},
		{get("b/${aws:Referer}*"), "s3:GetObject", "b/k", false},
		{get("b/${aws:Referer, 'a},*'}/k"), "s3:GetObject", "b/a},*/k", true},
		{get("b/${aws:Referer, '*'}"), "s3:GetObject", "b/k", false},
		{get("b/${aws:Referer,''}k"), "s3:GetObject", "b/k", true},
		{get("b/${aws:username, 'x'}"), "s3:GetObject", "b/x", false},
		{get("b/${*}${?}${$}$"), "s3:GetObject", "b/*?$$", true},
		{get("b/${*}"), "s3:GetObject", "b/k", false},
		{get("b/${?}"), "s3:GetObject", "b/k", false},
		{get("b/" + strings.Repeat("${aws:username}/", 9)), "s3:GetObject", "b/" + strings.Repeat("alice/", 9), true},
	} {
		expect(t, document(`"Effect":"Allow",`+tt.statement), request(alice, tt.action, tt.resource, ctx), allowIf(tt.want))
	}
}

func TestVersion2008HasNoVariables(t *testing.T) {
	ctx := keys{policy.KeyUsername: {"alice"}}
	for _, version := range []string{``, `"Version":"2008-10-17",`} {
		doc := `{` + version + `"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::b/${aws:username}"}}`
		expect(t, doc, request(alice, "s3:GetObject", "b/alice", ctx), none)
		expect(t, doc, request(alice, "s3:GetObject", "b/${aws:username}", ctx), allow)
	}
}

func TestPrincipalsMatchAsInAWS(t *testing.T) {
	for _, tt := range []struct {
		statement string
		want      [4]policy.Decision // for root, alice, bob and an anonymous caller
	}{
		{`"Effect":"Allow","Principal":"*"`, [4]policy.Decision{allow, allow, allow, allow}},
		{`"Effect":"Allow","Principal":{"AWS":["*"]}`, [4]policy.Decision{allow, allow, allow, allow}},
		{`"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:user/alice"}`, [4]policy.Decision{1: allow}},
		{`"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/alice","CanonicalUser":"b0b"}`, [4]policy.Decision{1: allow, allow}},
		{`"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/Alice"}`, [4]policy.Decision{1: allow}},
		{`"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::root"}`, [4]policy.Decision{allow}},
		{`"Effect":"Allow","Principal":{"AWS":"111122223333"}`, [4]policy.Decision{allow}},
		{`"Effect":"Deny","Principal":{"AWS":"arn:aws:iam:::root"}`, [4]policy.Decision{deny, deny, deny}},
		{`"Effect":"Deny","NotPrincipal":{"AWS":["arn:aws:iam:::root","arn:aws:iam:::user/bob"]}`, [4]policy.Decision{none, deny, none, deny}},
		{`"Effect":"Deny","NotPrincipal":"*"`, [4]policy.Decision{}},
	} {
		doc := document(tt.statement + `,"Action":"*","Resource":"arn:aws:s3:::b/*"`)
		for i, who := range []policy.Principal{root, alice, bob, anonymous} {
			expect(t, doc, request(who, "s3:GetObject", "b/k", nil), tt.want[i])
		}
	}
}

func TestABucketPolicyDecidesOnlyS3Actions(t *testing.T) {
	doc := document(`"Effect":"Allow","Principal":"*","Action":"*","NotResource":"arn:aws:s3:::b/secret"`)
	expect(t, doc, request(alice, "admin:CreateUser", "b", nil), none)
	expect(t, doc, request(alice, policy.ActionAssumeRole, "", nil), none)
}

func TestDenyWinsInAnyOrder(t *testing.T) {
	const all, secret = `"Effect":"Allow","Action":"*","Resource":"*"`, `"Effect":"Deny","Action":"s3:*","Resource":"arn:aws:s3:::b/secret"`
	for _, doc := range []string{document(all, secret), document(secret, all), document(all, secret, all)} {
		expect(t, doc, request(alice, "s3:GetObject", "b/secret", nil), deny)
		expect(t, doc, request(alice, "s3:GetObject", "b/other", nil), allow)
	}
}

func TestAnUnknownValueNeverAllows(t *testing.T) {
	const tag = "s3:ExistingObjectTag/a"
	ctx := keys{policy.KeyExistingObjectTag + "a": nil, policy.KeyPrefix: {"arn:a:b:c:d:e"}}
	for _, rest := range []string{
		`"Resource":"arn:aws:s3:::b/${` + tag + `, 'x'}"`,
		`"NotResource":"arn:aws:s3:::b/${` + tag + `}"`,
		`"Resource":"*","Condition":{"Null":{"` + tag + `":true}}`,
		`"Resource":"*","Condition":{"StringEquals":{"s3:prefix":"${` + tag + `}"}}`,
		`"Resource":"*","Condition":{"StringEqualsIgnoreCase":{"s3:prefix":"${` + tag + `}"}}`,
		`"Resource":"*","Condition":{"ArnLike":{"s3:prefix":"arn:${` + tag + `}:*:*:*:*"}}`,
	} {
		doc := document(`"Effect":"Allow","Action":"*","Resource":"*"`, `"Effect":"Deny","Action":"s3:GetObject",`+rest)
		got, err := parse(t, doc).Evaluate(request(alice, "s3:GetObject", "b/k", ctx))
		if got != deny || !errors.Is(err, errUnknown) || oerr.KindOf(err) != oerr.Unavailable {
			t.Errorf("%s: decision %d, %v", rest, got, err)
		}
		expect(t, doc, request(alice, "s3:PutObject", "b/k", ctx), allow) // the key is not needed
	}
}

func TestPublicFollowsAWS(t *testing.T) {
	const everyone = `"Effect":"Allow","Principal":"*"`
	when := func(operator, key, values string) string {
		return fmt.Sprintf(`%s,"Condition":{%q:{%q:%s}}`, everyone, operator, key, values)
	}
	const private = `"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/alice"}`
	for statement, want := range map[string]bool{
		everyone:                          true,
		private:                           false,
		`"Effect":"Deny","Principal":"*"`: false,
		`"Effect":"Allow","Principal":{"AWS":["arn:aws:iam:::root","*"]}`: true,

		when("IpAddress", "aws:SourceIp", `["11.0.0.0/8","2001:db8::/32","fc00::/7"]`): false,
		when("IpAddress", "aws:SourceIp", `["10.0.0.1","12.0.0.0/7"]`):                 true,
		when("IpAddress", "aws:SourceIp", `"2001:db8::/31"`):                           true,
		when("IpAddress", "aws:SourceIp", `"::ffff:0.0.0.0/96"`):                       true,
		when("IpAddress", "aws:Referer", `"10.0.0.1"`):                                 true,
		when("NotIpAddress", "aws:SourceIp", `"10.0.0.1"`):                             true,
		when("IpAddressIfExists", "aws:SourceIp", `"10.0.0.1"`):                        true,
		when("ForAllValues:StringEquals", "aws:userid", `"a11ce"`):                     true,
		when("StringEquals", "aws:userid", `"a11ce"`):                                  false,
		when("StringLike", "aws:userid", `"a*"`):                                       true,
		when("StringEquals", "aws:userid", `"${aws:userid}"`):                          true,
		when("StringEqualsIgnoreCase", "aws:userid", `"Anonymous"`):                    true,
		when("Null", "aws:userid", `false`):                                            true,
		when("ArnEquals", "aws:PrincipalArn", `"arn:aws:iam::1:user/alice"`):           false,
		when("ArnEquals", "aws:PrincipalArn", `"arn:aws:iam::1:user/*"`):               true,
		when("StringEquals", "aws:Referer", `"https://example.com/"`):                  true,
		when("Bool", "aws:SecureTransport", `true`):                                    true,
	} {
		const rest = `,"Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*"`
		if got := parse(t, document(private+rest, statement+rest)).Public(); got != want {
			t.Errorf("%s: public is %v", statement, got)
		}
	}
}

// typical has the elements that policies commonly use. Its request goes through all of them.
func typical(t testing.TB) (*policy.Policy, *policy.Request) {
	p := parse(t, document(
		`"Effect":"Allow","Action":["s3:ListBucket","s3:GetBucketLocation"],"Resource":"arn:aws:s3:::b"`,
		`"Effect":"Allow","Action":["s3:Put*","s3:Get*"],"Resource":["arn:aws:s3:::b/*.txt","arn:aws:s3:::b/${aws:username}/*"],
			"Condition":{"StringEquals":{"objstore:BucketOwner":"${aws:userid}"},"DateLessThan":{"aws:CurrentTime":"2040-01-01"}}`,
		`"Effect":"Deny","Action":"s3:*","Resource":"*","Condition":{"Bool":{"aws:SecureTransport":false}}`,
		`"Effect":"Deny","Action":"s3:*","Resource":"*","Condition":{"NumericLessThan":{"s3:TlsVersion":1.2}}`,
		`"Effect":"Deny","Action":"s3:*","Resource":"*","Condition":{"NotIpAddress":{"aws:SourceIp":"192.0.2.0/24"}}`,
	))
	return p, request(alice, "s3:GetObject", "b/alice/données/2030/shard-000123.tar", keys{
		policy.KeyUsername: {"alice"}, policy.KeyUserID: {"a11ce"}, policy.KeyBucketOwner: {"a11ce"}, policy.KeyTLSVersion: {"1.3"},
		policy.KeySecureTransport: {"true"}, policy.KeySourceIP: {"192.0.2.7"}, policy.KeyCurrentTime: {"2030-01-01T00:00:00Z"},
	})
}

func TestEvaluateDoesNotAllocate(t *testing.T) {
	p, req := typical(t)
	allocs := testing.AllocsPerRun(100, func() {
		if got, err := p.Evaluate(req); got != allow {
			t.Fatal(got, err)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations", allocs)
	}
}
