package server

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/oerr"
	"objstore/internal/test/testdoc"
)

var update = flag.Bool("update", false, "rewrite docs/admin-api.md")

// routeSummaries gives each route's purpose, where its action does not, and its parameters.
var routeSummaries = map[string]string{
	"GET /v1/info":                 "Health, nodes, drives and groups",
	"GET /v1/config":               "This node's settings",
	"GET /v1/node":                 "The diagnostic report of `node`",
	"GET /v1/traffic":              "Recent traffic; `peers=false` shortens it",
	"GET /v1/traffic/top":          "The busiest users, buckets and clients, and the slowest requests",
	"GET /v1/object":               "Check the shards of `bucket`, `key` and optionally `version_id`",
	"GET /v1/lost":                 "Objects with lost shards, in pages (`after`)",
	"POST /v1/speedtest/net":       "Measure one link: `from`, `to`, `op`, `size`, `duration`, `transport`",
	"POST /v1/pfc-check":           "Used by `objstore pfc-check` to run the operation `op` on `node`, with `session`, `number` and `body`",
	"POST /v1/token":               "Create a join token: `ttl`, `replaces`, `abandon-shards`",
	"GET /v1/drive":                "The state and last task of `drive`",
	"POST /v1/drive":               "Start `op` (check, fence, lift, replace) on `drive`, with `path` and `abandon-shards`",
	"POST /v1/drive/add":           "Add `path` to `node`",
	"GET /v1/upgrade":              "Versions and format levels",
	"POST /v1/upgrade/finalize":    "Finalize an upgrade",
	"GET /v1/rebalance":            "Progress of moves",
	"GET /v1/rebalance/plan":       "Preview a drain of `nodes` or `drives`",
	"GET /v1/profiles/plan":        "Preview the retirement of the profile `retire`",
	"GET /v1/profiles":             "Erasure profiles",
	"POST /v1/layout":              "Apply `op` (see `LayoutRequest`): `nodes`, `drives`, `all`, `profile`, `abandon-shards`, `allow-unreadable`",
	"GET /v1/backup":               "Stream a backup at `rate` bytes/s, encrypted to `key`, the public key from [`backup keygen`](operations/recovery.md#take-backups)",
	"POST /v1/backup/saved":        "Record that the backup whose header has `time` is on stable storage, for `last_backup` in the status",
	"POST /v1/backup/report":       "Record a failed backup, or how many backups fit, for the warnings in the status; body `BackupReport`",
	"GET /v1/recovery":             "The state of a recovery",
	"POST /v1/recovery/report":     "Stream its report as JSON lines",
	"POST /v1/recovery/finish":     "Finish the recovery if `confirm` equals the field `confirm` of the report's summary. Streams the report again.",
	"GET /v1/identities":           "Users, groups, keys, policies, providers and roles",
	"POST /v1/user":                "`name`, and `accept-bucket` as for `user add`; body `UserRequest`",
	"PATCH /v1/user":               "`name`; body `AccessChange`. Disabling also returns the `rules` that stop.",
	"DELETE /v1/user":              "`name`. Returns the `rules` that stop.",
	"GET /v1/user/rules":           "The [rules](operations/access.md#rules-and-their-authors) whose author is `name`. Unless `complete` is true, there may be more.",
	"POST /v1/group":               "`name`; body `AccessChange`",
	"PATCH /v1/group":              "`name`; body `AccessChange`",
	"DELETE /v1/group":             "`name`",
	"POST /v1/key":                 "The user's `name`; body `KeyRequest`",
	"PATCH /v1/key":                "`name` (the access key ID), `disabled`",
	"DELETE /v1/key":               "`name` (the access key ID)",
	"PUT /v1/policy":               "`name`; the policy as body",
	"DELETE /v1/policy":            "`name`",
	"PUT /v1/provider":             "`name`; body `ProviderRequest`",
	"DELETE /v1/provider":          "`name`, `with_roles`",
	"PUT /v1/role":                 "`name`; body `RoleRequest`",
	"DELETE /v1/role":              "`name`",
	"GET /v1/kms":                  "Master keys",
	"POST /v1/kms/key":             "`name`",
	"DELETE /v1/kms/key":           "`name`, `force`",
	"GET /v1/cluster-keys":         "The generation and CA fingerprint of the cluster's own keys, and the phase of an unfinished rotation.",
	"POST /v1/cluster-keys/rotate": "Take one step of a key rotation. With `from`, the generation in use, begin one if none is in progress. `now` ends older sessions instead of waiting, and `allow_unsealed` permits nodes without a node key. Call again until `phase` is absent.",
	"POST /v1/kms/rotate":          "Wrap the bucket keys with the newest version of their master key. Call again while the response's `more` is true. Only the versions in `retirable` may be deleted.",
	"POST /v1/kms/abandon":         "Give up what `bucket` has encrypted with the master key `name`; `force`",
	"GET /v1/buckets":              "Usage of all buckets. `policy=true` marks those without a policy.",
	"GET /v1/bucket":               "Usage of `name`. `policy=true` adds its policy, if the caller has `s3:GetBucketPolicy`.",
	"GET /v1/bucket/usage":         "Only the usage and quota of `name`, if the caller may list that whole bucket.",
	"POST /v1/bucket":              "Create `name`; body `BucketRequest`. It also needs the S3 actions for that.",
	"PUT /v1/bucket/quota":         "`name`, `bytes`",
	"GET /debug/pprof/":            "Go's profiles, unless `OBJ_ADMIN_RUNTIME=off`",
	"GET /debug/pprof/cmdline":     "The command line",
	"GET /debug/pprof/profile":     "A CPU profile of up to 120 `seconds`",
	"GET /debug/pprof/symbol":      "Symbol lookup",
	"GET /debug/pprof/trace":       "An execution trace",

	"GET /v1/targets":       "[Targets](operations/replication.md#targets), without their secrets",
	"POST /v1/target":       "`name`; body `TargetRequest`. A failed connection check is status 412.",
	"PATCH /v1/target":      "`name`; body `TargetRequest` with the fields to change",
	"POST /v1/target/check": "Connect to the target `name` from this node",
	"DELETE /v1/target":     "`name`, `force`",

	"GET /v1/backlogs":                  "[Backlogs](operations/replication.md#check-the-copy), optionally of one `kind` (replication, notification) or `bucket`, in pages (`after`). Those of the groups in `unanswered` are unknown.",
	"GET /v1/replication/failures":      "What was not copied from `bucket`, in pages (`after`)",
	"GET /v1/replication/progress":      "Whether everything written to `bucket` so far has `arrived`. To wait, call again with the first response's `mark`. A replaced rule gives 409, and a deleted one 404.",
	"POST /v1/replication":              "Apply `op` (pause, resume, resync, sender-wins) to `bucket`",
	"POST /v1/notification/acknowledge": "Reset the count of missed events of `bucket`, optionally for one `target`",
}

