package server

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"slices"

	"objstore/iam/audit"
	"objstore/iam/policy"
)

// Route is a call of the admin API, and the action that its caller needs.
type Route struct {
	Pattern string // method and path, as for http.ServeMux
	Action  string
}

// ActionUsage is the one action of a route that has a resource: the bucket in the parameter "name".
const ActionUsage = "s3:ListBucket"

// Routes returns every route except the anonymous ones, /metrics and /-/live. Those below /debug need Config.Pprof.
func Routes() []Route {
	var list []Route
	for _, r := range append(new(api).routes(), profileRoutes()...) {
		list = append(list, Route{r.pattern, r.action})
	}
	return list
}

// handler answers an authorized call. It calls call.finish or call.fail exactly once.
type handler func(http.ResponseWriter, *call)

// route is one row of the route table.
type route struct {
	pattern, action string
	success         audit.Outcome // what the audit log says of a call that succeeds; unlogged records only denials
	handler         handler
}

const unlogged audit.Outcome = ""

// routes is the route table.
func (a *api) routes() []route {
	const lines = "application/x-ndjson"
	return []route{
		{"GET /v1/info", "admin:GetInfo", unlogged, a.reply(a.info)},
		{"GET /v1/config", "admin:GetConfig", unlogged, a.reply(a.config)},
		{"GET /v1/node", "admin:GetNodeReport", unlogged, a.reply(a.nodeReport)},
		{"GET /v1/traffic", "admin:GetTraffic", unlogged, a.reply(a.traffic)},
		{"GET /v1/traffic/top", "admin:GetTraffic", unlogged, a.replyTo(a.topRequests)},
		{"GET /v1/object", "admin:CheckObject", unlogged, a.reply(a.object)},
		{"GET /v1/lost", "admin:ListLostObjects", unlogged, reserving(pageBytes, a.reply(a.lost))},
		{"POST /v1/speedtest/net", "admin:RunSpeedtest", unlogged, a.reply(a.speed)},
		{"POST /v1/pfc-check", "admin:RunPFCCheck", unlogged, a.reply(a.pfcCheck)},

		{"POST /v1/token", "admin:CreateJoinToken", audit.Changed, a.reply(a.token)},
		{"GET /v1/drive", "admin:GetDrive", unlogged, a.reply(a.drive)},
		{"POST /v1/drive", "admin:ChangeDrive", audit.Changed, a.reply(a.drive)},
		{"POST /v1/drive/add", "admin:AddDrive", audit.Changed, a.reply(a.addDrive)},
		{"GET /v1/upgrade", "admin:GetUpgrade", unlogged, a.replyFrom(Deps.UpgradeStatus)},
		{"POST /v1/upgrade/finalize", "admin:FinalizeUpgrade", audit.Changed, a.replyFrom(Deps.FinalizeUpgrade)},
		{"GET /v1/cluster-keys", "admin:GetInfo", unlogged, a.replyFrom(Deps.ClusterKeys)},
		{"POST /v1/cluster-keys/rotate", "admin:UpdateClusterKeys", audit.Changed, reserving(pageBytes, a.replyTo(a.rotateClusterKeys))},
		{"GET /v1/rebalance", "admin:GetRebalance", unlogged, a.replyFrom(Deps.Rebalance)},
		{"GET /v1/rebalance/plan", "admin:GetRebalance", unlogged, reserving(pageBytes, a.reply(a.rebalancePlan))},
		{"GET /v1/profiles", "admin:GetRebalance", unlogged, a.replyFrom(Deps.Profiles)},
		{"GET /v1/profiles/plan", "admin:GetRebalance", unlogged, reserving(pageBytes, a.reply(a.retirementPlan))},
		{"POST /v1/layout", "admin:ChangeLayout", audit.Changed, a.reply(a.changeLayout)},

		{"GET /v1/backup", "admin:CreateBackup", audit.Allowed, stream("application/octet-stream", a.backup)},
		{"POST /v1/backup/saved", "admin:CreateBackup", audit.Changed, a.replyTo(a.backupSaved)},
		{"POST /v1/backup/report", "admin:CreateBackup", audit.Changed, a.replyTo(a.backupReport)},
		{"GET /v1/recovery", "admin:GetRecovery", unlogged, a.replyFrom(Deps.RecoveryStatus)},
		{"POST /v1/recovery/report", "admin:ReportRecovery", unlogged, stream(lines, a.recoveryReport)},
		{"POST /v1/recovery/finish", "admin:FinishRecovery", audit.Changed, stream(lines, a.finishRecovery)},

		{"GET /v1/identities", "admin:ListIdentities", unlogged, a.replyTo(a.identities)},
		{"POST /v1/user", "admin:CreateUser", audit.Changed, a.replyTo(a.createUser)},
		{"PATCH /v1/user", "admin:UpdateUser", audit.Changed, a.replyTo(a.updateUser)},
		{"DELETE /v1/user", "admin:DeleteUser", audit.Changed, a.replyTo(a.deleteUser)},
		{"GET /v1/user/rules", "admin:ListIdentities", unlogged, a.replyTo(a.userRules)},
		{"POST /v1/group", "admin:CreateGroup", audit.Changed, a.replyTo(a.createGroup)},
		{"PATCH /v1/group", "admin:UpdateGroup", audit.Changed, a.replyTo(a.updateGroup)},
		{"DELETE /v1/group", "admin:DeleteGroup", audit.Changed, a.replyTo(a.deleteGroup)},
		{"POST /v1/key", "admin:CreateKey", audit.Changed, a.replyTo(a.createKey)},
		{"PATCH /v1/key", "admin:UpdateKey", audit.Changed, a.replyTo(a.updateKey)},
		{"DELETE /v1/key", "admin:DeleteKey", audit.Changed, a.replyTo(a.deleteKey)},
		{"PUT /v1/policy", "admin:PutPolicy", audit.Changed, a.replyTo(a.putPolicy)},
		{"DELETE /v1/policy", "admin:DeletePolicy", audit.Changed, a.replyTo(a.deletePolicy)},
		// A role lets someone act as a user, as a key does. So a policy that denies keys denies roles too.
		{"PUT /v1/provider", "admin:CreateKey", audit.Changed, a.replyTo(a.putProvider)},
		{"DELETE /v1/provider", "admin:DeleteKey", audit.Changed, a.replyTo(a.deleteProvider)},
		{"PUT /v1/role", "admin:CreateKey", audit.Changed, a.replyTo(a.putRole)},
		{"DELETE /v1/role", "admin:DeleteKey", audit.Changed, a.replyTo(a.deleteRole)},

		{"GET /v1/kms", "admin:GetInfo", unlogged, reserving(pageBytes, a.replyFrom(Deps.KMSStatus))},
		{"POST /v1/kms/key", "admin:CreateMasterKeys", audit.Changed, a.replyTo(a.addMasterKey)},
		{"DELETE /v1/kms/key", "admin:DeleteMasterKeys", audit.Changed, a.replyTo(a.removeMasterKey)},
		{"POST /v1/kms/rotate", "admin:UpdateMasterKeys", audit.Changed, reserving(pageBytes, a.replyTo(a.rotateMasterKeys))},
		{"POST /v1/kms/abandon", "admin:DeleteMasterKeys", audit.Changed, a.replyTo(a.abandonBucketKey)},

		{"GET /v1/buckets", "admin:ListBuckets", unlogged, a.replyTo(a.buckets)},
		{"GET /v1/bucket", "admin:GetBucket", unlogged, reserving(pageBytes, a.replyTo(a.bucket))},
		{"GET /v1/bucket/usage", ActionUsage, unlogged, reserving(pageBytes, a.replyTo(a.bucketUsage))},
		{"POST /v1/bucket", "admin:SetBucketQuota", audit.Changed, a.replyTo(a.createBucket)},
		{"PUT /v1/bucket/quota", "admin:SetBucketQuota", audit.Changed, a.replyTo(a.setQuota)},

		{"GET /v1/backlogs", "admin:ListBacklogs", unlogged, reserving(pageBytes, a.replyTo(a.listBacklogs))},
		{"GET /v1/replication/failures", "admin:ListBacklogs", unlogged, reserving(pageBytes, a.replyForBucket("after", Deps.ReplicationFailures))},
		{"GET /v1/replication/progress", "admin:ListBacklogs", unlogged, a.replyForBucket("mark", Deps.ReplicationProgress)},
		{"POST /v1/replication", "admin:UpdateBacklog", audit.Changed, a.replyForBucket("op", Deps.ChangeReplication)},
		{"POST /v1/notification/acknowledge", "admin:UpdateBacklog", audit.Changed, reserving(pageBytes, a.replyForBucket("target", Deps.AcknowledgeMissed))},

		{"GET /v1/targets", "admin:ListTargets", unlogged, reserving(pageBytes, a.replyFrom(Deps.Targets))},
		{"POST /v1/target", "admin:CreateTarget", audit.Changed, a.replyTo(a.addTarget)},
		{"PATCH /v1/target", "admin:UpdateTarget", audit.Changed, a.replyTo(a.updateTarget)},
		{"POST /v1/target/check", "admin:CheckTarget", audit.Allowed, a.replyTo(a.checkTarget)},
		{"DELETE /v1/target", "admin:DeleteTarget", audit.Changed, a.replyTo(a.removeTarget)},
	}
}

// profileRoutes are the rows that Config.Pprof adds to the route table.
func profileRoutes() []route {
	return []route{
		{"GET /debug/pprof/", "admin:Profile", audit.Allowed, profile(pprof.Index)},
		{"GET /debug/pprof/cmdline", "admin:Profile", audit.Allowed, profile(pprof.Cmdline)},
		{"GET /debug/pprof/profile", "admin:Profile", audit.Allowed, exclusive(profile(pprof.Profile))},
		{"GET /debug/pprof/symbol", "admin:Profile", audit.Allowed, profile(pprof.Symbol)},
		{"GET /debug/pprof/trace", "admin:Profile", audit.Allowed, exclusive(profile(pprof.Trace))},
	}
}

// register puts each route behind authorization. It refuses a route without a known action.
func (a *api) register(mux *http.ServeMux, routes []route) error {
	actions := policy.AdminActions()
	for _, r := range routes {
		if !slices.Contains(actions, r.action) && r.action != ActionUsage {
			return fmt.Errorf("admin: route %s has the unknown action %q", r.pattern, r.action)
		}
		mux.Handle(r.pattern, a.guard(r))
	}
	return nil
}
