package policy_test

import (
	"regexp"
	"strings"
	"testing"

	"objstore/iam/policy"
)

func TestForeignActionsGrantNothing(t *testing.T) {
	for statement, granted := range map[string]string{
		acting("s3:HeadBucket s3:ListenNotification s3:GetObject", "*"): "s3:GetObject",
		acting("admin:ServerInfo admin:Profiling", "*"):                 "",
		`"Action":"kms:*"`: "",
		`"Action":"kms:Decrypt","Resource":"arn:aws:kms:r:1:key/*","Condition":{"StringLike":{"kms:ViaService":"s3.*"}}`: "",
		`"Action":["kms:Decrypt","s3:GetObject"],"Resource":"arn:aws:kms:r:1:*"`:                                         "",
		`"Action":["kms:Decrypt","s3:GetObject"],"Resource":["arn:aws:kms:r:1:key/*","arn:aws:s3:::data/*"]`:             "s3:GetObject",
	} {
		p := parse(t, document(`"Effect":"Allow",`+statement))
		foreign := regexp.MustCompile(`\w+:[\w*]+`).FindString(statement) // each statement names it first
		if found := p.Check(nil); len(found) != 1 || !strings.Contains(found[0].Text, foreign) {
			t.Errorf("%s: findings %q", statement, found)
		}
		for _, action := range policy.Actions() {
			if got, err := p.Evaluate(request(alice, action, "data/k", nil)); got != allowIf(action == granted) || err != nil {
				t.Errorf("%s: %s: %v, %v", statement, action, got, err)
			}
		}
	}
}

func TestAForeignActionCannotPassForARestriction(t *testing.T) {
	for action, accepted := range map[string]bool{
		"admin:CreatePolicy": false, "s3:HeadBucket": false, "s4:GetObject": false, "s3:ListenNotification": true,
	} {
		for _, start := range []string{`"Effect":"Deny","Action":"`, `"Effect":"Allow","NotAction":"`} {
			doc := document(start + action + `","Resource":"*"`)
			if _, err := policy.Parse([]byte(doc), policy.Identity, ""); (err == nil) != accepted {
				t.Errorf("%s: %v", doc, err)
			}
		}
	}
}

func TestUnwrapDropsNoStatement(t *testing.T) {
	wrapped := `{"PolicyName":"p","Policy":` + mcPublic + `}`
	for _, doc := range []string{mcPublic, "\uFEFF" + wrapped, `{"policy":"p","policyInfo":` + wrapped + `}`} {
		if got := string(policy.Unwrap([]byte(doc))); got != mcPublic {
			t.Errorf("%s became %s", doc, got)
		}
	}
	for _, doc := range []string{`{"Statement":[],"Policy":{}}`, `{"Policy":{},"Policy":{}}`, `{"Policy":1}`, "{"} {
		if got := string(policy.Unwrap([]byte(doc))); got != doc {
			t.Errorf("%s became %s", doc, got)
		}
	}
}
