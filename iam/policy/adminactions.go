package policy

import "slices"

// AdminActions returns every action of the admin API. None has a resource. The actions that match admin:Get* and
// admin:List* change nothing, and expose no secret, object data or runtime profile.
func AdminActions() []string {
	return []string{
		"admin:GetInfo", "admin:GetConfig", "admin:GetDrive", "admin:GetUpgrade", "admin:GetRebalance", "admin:GetRecovery",
		"admin:GetTraffic", "admin:GetNodeReport", "admin:GetBucket", "admin:ListBuckets", "admin:ListLostObjects", "admin:ListIdentities",

		"admin:CheckObject", "admin:RunSpeedtest", "admin:RunPFCCheck", "admin:Profile", "admin:ReportRecovery",
		"admin:ChangeDrive", "admin:AddDrive", "admin:ChangeLayout", "admin:FinalizeUpgrade", "admin:SetBucketQuota",

		// Each of the rest gives the power of an administrator.
		"admin:CreateJoinToken", "admin:CreateBackup", "admin:FinishRecovery",
		"admin:CreateUser", "admin:UpdateUser", "admin:DeleteUser",
		"admin:CreateGroup", "admin:UpdateGroup", "admin:DeleteGroup",
		"admin:CreateKey", "admin:UpdateKey", "admin:DeleteKey",
		"admin:PutPolicy", "admin:DeletePolicy",

		// These cover stated times, keys and targets.
		"admin:SetObjectTime", "admin:CreateMasterKeys", "admin:UpdateMasterKeys", "admin:DeleteMasterKeys", "admin:UpdateClusterKeys",
		"admin:ListTargets", "admin:CheckTarget", "admin:CreateTarget", "admin:UpdateTarget", "admin:DeleteTarget",
		"admin:ListBacklogs", "admin:UpdateBacklog",
	}
}

// In release 0.3, the actions for access keys also governed master keys. Policies written then must
// not open anything now. So an entry for the former action still counts wherever it takes a right
// away: in a Deny's Action, and in an Allow's NotAction. Where it gives a right, it counts for adding
// and rotating master keys, but not for removing one, which makes objects unreadable.
//
// The new names are plural so that admin:*Key, a common way to say "access keys", does not match them.
const (
	deleteAccessKey  = "admin:deletekey"
	deleteMasterKeys = "admin:deletemasterkeys"
)

// formerAction returns the action that release 0.3 required in place of one, or "", and whether it
// still gives the right. Both actions are in lower case.
func formerAction(action []byte) (former string, grants bool) {
	switch string(action) {
	case "admin:createmasterkeys":
		return "admin:createkey", true
	case "admin:updatemasterkeys":
		return "admin:updatekey", true
	case deleteMasterKeys:
		return deleteAccessKey, false
	}
	return "", false
}

// Right is what a policy says about an admin action, whatever the request.
type Right struct {
	Allowed bool // at least under some condition
	Denied  bool // under every condition
}

// KeyRemoval compares a policy's right to remove master keys with that in release 0.3.
type KeyRemoval struct {
	Before, Now Right
	// Explicit is set if an entry matches the new action and not the former. The author then knew both.
	Explicit bool
}

// Narrowed reports whether the policy withholds a right that its author may have meant to give.
func (r KeyRemoval) Narrowed() bool {
	return !r.Explicit && !r.Before.Denied && ((r.Before.Allowed && !r.Now.Allowed) || r.Now.Denied)
}

// KeyRemoval describes an identity policy.
func (p *Policy) KeyRemoval() (r KeyRemoval) {
	for i := range p.statements {
		s := &p.statements[i]
		if s.anyResource == s.notResource { // it applies to no admin action
			continue
		}
		r.Before.add(s, deleteAccessKey)
		r.Now.add(s, deleteMasterKeys)
		r.Explicit = r.Explicit || slices.ContainsFunc(s.actions, func(entry pattern) bool {
			return match(entry, deleteMasterKeys) && !match(entry, deleteAccessKey)
		})
	}
	return r
}

func (r *Right) add(s *statement, action string) {
	if s.covers(action) {
		r.Allowed = r.Allowed || s.effect == Allow
		r.Denied = r.Denied || (s.effect == Deny && len(s.conditions) == 0)
	}
}
