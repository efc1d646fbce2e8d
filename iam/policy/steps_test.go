package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"objstore/iam/policy"
	"objstore/internal/oerr"
)

// Any user can write a session policy and choose the request that it is compared with.
func TestTheWorkOfOneEvaluationIsBounded(t *testing.T) {
	evaluate := func(operator, values, referer string) (policy.Decision, error) {
		p := parse(t, document(fmt.Sprintf(`"Effect":"Allow","Action":"s3:*","Resource":"*","Condition":{%q:{"aws:Referer":[%s]}}`, operator, values)))
		return p.Evaluate(&policy.Request{Action: "s3:GetObject", Bucket: "b", Key: "k", Context: keys{policy.KeyReferer: {referer}}})
	}
	long := strings.Repeat("a", 30<<10)
	for name, c := range map[string]struct{ operator, values string }{
		"one long pattern": {"StringNotLike", `"*` + strings.Repeat("?", 2000) + `b"`},
		"many patterns":    {"StringNotLike", strings.Repeat(`"*b",`, 400) + `"b"`},
		"long literals":    {"StringNotLike", `"*` + long[:15000] + `b"`},
		"many variables":   {"StringNotEqualsIgnoreCase", `"` + strings.Repeat("${aws:Referer}", 140) + `"`},
	} {
		if decision, err := evaluate(c.operator, c.values, long); decision != deny || !oerr.Is(err, oerr.PermissionDenied) {
			t.Errorf("%s: %v, %v", name, decision, err)
		}
	}
	sites := strings.Repeat(`"https://*.example.com/*",`, 700) + `"https://*.example.org/*"`
	if decision, err := evaluate("StringLike", sites, "https://www.example.org/"+long[:500]); decision != allow {
		t.Errorf("a long list of ordinary patterns: %v, %v", decision, err)
	}
}
