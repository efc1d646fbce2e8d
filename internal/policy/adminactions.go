package policy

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
	}
}
