package policy_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"objstore/iam/policy"
)

// acting returns a statement without its Effect. Actions are separated by spaces.
func acting(actions string, paths ...string) string {
	var arns []string
	for _, path := range paths {
		arns = append(arns, "arn:aws:s3:::"+path)
	}
	a, _ := json.Marshal(strings.Fields(actions))
	r, _ := json.Marshal(arns)
	return fmt.Sprintf(`"Action":%s,"Resource":%s`, a, r)
}

func provided(actions, operator, key, value string) string {
	return acting(actions, "*") + fmt.Sprintf(`,"Condition":{%q:{%q:%q}}`, operator, key, value)
}

func naming(typ, name string) string {
	return acting("s3:*", "b/*") + fmt.Sprintf(`,"Principal":{%q:%q}`, typ, name)
}

func negate(element, statement string) string {
	return strings.Replace(statement, `"`+element+`"`, `"Not`+element+`"`, 1)
}

func onlyCarol(who policy.Principal) bool { return strings.EqualFold(who.Name, "carol") }

type slip struct{ statement, want string }

func slips() []slip {
	const get, put, equals, like = "s3:GetObject", "s3:PutObject", "StringEquals", "StringLike"
	return []slip{
		{acting(get, "data"), `did you mean "arn:aws:s3:::data/*"`},
		{acting(get, "data", "logs/*"), `did you mean "arn:aws:s3:::data/*"`},
		{acting(get, "home-${aws:username}"), "for objects"},
		{acting(get, "data/"), `did you mean "arn:aws:s3:::data/*"`},
		{acting("s3:ListBucket", "data/*"), `did you mean "arn:aws:s3:::data"`},
		{acting("s3:ListBucket "+get, "data"), `action "s3:GetObject" fits none`},
		{acting("s3:ListAllMyBuckets", "data"), `"Resource": "*"`},
		{acting(get, "data/secret/* "), "ends with a space"},
		{acting(get, "data/secret/*\u00a0"), "no-break space (U+00A0)"},
		{acting(get, "data/\u200bsecret/*"), "zero-width space (U+200B)"},
		{acting(get, "data/\x1b[2J*"), `\x1b[2J*" contains an invisible`},
		{acting(get, "Data/Secret/*"), `did you mean "arn:aws:s3:::data/Secret/*"`},
		{acting(get, "my_team*"), `did you mean "arn:aws:s3:::my-team*"`},
		{acting(get, "s3://data/*"), `did you mean "arn:aws:s3:::data/*"`},
		{acting(get, "B/secret/*"), "3 to 63 lower-case"},
		{acting(get, "${aws:username}_home/*"), "no bucket"},
		{acting(get, "data/*,arn:aws:s3:::logs/*"), "several resources"},
		{acting(get, "data/{aws:username}/*"), "write ${aws:username}"},
		{acting(get, "data/"+strings.Repeat("k", 1100)), "longer than any key"},
		{negate("Resource", acting(get, "data")), "covers more than it seems"},
		{negate("Resource", acting(get, "*")), "leaves no resource"},
		{negate("Resource", acting("s3:*", "b", "b/*")) + `,"Principal":"*"`, "leaves no resource"},
		{negate("Action", acting("*", "*")), "leaves no action"},

		{naming("AWS", "arn:aws:iam:::user/Carol "), "ends with a space"},
		{naming("AWS", "arn:aws:iam:::user/Carol Smith"), "can match no user"},
		{naming("AWS", "arn:aws:iam:::user/carlo"), "does not exist"},
		{naming("CanonicalUser", "carol"), "no canonical ID"},
		{naming("CanonicalUser", strings.Repeat("a", 64)), "ID of no user"},
		{provided(get, equals, "aws:username", "user/carol"), "can match no user"},
		{provided(get, equals, "aws:userid", "carol"), "no canonical ID"},
		{provided(get, equals, "objstore:BucketOwner", "carol"), "no canonical ID"},
		{provided(get, equals, "aws:PrincipalArn", "carol"), "user/NAME"},
		{provided(get, "ArnLike", "aws:PrincipalArn", "arn:aws:iam::*:role/*"), "user/NAME"},
		{provided(get, "ArnLike", "aws:PrincipalArn", "arn:aws:iam:::user/team/*"), "can match no user"},
		{provided(get, "ArnEquals", "aws:PrincipalArn", "arn:aws:iam:::user/root"), `"arn:aws:iam:::root"`},

		{provided(put, equals, "s3:object-lock-mode", "governance"), `did you mean "GOVERNANCE"`},
		{provided(put, like, "s3:x-amz-acl", "Public*"), "public-read"},
		{provided(get, equals, "aws:SecureTransport", "False"), `did you mean "false"`},
		{provided(get, "Null", "aws:SecureTransport", "true"), "never missing"},
		{provided(get, "NumericLessThan", "aws:CurrentTime", "5"), "operator for that type"},
		{provided(get, equals, "aws:SourceIp", "10.0.0.0/8"), "IpAddress"},
		{provided(put, like, "s3:x-amz-copy-source", "/data/*"), `did you mean "data/*"`},
		{provided(put, equals, "s3:x-amz-copy-source", "data"), "names no object"},
		{provided(put, equals, "s3:x-amz-content-sha256", "unsigned-payload"), "UNSIGNED-PAYLOAD"},
		{provided(put, equals, "s3:if-match", `"abc"`), "without quotes"},
		{provided("s3:CreateBucket", equals, "s3:LocationConstraint", "EU"), "lower case"},
		{provided("s3:ListBucket", equals, "s3:prefix", "secret/*"), "StringLike"},
		{provided("s3:ListBucket", like, "s3:prefix", "s3://data/*"), "names a bucket"},
		{provided(get, equals, "s3:ExistingObjectTag/class ", "secret"), "ends with a space"},
		{provided(get, equals, "s3:ExistingObjectTag/class", " secret"), "starts with a space"},
		{provided("s3:ListBucket "+get, like, "s3:prefix", "secret/*"), `never holds for "s3:GetObject"`},
		{provided(get+" s3:DeleteObject", equals, "s3:ExistingObjectTag/keep", "yes"), `never holds for "s3:DeleteObject"`},
		{provided(get, equals, "s3:RequestObjectTag/class", "secret"), "s3:ExistingObjectTag"},
		{acting("s3:*", "data/*") + `,"Condition":{"StringLike":{"s3:prefix":"secret/*"}}`, "only listings"},
		{provided(get, equals, "s3:VersionId", "null"), "s3:GetObjectVersion"},
	}
}

