package policy_test

import (
	"testing"

	"objstore/iam/policy"
)

func TestStoredStatementsForWatchingStillParseAndFailClosed(t *testing.T) {
	const watch, action = "s3:ListenBucketNotification", `"Action":"s3:ListenBucketNotification"`
	for statement, valid := range map[string]bool{
		acting(watch, "data"):         true,
		action:                        false,
		action + `,"Resource":"data"`: false,
		action + `,"Resource":"*","Condition":{"StringEquals":{"ldap:unknown":"x"}}`: false,
		`"Action":["s3:ListenBucketNotification","admin:GetInfo"]`:                   false,
	} {
		for effect, want := range map[string]policy.Decision{"Allow": allowIf(valid), "Deny": policy.Deny} {
			p := parse(t, document(`"Effect":"`+effect+`",`+statement))
			if got, err := p.Evaluate(request(alice, watch, "data", nil)); got != want || err != nil {
				t.Errorf("%s %s: %v, %v", effect, statement, got, err)
			}
			if got, _ := p.Evaluate(request(alice, "s3:ListBucket", "data", nil)); got != allowIf(false) {
				t.Errorf("%s %s decides on listing: %v", effect, statement, got)
			}
			if found := p.Check(nil); effect == "Allow" && (len(found) == 0) != valid {
				t.Errorf("%s: findings %q", statement, found)
			}
		}
	}
}
