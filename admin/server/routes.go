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

// Routes returns every route except the anonymous ones, /metrics and /-/live. A node may serve only some of them.
func Routes() []Route {
	var list []Route
	for _, r := range new(api).routes() {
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
	served          bool          // the node has what the handler needs
	handler         handler
}

const unlogged audit.Outcome = ""

// routes is the route table.
func (a *api) routes() []route {
	const lines = "application/x-ndjson"
	upgrades := a.cfg.Upgrader != nil
	scales := a.scaler != nil
	recovers := a.recoverer != nil
	identities := a.cfg.Authority != nil
	buckets := a.cfg.Buckets != nil
	backlogs := a.backlogs != nil
	return slices.Concat([]route{
		{"GET /v1/info", "admin:GetInfo", unlogged, true, a.reply(a.info)},
		{"GET /v1/config", "admin:GetConfig", unlogged, true, a.reply(a.config)},
		a.nodeReportRoute(),
		{"GET /v1/traffic", "admin:GetTraffic", unlogged, a.reporter != nil, a.reply(a.traffic)},
		{"GET /v1/traffic/top", "admin:GetTraffic", unlogged, a.top != nil, a.replyTo(a.topRequests)},
		{"GET /v1/object", "admin:CheckObject", unlogged, true, a.reply(a.object)},
		{"GET /v1/lost", "admin:ListLostObjects", unlogged, a.lister != nil, reserving(pageBytes, a.reply(a.lost))},
		{"POST /v1/speedtest/net", "admin:RunSpeedtest", unlogged, true, a.reply(a.speed)},
		{"POST /v1/pfc-check", "admin:RunPFCCheck", unlogged, true, a.reply(a.pfcCheck)},

		{"POST /v1/token", "admin:CreateJoinToken", audit.Changed, true, a.reply(a.token)},
		{"GET /v1/drive", "admin:GetDrive", unlogged, true, a.reply(a.drive)},
		{"POST /v1/drive", "admin:ChangeDrive", audit.Changed, true, a.reply(a.drive)},
		{"POST /v1/drive/add", "admin:AddDrive", audit.Changed, a.adder != nil, a.reply(a.addDrive)},
		{"GET /v1/upgrade", "admin:GetUpgrade", unlogged, upgrades, a.reply(a.upgradeStatus)},
		{"POST /v1/upgrade/finalize", "admin:FinalizeUpgrade", audit.Changed, upgrades, a.reply(a.finalizeUpgrade)},
		{"GET /v1/cluster-keys", "admin:GetInfo", unlogged, a.rotator != nil, a.replyTo(a.clusterKeys)},
		{"POST /v1/cluster-keys/rotate", "admin:UpdateClusterKeys", audit.Changed, a.rotator != nil, reserving(pageBytes, a.replyTo(a.rotateClusterKeys))},
		{"GET /v1/rebalance", "admin:GetRebalance", unlogged, scales, a.reply(a.rebalance)},
		{"GET /v1/rebalance/plan", "admin:GetRebalance", unlogged, scales, reserving(pageBytes, a.reply(a.rebalancePlan))},
		{"GET /v1/profiles", "admin:GetRebalance", unlogged, scales, a.reply(a.erasureProfiles)},
		a.retirementPlanRoute(),
		{"POST /v1/layout", "admin:ChangeLayout", audit.Changed, scales, a.reply(a.changeLayout)},

		{"GET /v1/backup", "admin:CreateBackup", audit.Allowed, a.backups != nil, stream("application/octet-stream", a.backup)},
		a.backupSavedRoute(),
		a.backupReportRoute(),
		{"GET /v1/recovery", "admin:GetRecovery", unlogged, recovers, a.reply(a.recoveryStatus)},
		{"POST /v1/recovery/report", "admin:ReportRecovery", unlogged, recovers, stream(lines, a.recoveryReport)},
		{"POST /v1/recovery/finish", "admin:FinishRecovery", audit.Changed, recovers, stream(lines, a.finishRecovery)},

		{"GET /v1/identities", "admin:ListIdentities", unlogged, identities, a.replyTo(a.identities)},
		{"POST /v1/user", "admin:CreateUser", audit.Changed, identities, a.replyTo(a.createUser)},
		{"PATCH /v1/user", "admin:UpdateUser", audit.Changed, identities, a.replyTo(a.updateUser)},
		{"DELETE /v1/user", "admin:DeleteUser", audit.Changed, identities, a.replyTo(a.deleteUser)},
		{"GET /v1/user/rules", "admin:ListIdentities", unlogged, identities && a.rules != nil, a.replyTo(a.userRules)},
		{"POST /v1/group", "admin:CreateGroup", audit.Changed, identities, a.replyTo(a.createGroup)},
		{"PATCH /v1/group", "admin:UpdateGroup", audit.Changed, identities, a.replyTo(a.updateGroup)},
		{"DELETE /v1/group", "admin:DeleteGroup", audit.Changed, identities, a.replyTo(a.deleteGroup)},
		{"POST /v1/key", "admin:CreateKey", audit.Changed, identities, a.replyTo(a.createKey)},
		{"PATCH /v1/key", "admin:UpdateKey", audit.Changed, identities, a.replyTo(a.updateKey)},
		{"DELETE /v1/key", "admin:DeleteKey", audit.Changed, identities, a.replyTo(a.deleteKey)},
		{"PUT /v1/policy", "admin:PutPolicy", audit.Changed, identities, a.replyTo(a.putPolicy)},
		{"DELETE /v1/policy", "admin:DeletePolicy", audit.Changed, identities, a.replyTo(a.deletePolicy)},
		// A role lets someone act as a user, as a key does. So a policy that denies keys denies roles too.
		{"PUT /v1/provider", "admin:CreateKey", audit.Changed, a.roles() != nil, a.replyTo(a.putProvider)},
		{"DELETE /v1/provider", "admin:DeleteKey", audit.Changed, a.roles() != nil, a.replyTo(a.deleteProvider)},
		{"PUT /v1/role", "admin:CreateKey", audit.Changed, a.roles() != nil, a.replyTo(a.putRole)},
		{"DELETE /v1/role", "admin:DeleteKey", audit.Changed, a.roles() != nil, a.replyTo(a.deleteRole)},

		{"GET /v1/kms", "admin:GetInfo", unlogged, a.keys != nil, reserving(pageBytes, a.replyTo(a.kmsStatus))},
		{"POST /v1/kms/key", "admin:CreateMasterKeys", audit.Changed, a.keys != nil, a.replyTo(a.addMasterKey)},
		{"DELETE /v1/kms/key", "admin:DeleteMasterKeys", audit.Changed, a.keys != nil, a.replyTo(a.removeMasterKey)},
		{"POST /v1/kms/rotate", "admin:UpdateMasterKeys", audit.Changed, a.keys != nil, reserving(pageBytes, a.replyTo(a.rotateMasterKeys))},
		a.abandonRoute(),

		{"GET /v1/buckets", "admin:ListBuckets", unlogged, buckets, a.replyTo(a.buckets)},
		{"GET /v1/bucket", "admin:GetBucket", unlogged, buckets, a.replyTo(a.bucket)},
		a.createBucketRoute(),
		{"PUT /v1/bucket/quota", "admin:SetBucketQuota", audit.Changed, buckets, a.replyTo(a.setQuota)},

		{"GET /v1/backlogs", "admin:ListBacklogs", unlogged, backlogs, reserving(pageBytes, a.replyTo(a.listBacklogs))},
		{"GET /v1/replication/failures", "admin:ListBacklogs", unlogged, backlogs, reserving(pageBytes, a.replyForBucket("after", a.replicationFailures))},
		{"GET /v1/replication/progress", "admin:ListBacklogs", unlogged, backlogs, a.replyForBucket("mark", a.replicationProgress)},
		{"POST /v1/replication", "admin:UpdateBacklog", audit.Changed, backlogs, a.replyForBucket("op", a.changeReplication)},
		{"POST /v1/notification/acknowledge", "admin:UpdateBacklog", audit.Changed, backlogs, reserving(pageBytes, a.replyForBucket("target", a.acknowledgeMissed))},

		{"GET /debug/pprof/", "admin:Profile", audit.Allowed, a.cfg.Pprof, profile(pprof.Index)},
		{"GET /debug/pprof/cmdline", "admin:Profile", audit.Allowed, a.cfg.Pprof, profile(pprof.Cmdline)},
		{"GET /debug/pprof/profile", "admin:Profile", audit.Allowed, a.cfg.Pprof, exclusive(profile(pprof.Profile))},
		{"GET /debug/pprof/symbol", "admin:Profile", audit.Allowed, a.cfg.Pprof, profile(pprof.Symbol)},
		{"GET /debug/pprof/trace", "admin:Profile", audit.Allowed, a.cfg.Pprof, exclusive(profile(pprof.Trace))},
	}, a.targetRoutes())
}

// register puts each route behind authorization. It refuses a route without a known action.
func (a *api) register(mux *http.ServeMux, routes []route) error {
	actions := policy.AdminActions()
	for _, r := range routes {
		if !slices.Contains(actions, r.action) {
			return fmt.Errorf("admin: route %s has the unknown action %q", r.pattern, r.action)
		}
		if r.served {
			mux.Handle(r.pattern, a.guard(r))
		}
	}
	return nil
}