func TestASlipRefusesADenyAndWarnsOfAnAllow(t *testing.T) {
	check := func(doc, want string) {
		t.Helper()
		found := parse(t, doc).Check(onlyCarol)
		if len(found) == 0 || !strings.Contains(found[0].String(), want) || (policy.Refusal(found) != nil) != (strings.Contains(doc, "Deny") || strings.Contains(found[0].Text, "exception")) {
			t.Errorf("%.300s: got %q, want %q", doc, found, want)
		}
	}
	for _, effect := range []string{`"Effect":"Deny",`, `"Effect":"Allow",`} {
		for _, s := range slips() {
			check(document(effect+s.statement), s.want)
		}
		check(`{"Statement":{`+effect+acting("s3:*", "data/${aws:username}/*")+`}}`, `"Version": "2012-10-17"`)
	}
	check(document(`"Effect":"Deny",`+negate("Principal", naming("AWS", "*"))), "leaves nobody")
	many := `"Effect":"Allow",` + acting("s3:*", strings.Fields(strings.Repeat("X ", 100))...)
	check(document(many, `"Effect":"Deny",`+acting("s3:*", "data/* ")), "statement 2 (Deny)")
}

func TestAPolicyThatHidesLessThanItSeemsToIsRefused(t *testing.T) {
	const allow, get = `"Effect":"Allow",`, "s3:GetObject"
	allBut := func(actions string, paths ...string) string {
		return allow + negate("Resource", acting(actions, paths...))
	}
	for wrong, right := range map[string]string{
		allBut(get, "data/private/"):                                      allBut(get, "data/private/*"),
		allBut("s3:PutObject", "data/private/"):                           allBut("s3:PutObject", "data/private/", "data/private/*"),
		allBut(get, "data/private/* "):                                    allow + acting(get, "data/private/* "),
		allBut("s3:*", "data", "logs/*"):                                  allBut("s3:*", "data", "data/*", "logs/*"),
		allBut(get, "data//private/*"):                                    allBut(get, "data//private/*", "data/private/*"),
		allBut(get, "data/private%2F*"):                                   allBut(get, "data/private%2F*", "data/private/*"),
		allBut("s3:*", "data"):                                            allBut("s3:ListBucket", "data"),
		`"Effect":"Deny",` + acting("s3:*", "data/private/"):              allow + acting("s3:*", "data/private/"),
		allow + provided(get, "StringNotEquals", "aws:username", "ext-*"): allow + provided(get, "StringNotLike", "aws:username", "ext-*"),
		allow + provided("s3:ListBucket "+get, "StringNotLike", "s3:prefix", "private/*"): allow +
			provided("s3:ListBucket s3:GetBucketLocation", "StringNotLike", "s3:prefix", "private/*"),
	} {
		if policy.Refusal(parse(t, document(wrong)).Check(onlyCarol)) == nil {
			t.Errorf("%s was accepted", wrong)
		}
		if err := policy.Refusal(parse(t, document(right)).Check(onlyCarol)); err != nil {
			t.Errorf("%s: %v", right, err)
		}
	}
}

