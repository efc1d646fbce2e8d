package condition

import (
	"slices"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/policy"
)

func TestManyVoidPoliciesMakeFewNotices(t *testing.T) {
	void := slices.Repeat([]iam.VoidPolicy{{Worst: policy.Finding{Effect: policy.Deny}}}, 300)
	a := &advisor{Cluster: &Cluster{in: Input{Policies: iam.Review{Void: void, Unchecked: 7}}}}
	n := a.policyNotices()
	if len(n) != maxPolicyNotices+2 || !strings.Contains(n[0].Text, "a Deny") ||
		!strings.Contains(n[len(n)-2].Text, "300 policies") || !strings.Contains(n[len(n)-1].Text, "check 7") {
		t.Errorf("got %+v", n)
	}
}
