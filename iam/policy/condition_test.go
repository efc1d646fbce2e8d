package policy_test

import (
	"fmt"
	"testing"

	"objstore/iam/policy"
)

// expectCondition checks whether a condition on s3:prefix holds for the given values of that key.
func expectCondition(t *testing.T, operator, operands string, values []string, want bool) {
	t.Helper()
	ctx := keys{policy.KeyUsername: {"alice"}}
	if values != nil {
		ctx[policy.KeyPrefix] = values
	}
	for effect, decision := range map[string]policy.Decision{"Allow": allow, "Deny": deny} {
		if !want {
			decision = none
		}
		doc := document(fmt.Sprintf(`"Effect":%q,"Action":"*","Resource":"*","Condition":{%q:{"s3:prefix":%s}}`, effect, operator, operands))
		expect(t, doc, request(alice, "s3:ListBucket", "b", ctx), decision)
	}
}

func TestOperatorsWithMissingKeysNegationAndSets(t *testing.T) {
	const noon, before, after = "2030-01-31T12:00:00Z", "2030-01-31T11:59:59Z", "2030-01-31T12:00:00.001Z"
	for _, tt := range []struct{ operator, negation, operands, hit, miss string }{
		{"StringEquals", "StringNotEquals", `["x","a*"]`, "a*", "ab"},
		{"StringEquals", "StringNotEquals", `""`, "", "a"},
		{"StringEquals", "StringNotEquals", `["${aws:Referer}","${aws:username}/"]`, "alice/", ""},
		{"StringEqualsIgnoreCase", "StringNotEqualsIgnoreCase", `["${aws:Referer}","É${aws:username}"]`, "éALICE", ""},
		{"StringLike", "StringNotLike", `["x","a?c*"]`, "abc/d", "Abc"},
		{"ArnLike", "ArnNotLike", `"arn:*:s3:::b/*"`, "arn:aws:s3:::b/c:d", "arn:aws:x:s3:::b/c"},
		{"ArnEquals", "ArnNotEquals", `"arn:aws:iam::*:user/${aws:username}"`, "arn:aws:iam::1:user/alice", "arn:aws:iam"},
		{"NumericEquals", "NumericNotEquals", `[1,"10"]`, "10.0", "2"},
		{"NumericLessThan", "", `10`, "9", "10"},
		{"NumericLessThanEquals", "", `10`, "10", "11"},
		{"NumericGreaterThan", "", `1.2`, "1.3", "1.2"},
		{"NumericGreaterThanEquals", "", `-1`, "-1", "-2"},
		{"DateEquals", "DateNotEquals", `"2030-01-31T14:00+02:00"`, noon, before},
		{"DateEquals", "DateNotEquals", `1896091200`, noon, after},
		{"DateEquals", "DateNotEquals", `"2030"`, "1893456000", noon},
		{"DateLessThan", "", `"` + noon + `"`, before, noon},
		{"DateLessThanEquals", "", `"` + noon + `"`, noon, after},
		{"DateGreaterThan", "", `"` + noon + `"`, after, noon},
		{"DateGreaterThanEquals", "", `"2030-01-31T12:00:00"`, noon, before},
		{"Bool", "", `false`, "false", "true"},
		{"Bool", "", `"True"`, "true", "false"},
		{"IpAddress", "NotIpAddress", `["192.0.2.9/24","2001:DB8::/32"]`, "::ffff:192.0.2.1", "192.0.3.1"},
		{"IpAddress", "NotIpAddress", `"::ffff:192.0.2.1"`, "192.0.2.1", "192.0.2.2"},
		{"IpAddress", "NotIpAddress", `"fe80::/10"`, "fe80::1%eth0", "192.0.2.1"},
	} {
		for _, negated := range []bool{false, true} {
			op := tt.operator
			yes := tt.hit
			no := tt.miss
			if negated {
				op = tt.negation
				yes, no = no, yes
			}
			if op == "" {
				continue
			}
			// The columns: the key is missing, satisfies the operator, does not, and has one value of each kind.
			for name, want := range map[string][4]bool{
				op:                               {negated, true, false, !negated},
				op + "IfExists":                  {true, true, false, !negated},
				"ForAnyValue:" + op:              {false, true, false, true},
				"ForAllValues:" + op:             {true, true, false, false},
				"ForAnyValue:" + op + "IfExists": {true, true, false, true},
			} {
				for i, values := range [][]string{nil, {yes}, {no}, {yes, no}} {
					expectCondition(t, name, tt.operands, values, want[i])
				}
			}
		}
	}
}

func TestNullTestsWhetherAKeyIsMissing(t *testing.T) {
	expectCondition(t, "Null", `true`, nil, true)
	expectCondition(t, "Null", `"true"`, []string{""}, false)
	expectCondition(t, "Null", `false`, nil, false)
	expectCondition(t, "Null", `"false"`, []string{""}, true)
}

func TestAValueOfTheWrongTypeNeverHelpsTheCaller(t *testing.T) {
	for operator, operand := range map[string]string{
		"NumericLessThan": "1", "NumericNotEquals": "1", "DateLessThan": "2030", "Bool": "false", "IpAddress": "::/0", "NotIpAddress": "::1",
	} {
		for _, value := range []string{"", "NaN", "-Inf", "0x1p-2"} {
			rest := fmt.Sprintf(`,"Action":"*","Resource":"*","Condition":{%q:{"s3:prefix":%q}}`, operator, operand)
			req := request(alice, "s3:ListBucket", "b", keys{policy.KeyPrefix: {value}})
			expect(t, document(`"Effect":"Allow"`+rest), req, none)
			expect(t, document(`"Effect":"Deny"`+rest), req, deny)
		}
	}
}

func TestTheAccountOfAPrincipalARNIsNotCompared(t *testing.T) {
	for _, operator := range []string{"StringEquals", "StringLike", "ArnEquals"} {
		doc := document(`"Effect":"Allow","Action":"*","Resource":"*","Condition":{"` + operator +
			`":{"aws:PrincipalArn":["arn:aws:iam::111122223333:user/alice","arn:aws:iam::*:root"]}}`)
		for who, want := range map[policy.Principal]policy.Decision{root: allow, alice: allow, bob: none, anonymous: none} {
			expect(t, doc, request(who, "s3:ListBucket", "b", keys{policy.KeyPrincipalARN: {who.ARN()}}), want)
		}
	}
}

func TestEveryKeyReachesTheContextByItsConstant(t *testing.T) {
	for _, key := range policy.Keys() {
		if key[len(key)-1] == '/' {
			key += "Team/A"
		}
		doc := document(`"Effect":"Allow","Action":"*","Resource":"*","Condition":{"StringEquals":{"` + key + `":"v"}}`)
		expect(t, doc, request(alice, "s3:GetObject", "b/k", keys{key: {"v"}}), allow)
	}
}
