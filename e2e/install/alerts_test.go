package install

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
)

// alertCase is one fault. Its series keep their values from the start, or rise each minute if a
// value has the form "0+N". Exactly its alerts must fire.
type alertCase struct {
	alerts  string // separated by spaces
	series  history
	minutes int // 0 is 20
}

func warning(kind admin.FindingKind) history {
	return history{fmt.Sprintf("objstore_cluster_warnings{kind=%q}", kind): "1"}
}

func pfcResult(check, verdict string) history {
	return history{fmt.Sprintf("objstore_pfc_check_result{check=%q,verdict=%q}", check, verdict): "1"}
}

const (
	longAgo     = "-100000000" // promtool's clock starts at 0
	startTime   = "objstore_node_start_time_seconds{}"
	clockOffset = "objstore_clock_offset_seconds{}"
)

var alertCases = []alertCase{
	{"ObjstoreNodeNotScraped", history{"up{}": "0"}, 0},
	{"ObjstoreNodeRestarting", history{startTime: "0+60"}, 0},
	{"ObjstoreNodesDown", history{"objstore_cluster_nodes{}": "4", "objstore_cluster_nodes_alive{}": "3"}, 0},
	{"ObjstoreHealthNotReported", history{"objstore_cluster_formed{}": "1"}, 0},
	{"ObjstoreCritical", history{`objstore_cluster_health{status="critical"}`: "1"}, 0},
	{"ObjstoreNotHealthy", history{`objstore_cluster_health{status="healthy"}`: "0"}, 40},
	{"ObjstoreDataDegraded", history{"objstore_cluster_pgs_degraded{}": "1"}, 0},
	{"ObjstoreDataUnreadable", history{"objstore_cluster_pgs_unreadable{}": "1"}, 0},
	{"ObjstoreDataUnderprotected", history{"objstore_cluster_underprotected_bytes{}": "1"}, 80},
	{"ObjstoreRebuildHeld", history{`objstore_cluster_rebuild_held{reason="space"}`: "1"}, 0},
	{"ObjstoreMaintenanceHoldsRebuild", history{`objstore_cluster_rebuild_held{reason="maintenance"}`: "1"}, 14 * 60},
	{"ObjstoreDrivesOut", history{"objstore_cluster_drives_out{}": "1"}, 0},
	{"ObjstoreMovesStalled", history{"objstore_cluster_moves_paused{}": "0", "objstore_cluster_moves_unfinished{}": "5"}, 30 * 60},
	{"ObjstoreDriveFenced", history{"objstore_drive_fenced{}": "1"}, 0},
	{"ObjstoreDriveStuck", history{"objstore_drive_stuck_operations{}": "1"}, 0},
	{"ObjstoreDriveNearlyFull", history{"objstore_drive_free_bytes{}": "14", "objstore_drive_capacity_bytes{}": "100"}, 0},
	{"ObjstoreShardsLost", history{"objstore_repair_lost{}": "1"}, 0},
	{"ObjstoreRepairDoesNotEnd", history{"objstore_repair_pending{}": "1"}, 7 * 60},
	{"ObjstoreGroupWithoutLeader", history{`objstore_meta_has_leader{group="1"}`: "0"}, 0},
	{"ObjstoreReplicaStopped", history{"objstore_meta_stopped{}": "1"}, 0},
	{"ObjstoreHashChecksStopped", history{`objstore_meta_hash_checks_missed{group="1"}`: "3"}, 0},
	{"ObjstoreS3RDMASelfTestFailed", history{"objstore_s3_rdma_self_test_failed{}": "1"}, 0},
	{"ObjstoreS3RDMAPortSilent", history{"objstore_s3_rdma_port_silent{}": "1"}, 0},
	{"ObjstoreS3RDMAClientPathBroken", history{"objstore_s3_rdma_port_broken_paths{}": "1"}, 0},
	{"ObjstoreClockOff", history{clockEvents: "0+1"}, 0},
	{"ObjstoreClockOff", history{clockOffset: "6"}, 0},
	{"ObjstoreClockOff", history{clockOffset: "-6"}, 0},
	{"ObjstoreCertificateExpiring", warning(admin.KindCertificate), 0},
	{"ObjstoreStartWouldFail", warning(admin.KindStartFile), 0},
	{"ObjstoreBackupOverdue", warning(admin.KindBackup), 3 * 60},
	{"ObjstoreBackupFailed", warning(admin.KindBackupFailed), 0},
	{"ObjstoreBackupLacksRoom", warning(admin.KindBackupRoom), 3 * 60},
	{"ObjstoreSettingsDiffer", warning(admin.KindSettingsDiffer), 3 * 60},
	{"ObjstoreNodeKeysDiffer", warning(admin.KindNodeKeysDiffer), 40},
	{"ObjstoreMasterKeyUnusable", history{"objstore_kms_key_unusable{}": "1"}, 0},
	{"ObjstoreBucketNearQuota",
		history{"objstore_bucket_bytes{}": "80", "objstore_bucket_upload_bytes{}": "11", "objstore_bucket_quota_bytes{}": "100"}, 0},
	{"ObjstoreLifecycleRulesUnreadable", history{"objstore_lifecycle_unreadable_buckets{}": "1"}, 0},
	{"ObjstoreLifecycleBehind", history{"objstore_lifecycle_pass_age_seconds{}": "172801"}, 0},
	{"ObjstoreDeliveryFailing", history{"objstore_backlog_failing{}": "1"}, 0},
	{"ObjstoreBacklogOld", history{"objstore_backlog_age_seconds{}": "901"}, 0},
	{"ObjstoreChangeLogOverflowed", history{"objstore_backlog_missed_changes{}": "1"}, 0},
	{"ObjstoreReplicationIncomplete", history{"objstore_backlog_failed_keys{}": "1"}, 0},
	{"ObjstoreReplicationPaused", history{"objstore_backlog_paused{}": "1"}, 80},
	{"ObjstoreBacklogsUnknown", history{"objstore_backlog_unknown_groups{}": "1"}, 0},

	{"RDMAPacketsLost", pfcResult("watch.loss", "FAIL"), 0},
	{"RDMALosslessPriorityDiscards", pfcResult("watch.discards", "FAIL"), 0},
	{"RDMAPauseStorm", pfcResult("watch.storm", "FAIL"), 0},
	{"RDMAPaused", pfcResult("watch.paused", "WARN"), 0},
	{"RDMAHostPausesSwitch", pfcResult("watch.pausing", "WARN"), 0},
	{"RDMALinkTrouble", pfcResult("watch.link", "FAIL"), 0},
	{"RDMAConfigurationDrift", pfcResult("watch.drift", "WARN"), 0},
	{"RDMACheckFailed", history{"objstore_pfc_check_status{}": "2"}, 0},
	{"RDMACheckOld", history{"objstore_pfc_check_taken_seconds{}": longAgo}, 0},

	{"ObjstoreRDMAPacketsLost", history{`objstore_pfc_loss_total{counter="packet_seq_err"}`: "0+1"}, 0},
	{"ObjstoreRDMALosslessPriorityDiscards", history{`objstore_pfc_discards_total{priority="3"}`: "0+1"}, 0},
	{"ObjstoreRDMAPossibleLoss", history{`objstore_pfc_loss_total{counter="duplicate_request"}`: "0+1"}, 0},
	{"ObjstoreRDMATimeouts", history{`objstore_pfc_loss_total{counter="local_ack_timeout_err"}`: "0+1"}, 0},
	{"ObjstoreRDMAPauseStorm", history{"objstore_pfc_storms_total{}": "0+1"}, 0},
	{"ObjstoreRDMAPaused", history{"objstore_pfc_paused_seconds_total{}": "0+1"}, 0},
	{"ObjstoreRDMAPaused ObjstoreRDMAPausedMuch", history{"objstore_pfc_paused_seconds_total{}": "0+6"}, 0},
	{"ObjstoreRDMAPausedUntimed", history{"objstore_pfc_pauses_received_total{}": "0+1"}, 0},
	{"ObjstoreRDMAHostPausesSwitch", history{"objstore_pfc_pauses_sent_total{}": "0+1"}, 0},
	{"ObjstoreRDMALinkTrouble", history{"objstore_pfc_link_faults_total{}": "0+1"}, 0},
	{"ObjstoreRDMAFabricDrift", history{"objstore_pfc_kept_drift{}": "1"}, 0},
	{"ObjstoreRDMAFabricNotProved", history{"objstore_pfc_kept_status{}": "2"}, 0},
	{"ObjstoreRDMAFabricCheckOld", history{"objstore_pfc_kept_taken_seconds{}": longAgo}, 0},
	{"ObjstoreRDMACountersStale", history{"objstore_pfc_sampled_seconds{}": longAgo}, 0},
}