func TestADoubtfulDenyIsOnlyWarnedOf(t *testing.T) {
	for _, s := range []slip{
		{acting("s3:GetObject", "data/*"), "s3:GetObjectVersion"},
		{acting("s3:ListBucket", "data", "data/*"), "s3:ListBucketVersions"},
		{acting("s3:*", "data"), "does not include the bucket's objects"},
		{acting("s3:Delete*", "data/folder/"), "data/folder/*"},
		{negate("Resource", acting("s3:*", "data/folder/")), "data/folder/*"},
		{acting("s3:Delete*", "data//folder/*"), "data/folder/*"},
		{acting("s3:Delete*", "data/a%20b/*"), "URL-decoded"},
		{negate("Principal", naming("AWS", "arn:aws:iam:::user/later")), "does not exist"},
		{provided("s3:*", "StringEquals", "aws:username", "later"), "does not exist"},
		{provided("s3:*", "StringLike", "s3:prefix", "/secret/*"), "remove the slash"},
		{provided("s3:PutObject", "StringNotLike", "s3:prefix", "a/*"), "always holds"},
		{provided("s3:PutObject s3:AbortMultipartUpload", "StringLike", "s3:x-amz-acl", "public*"), "never holds"},
	} {
		found := parse(t, document(`"Effect":"Deny",`+s.statement)).Check(onlyCarol)
		if len(found) != 1 || found[0].Refused() || !strings.Contains(found[0].Text, s.want) {
			t.Errorf("%s: got %q, want %q", s.statement, found, s.want)
		}
	}
}