func checkAPIPage(t *testing.T, section, text string) {
	t.Helper()
	testdoc.Section{Page: "../../docs/admin-api.md", Name: section, Command: "make generate"}.Check(t, text, *update)
}

//test:generate
func TestTheAPIPageListsEveryRoute(t *testing.T) {
	var table strings.Builder
	table.WriteString("| Route | Action | Purpose and parameters |\n|---|---|---|\n")
	for _, r := range Routes() {
		if routeSummaries[r.Pattern] == "" {
			t.Errorf("%s has no summary", r.Pattern)
		}
		fmt.Fprintf(&table, "| `%s` | `%s` | %s |\n", r.Pattern, r.Action, routeSummaries[r.Pattern])
	}
	if len(routeSummaries) != len(Routes()) {
		t.Errorf("%d summaries for %d routes", len(routeSummaries), len(Routes()))
	}
	checkAPIPage(t, "routes", table.String())
}

//test:generate
func TestTheAPIPageListsEveryErrorStatus(t *testing.T) {
	statusOf := func(k oerr.Kind) int { return admin.HTTPStatus(oerr.Errorf("test", k, "refused")) }
	kinds := map[int][]string{}
	for k := oerr.Internal; k <= oerr.EncryptionChanged; k++ {
		kinds[statusOf(k)] = append(kinds[statusOf(k)], "`"+k.String()+"`")
	}
	kinds[statusOf(oerr.Internal)] = []string{"any other kind"}
	var list strings.Builder
	for _, status := range slices.Sorted(maps.Keys(kinds)) {
		fmt.Fprintf(&list, "- %d: %s\n", status, strings.Join(kinds[status], ", "))
	}
	checkAPIPage(t, "errors", list.String())
}