func TestEveryAlertHasACase(t *testing.T) {
	rules := mustShell(t, repository, "cat deploy/prometheus/*")
	for _, rule := range regexp.MustCompile(`\balert: *(\S+)`).FindAllStringSubmatch(rules, -1) {
		if !slices.ContainsFunc(alertCases, func(c alertCase) bool { return slices.Contains(strings.Fields(c.alerts), rule[1]) }) {
			t.Errorf("add a fault that raises %s to alertCases", rule[1])
		}
	}
}

func TestEachFaultRaisesItsAlert(t *testing.T) {
	const evaluations = 20 // of each case; each one runs every rule
	for _, c := range alertCases {
		t.Run(c.alerts, func(t *testing.T) {
			minutes := cmp.Or(c.minutes, 20)
			h := history{}
			for series, value := range c.series {
				if !strings.Contains(value, "+") {
					value += "+0"
				}
				h[series] = fmt.Sprint(value, "x", minutes)
			}
			expectAlerts(t, h, fmt.Sprint(minutes/evaluations, "m"), fmt.Sprint(minutes, "m"), strings.Fields(c.alerts)...)
		})
	}
}

func TestRepeatedRestartsRaiseAnAlertButPlannedOnesDoNot(t *testing.T) {
	// Most scrapes fail while a node crashes, but never for two minutes.
	crashing := history{"up{}": strings.Repeat("1 0 ", 6), startTime: "0 stale 120 stale 240 stale 360 stale 480 stale 600 stale"}
	expectAlerts(t, crashing, "1m", "10m", "ObjstoreNodeRestarting")
	expectAlerts(t, history{startTime: "1x11 2x11 3x11 4x11 5x11"}, "1m", "55m", "ObjstoreNodeRestarting")

	// Each of 24 nodes is upgraded, rolled back and given a new setting, all within an hour.
	planned := history{}
	for node := range 24 {
		planned[fmt.Sprintf(`objstore_node_start_time_seconds{node="%d"}`, node)] = fmt.Sprintf("1x%d stale 2x9 stale 3x9 stale 4x60", node)
	}
	expectAlerts(t, planned, "1m", "80m")

	// The restarts are within the last hour when the rules are next evaluated, but have ended.
	expectAlerts(t, history{startTime: "1+1x9 10x40"}, "35m", "40m")
}

