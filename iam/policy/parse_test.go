package policy_test

import (
	"strings"
	"testing"

	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// refusals maps documents to what their error must say.
func refusals() map[string]string {
	const all = `"Effect":"Allow","Action":"*","Resource":"*"`
	allowing := func(rest string) string { return document(`"Effect":"Allow",` + rest) }
	when := func(condition string) string { return document(all + `,"Condition":` + condition) }
	on := func(resource string) string { return allowing(`"Action":"*","Resource":"` + resource + `"`) }
	to := func(principal string) string {
		return allowing(`"Action":"*","Resource":"arn:aws:s3:::b",` + principal)
	}
	everyone := func(rest string) string { return allowing(`"Principal":"*",` + rest) }
	return map[string]string{
		"":                            "not valid JSON",
		"{\n\n,}":                     "line 3",
		document(all) + "{}":          "not valid JSON",
		"{\"Id\":\"\xff\"}":           "UTF-8",
		"[]":                          "JSON object",
		"[[[[[[[[[1]]]]]]]]]":         "nested too deeply",
		`{"Version":"2012-10-18"}`:    "2012-10-18",
		`{"Version":2012}`:            "Version must be a string",
		`{"Statement":[]}`:            "needs a Statement",
		`{"Statement":[1]}`:           "JSON object",
		`{"statement":[]}`:            `"statement"`,
		strings.Repeat(" ", 20<<10+1): "limit is 20480",

		document(all, all+`,"Conditions":{}`):            `statement 2: unknown element "Conditions"`,
		document(all + `,"\u0045ffect":"Deny"`):          `"Effect" appears twice`,
		document(`"Effect":"allow"`):                     `"allow"`,
		document(all + `,"NotAction":"*"`):               "only one of Action and NotAction",
		document(all + `,"NotResource":null`):            "only one of Resource and NotResource",
		allowing(`"Resource":"*"`):                       "needs an Action",
		allowing(`"Action":"s3:*"`):                      "needs a Resource",
		allowing(`"NotAction":"admin:*"`):                "needs a Resource",
		allowing(`"Action":"admin:*","Resource":null`):   "must not be null",
		allowing(`"NotAction":[],"Resource":"*"`):        "empty list",
		allowing(`"Action":[true],"Resource":"*"`):       "list of strings",
		allowing(`"Action":"GetObject"`):                 "service prefix",
		allowing(`"Action":"s3:GetObjects"`):             `"s3:GetObjects" matches no`,
		allowing(`"NotAction":"admin:Nothing*"`):         `"admin:Nothing*" matches no`,
		allowing(`"NotAction":"kms:*"`):                  `"kms:*" matches no`,
		allowing(`"Action":"admin:*","NotResource":"b"`): `resource "b"`,

		allowing(`"Action":["s3:*","admin:*"],"Resource":"arn:aws:s3:::*"`): `"admin:*" has no resource`,

		on("arn:aws:s3:::"):                           "is not supported",
		on("arn:aws:s3:us-east-1:1:accesspoint/a"):    "accesspoint/a",
		on("arn:aws:s3:::${aws:username"):             "closing brace",
		on("arn:aws:s3:::${jwt:sub}"):                 `"jwt:sub"`,
		on("arn:aws:s3:::${aws:username, x}"):         "'default'",
		on("arn:aws:s3:::${aws:username, 'x}"):        "'default'",
		on("arn:aws:s3:::${s3:RequestObjectTagKeys}"): "several values",

		to(`"NotPrincipal":"*"`):                           "only with",
		to(`"Principal":"alice"`):                          "must be",
		to(`"Principal":["*"]`):                            "must be",
		to(`"Principal":{"Service":"s3.amazonaws.com"}`):   `"Service"`,
		to(`"Principal":{"AWS":"arn:aws:iam::1:role/r"}`):  "role/r",
		to(`"Principal":{"AWS":"arn:aws:iam::1:user/a*"}`): "user/a*",
		to(`"Principal":{"AWS":"arn:aws:iam::1:user/"}`):   "is not supported",
		to(`"Principal":{"CanonicalUser":""}`):             "canonical ID",

		everyone(`"Action":"admin:*"`):                         "not an S3 action",
		everyone(`"Action":"*","Resource":"*"`):                "not in this bucket",
		everyone(`"Action":"*","Resource":"arn:aws:s3:::b*"`):  "not in this bucket",
		everyone(`"Action":"*","Resource":"arn:aws:s3:::c/b"`): "not in this bucket",

		when(`null`):        "JSON object",
		when(`{"Bool":{}}`): "at least one",

		when(`{"BinaryEquals":{"s3:prefix":"YQ=="}}`):         `"BinaryEquals"`,
		when(`{"NullIfExists":{"s3:prefix":true}}`):           `"NullIfExists"`,
		when(`{"ForAnyValue:Null":{"s3:prefix":true}}`):       `"ForAnyValue:Null"`,
		when(`{"StringEquals":{"aws:SourceVpc":"v"}}`):        `"aws:SourceVpc"`,
		when(`{"StringEquals":{"s3:prefix/x":"v"}}`):          `"s3:prefix/x"`,
		when(`{"StringEquals":{"s3:ExistingObjectTag/*":1}}`): "name of a tag",
		when(`{"Null":{"s3:prefix":true,"s3:prefix":false}}`): "appears twice",
		when(`{"StringNotEquals":{"s3:prefix":[]}}`):          "empty list",
		when(`{"StringEquals":{"s3:prefix":null}}`):           "list of strings",
		when(`{"NumericEquals":{"s3:max-keys":"NaN"}}`):       "not a number",
		when(`{"DateEquals":{"aws:CurrentTime":"today"}}`):    "not a time",
		when(`{"Bool":{"aws:SecureTransport":"no"}}`):         "not true or false",
		when(`{"IpAddress":{"aws:SourceIp":"10.0.0.0/33"}}`):  "not an IP address",
		when(`{"ArnLike":{"aws:PrincipalArn":"alice"}}`):      "not an ARN",
	}
}

func TestParseRefusesByName(t *testing.T) {
	check := func(doc string, kind policy.Kind, want string) {
		t.Helper()
		if _, err := policy.Parse([]byte(doc), kind, "b"); !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: got %v, want %q", doc, err, want)
		}
	}
	for doc, want := range refusals() {
		check(doc, kindOf(doc), want)
	}
	check(document(`"Effect":"Allow","Action":"*","Resource":"arn:aws:s3:::b"`), policy.Bucket, "needs a Principal")
	check(document(`"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"`), policy.Identity, "has no Principal")
}

