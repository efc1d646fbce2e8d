package condition

import (
	"fmt"

	"objstore/admin"
	"objstore/iam/policy"
	"objstore/internal/base/cli/shellword"
)

// maxPolicyNotices keeps many faulty policies from burying the rest of the status.
const maxPolicyNotices = 5

// policyNotices names the stored policies that do not mean what they seem to. It quotes none of
// them, because reading the status does not include the right to read policies.
func (a *advisor) policyNotices() (notices []finding) {
	void := a.in.Policies.Void
	for _, p := range void[:min(len(void), maxPolicyNotices)] {
		noun := "policy"
		holder := "policy"
		effect := "an Allow"
		if p.Kind == policy.Bucket {
			noun, holder = "bucket", "the policy of bucket"
		}
		if p.Worst.Effect == policy.Deny {
			effect = "a Deny"
		}
		notices = append(notices, notice(admin.KindVoidPolicy, noun+" "+p.Name,
			fmt.Sprintf("%s %s has %s that cannot match as intended, in statement %d", holder, p.Name, effect, p.Worst.Statement),
			offer("For the cause and the fix", "objstore admin "+noun+" show "+shellword.Quote(p.Name))...))
	}
	if len(void) > maxPolicyNotices {
		notices = append(notices, notice(admin.KindVoidPolicy, "cluster",
			fmt.Sprintf("%d policies in all have statements that cannot match as intended", len(void))))
	}
	if n := a.in.Policies.Unchecked; n > 0 {
		notices = append(notices, notice(admin.KindVoidPolicy, "cluster",
			fmt.Sprintf("this node has yet to check %d of the policies for statements that cannot match", n)))
	}
	return append(notices, a.keyRemovalNotices()...)
}

// keyRemovalNotices names who can no longer remove master keys. It ends once each policy says what it means.
func (a *advisor) keyRemovalNotices() []finding {
	const shown = 20
	lost := a.in.Policies.KeyRemoval
	if len(lost.Policies) == 0 {
		return nil
	}
	policies := list("policy", lost.Policies, shown)
	text := "admin:DeleteKey no longer removes master keys, which affects " + policies
	if len(lost.Users) > 0 {
		text += ", and takes that right from " + list("user", lost.Users, shown)
	}
	return []finding{notice(admin.KindLostRight, policies, text, say("Add an Allow or a Deny of admin:DeleteMasterKeys to each policy."))}
}