// The series move with the leader of group 0, and a planned change takes some time to reach all nodes.
func TestWarningsOutlastElectionsButIgnorePlannedChanges(t *testing.T) {
	warnings := func(shape string, kinds ...admin.FindingKind) history {
		h := history{}
		for _, kind := range kinds {
			for series := range warning(kind) {
				h[series] = shape
			}
		}
		return h
	}
	slow := []admin.FindingKind{admin.KindBackup, admin.KindSettingsDiffer}
	expectAlerts(t, warnings(strings.Repeat("1 1 1 stale ", 33)+"1", slow...), "1m", "130m", "ObjstoreBackupOverdue", "ObjstoreSettingsDiffer")
	expectAlerts(t, warnings("1+0x70 0+0x80", slow...), "5m", "150m")
	expectAlerts(t, warnings("1+0x5 0+0x40", admin.KindNodeKeysDiffer), "1m", "40m")
}

// Group 2 is always healthy. Group 1 has the given history for 80 minutes.
func TestOnlyHashChecksThatAreDueAndHaveStoppedRaiseAnAlert(t *testing.T) {
	expect := func(checks, missed string, alerts ...string) {
		t.Helper()
		expectAlerts(t, history{
			`objstore_meta_hash_checks_total{group="1"}`: checks, `objstore_meta_hash_checks_missed{group="1"}`: missed,
			`objstore_meta_hash_checks_total{group="2"}`: "0+1x80", `objstore_meta_hash_checks_missed{group="2"}`: "0x80",
		}, "4m", "80m", alerts...)
	}
	expect("0+1x20 20x60", "0x20 0+0.1x60", "ObjstoreHashChecksStopped")
	expect("7x80", "0x80")               // It is idle, or the checks are turned off.
	expect("_x60 0x10 1x9", "_x60 0x20") // The node has just started.
	expect("0+1x80", "30x80")            // Each check takes many short intervals.
}