func TestParseAcceptsAByteOrderMarkAndTheLargestDocument(t *testing.T) {
	doc := "\uFEFF" + document(`"Effect":"Allow","Action":"*","Resource":"*","Condition":{}`)
	expect(t, doc+strings.Repeat("\n", policy.MaxSize-len(doc)), request(alice, "s3:GetObject", "b/k", nil), allow)
}

// sameValue is a Context in which every key has one value.
type sameValue string

func (v sameValue) Values(string) ([]string, error) { return []string{string(v)}, nil }

// FuzzParse checks that nothing panics, and that a bucket policy allows nothing in other buckets unless it has NotResource.
func FuzzParse(f *testing.F) {
	for doc := range refusals() {
		f.Add(doc, "k")
	}
	for _, doc := range append(documentedPolicies(f), mcPublic) {
		f.Add(doc, "alice")
	}
	for _, slip := range slips() {
		f.Add(document(`"Effect":"Deny",`+slip.statement), "k")
	}
	f.Add(`{"Policy":`+mcPublic+`}`, "k")
	f.Fuzz(func(t *testing.T, doc, value string) {
		for _, kind := range []policy.Kind{policy.Identity, policy.Bucket} {
			p, err := policy.Parse(policy.Unwrap([]byte(doc)), kind, "b")
			if err != nil {
				if !oerr.Is(err, oerr.InvalidArgument) {
					t.Fatal(err)
				}
				continue
			}
			p.Public()
			p.Check(func(policy.Principal) bool { return false })
			for _, bucket := range []string{"b", "other"} {
				got, err := p.Evaluate(request(alice, "s3:GetObject", bucket+"/"+value, sameValue(value)))
				negated := strings.Contains(doc, "NotResource") || strings.Contains(doc, `\u`)
				if err != nil || (kind == policy.Bucket && bucket != "b" && got != none && !negated) {
					t.Fatalf("bucket %s: decision %d, %v", bucket, got, err)
				}
			}
		}
	})
}