func TestCorrectPoliciesHaveNoFindings(t *testing.T) {
	const put = "s3:PutObject"
	docs := []string{mcPublic}
	for _, doc := range documentedPolicies(t) {
		if kindOf(doc) == policy.Identity {
			doc = strings.ReplaceAll(doc, ":::b", ":::data")
		}
		docs = append(docs, doc)
	}
	for _, statement := range []string{
		`"Action":"*","Resource":"*"`,
		`"Action":"admin:*"`,
		acting(put, "data", "data/*"),
		acting("s3:*", "data/My Files/*", "data/写真\u3000一覧/*", "data/a/", "data/a/*", "*.PDF", "data/${$}{aws:username}"),
		acting("s3:List* s3:GetObject*", "team-*", "${aws:username}", "${aws:username}/*"),
		acting("s3:ListAllMyBuckets objstore:UseRDMA", "*"),
		acting("s3:GetBucketPublicAccessBlock s3:PutBucketObjectLockConfiguration", "data"),
		negate("Resource", acting("s3:*", "data", "data/*")),
		negate("Action", acting("s3:Get*", "data/*")),
		naming("AWS", "arn:aws:iam::123456789012:user/CAROL"),
		provided(put, "Null", "s3:x-amz-server-side-encryption-customer-algorithm", "true"),
		provided(put, "StringNotEquals", "s3:x-amz-server-side-encryption", "aws:kms"),
		provided(put, "ArnNotEqualsIfExists", "s3:x-amz-server-side-encryption-aws-kms-key-id", "arn:aws:kms:r:1:key/k"),
		provided(put+" s3:PutObjectAcl s3:PutBucketAcl", "StringLike", "s3:x-amz-acl", "public*"),
		provided(put, "StringEqualsIgnoreCase", "s3:object-lock-mode", "Governance"),
		provided(put, "StringNotLike", "s3:x-amz-copy-source", "data/public/*"),
		provided(put, "StringNotEquals", "s3:if-none-match", "*"),
		provided("s3:PutObjectRetention", "NumericGreaterThan", "s3:object-lock-remaining-retention-days", "10"),
		provided("s3:*", "NumericLessThan", "s3:TlsVersion", "1.2"),
		provided("s3:*", "DateGreaterThan", "aws:EpochTime", "2030-01-01"),
		provided("s3:*", "StringEquals", "s3:prefix", ""),
		provided("s3:*", "StringEquals", "aws:userid", "anonymous"),
		provided("s3:*", "StringEquals", "objstore:BucketOwner", strings.Repeat("a", 64)),
		provided("s3:*", "StringEquals", "aws:PrincipalArn", "arn:aws:iam::*:root"),
		provided("s3:*", "ArnNotLike", "aws:PrincipalArn", "arn:aws:iam::*:user/Team-*"),
		provided("s3:*", "StringLike", "aws:SourceIp", "10.1.*"),
	} {
		docs = append(docs, document(`"Effect":"Deny",`+statement), document(`"Effect":"Allow",`+statement))
	}
	for _, doc := range docs {
		if found := parse(t, doc).Check(onlyCarol); len(found) > 0 {
			t.Errorf("%s: %q", doc, found)
		}
	}
}

func TestUserNamesMatchInAnyCase(t *testing.T) {
	carol := policy.Principal{Name: "Carol", ID: "c"}
	ctx := keys{policy.KeyUsername: {carol.Name}, policy.KeyPrincipalARN: {carol.ARN()},
		policy.KeyExistingObjectTag + "owner": {"CAROL"}, policy.KeyPrefix: {"carol"}}
	for statement, want := range map[string]policy.Decision{
		naming("AWS", "arn:aws:iam:::user/carol"):                                      deny,
		negate("Principal", naming("AWS", "arn:aws:iam:::user/carol")):                 none,
		provided("*", "StringEquals", "aws:username", "cAROL"):                         deny,
		provided("*", "StringNotLike", "aws:username", "CA*"):                          none,
		provided("*", "ArnEquals", "aws:PrincipalArn", "arn:aws:iam::1:user/CAROL"):    deny,
		provided("*", "StringEquals", "aws:username", "${s3:ExistingObjectTag/owner}"): deny,
		provided("*", "StringEquals", "s3:ExistingObjectTag/owner", "${aws:username}"): deny,
		// Keys that differ in case are different objects.
		provided("*", "StringEquals", "s3:prefix", "${aws:username}"): none,
		acting("*", "b/${aws:username}"):                              none,
	} {
		expect(t, document(`"Effect":"Deny",`+statement), request(carol, "s3:GetObject", "b/carol", ctx), want)
	}
}

func TestASyntaxErrorNamesTheRealCharacter(t *testing.T) {
	for doc, want := range map[string]string{
		"{\n\u00a0\"Id\":\"\"}": "line 2, column 1: found a no-break space (U+00A0)",
		`{"Id":"é",“Version”}`:  "column 11: found the curly quote “ (U+201C)",
		`{"Id"：""}`:             "the character '：'",
		`{"Id":"é`:              "unexpected end",
	} {
		if _, err := policy.Parse([]byte(doc), policy.Identity, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", doc, err, want)
		}
	}
}
