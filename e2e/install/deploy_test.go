package install

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testenv"
)

func TestTheUnitStartsAfterRDMAHardwareWithoutNeedingIt(t *testing.T) {
	lines := mustShell(t, repository, `grep '^[A-Z].*rdma-hw\.target' deploy/systemd/objstore.service`)
	if !strings.HasPrefix(lines, "After=") || strings.Contains(lines, "\n") {
		t.Errorf("the unit has %q", lines)
	}
}

// history is what Prometheus has stored of one node, a sample per minute in promtool's notation.
type history map[string]string

// expectAlerts evaluates all rules with promtool, and requires exactly these to fire at some time.
func expectAlerts(t *testing.T, h history, step, end string, alerts ...string) {
	t.Helper()
	testenv.RequireE2E(t)
	promtool := testenv.AppTool(t, "promtool/bin/promtool")
	var input, fired []object
	for series, values := range h {
		series = strings.Replace(series, "{", `{job="objstore",instance="n1",`, 1)
		input = append(input, object{"series": series, "values": values})
	}
	for _, alert := range alerts {
		fired = append(fired, object{"labels": fmt.Sprintf("{alertname=%q}", alert), "value": 1})
	}
	query := object{"eval_time": end, "exp_samples": fired,
		"expr": `max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[` + end + `]))`}
	test, err := json.Marshal(object{"rule_files": []string{"*.rules.yml"}, "evaluation_interval": step,
		"tests": []object{{"interval": "1m", "input_series": input, "promql_expr_test": []object{query}}}})
	must.Succeed(t, err)
	if out, err := shell(t.Context(), repository,
		`cp deploy/prometheus/* "$1"; printf %s "$2" >"$1/test.yml"; "$3" test rules "$1/test.yml"`,
		t.TempDir(), string(test), promtool); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

const clockEvents = `objstore_cluster_events_total{event="raft_clock"}`

// The node is healthy, and each of its counters has counted something long ago.
func TestNoAlertTakesMissingHistoryForAnEvent(t *testing.T) {
	values := map[string]int{clockEvents: 1, "process_start_time_seconds{}": -1e6,
		"objstore_cluster_formed{}": 1, "objstore_cluster_moves_unfinished{}": 5, "objstore_meta_has_leader{}": 1}
	rules := mustShell(t, repository, "cat deploy/prometheus/*")
	for _, name := range regexp.MustCompile(`objstore_\w+`).FindAllString(rules, -1) {
		value := values[name+"{}"]
		if strings.HasSuffix(name, "_total") || (strings.HasSuffix(name, "_seconds") && !strings.Contains(name, "_age_")) {
			value = 1e9
		}
		values[name+"{}"] = value
	}
	values[clockOffset] = -4
	for shape, up := range map[string]string{
		"V+0x119 stale V+0x60": "1+0x119 0 1+0x60",   // a failed scrape
		"V+0x60 _x40 V+0x80":   "1+0x60 _x40 1+0x80", // Prometheus was down
		"_x30 V+0x150":         "_x30 1+0x150",       // Prometheus is new
	} {
		h := history{"up{}": up}
		for series, value := range values {
			h[series] = strings.ReplaceAll(shape, "V", fmt.Sprint(value))
		}
		expectAlerts(t, h, "2m", "3h")
	}
}

func TestAlertsThatNeedHistoryFireOnRealEvents(t *testing.T) {
	for _, h := range []history{
		{"up{}": "1+0x40", clockEvents: "_x20 1+0x20"},
		{"up{}": "1+0x40", clockEvents: "1+0x20 2+0x20"},
		{"up{}": "_x20 1+0x20", clockEvents: "_x20 1+0x20", "process_start_time_seconds{}": "_x20 1190+0x20"},
	} {
		expectAlerts(t, h, "1m", "40m", "ObjstoreClockOff")
	}
	expectAlerts(t, history{"objstore_cluster_moves_paused{}": "0+0x1560",
		"objstore_cluster_moves_unfinished{}": "5+0x599 stale 5+0x960"}, "30m", "26h", "ObjstoreMovesStalled")
}

func TestAnUnusableMasterKeyRaisesAnAlert(t *testing.T) {
	expectAlerts(t, history{"objstore_kms_key_unusable{}": "0 1 1 1"}, "1m", "3m", "ObjstoreMasterKeyUnusable")
}

func TestBacklogAlertsOutlastElectionsButIgnoreShortFaults(t *testing.T) {
	backlog := func(shape string) history {
		h := history{}
		for name, value := range map[string]string{"failing": "1", "age_seconds": "901", "failed_keys": "3", "paused": "1"} {
			h["objstore_backlog_"+name+`{kind="replication",bucket="b",target="dr"}`] = strings.ReplaceAll(shape, "V", value)
		}
		return h
	}
	expectAlerts(t, backlog(strings.Repeat("V V V stale ", 17)+"V"), "1m", "65m",
		"ObjstoreDeliveryFailing", "ObjstoreBacklogOld", "ObjstoreReplicationIncomplete", "ObjstoreReplicationPaused")
	expectAlerts(t, backlog("V V V 0+0x5 V V stale"), "1m", "80m")
	expectAlerts(t, history{"objstore_backlog_missed_changes{}": "0 7 0", "objstore_backlog_unknown_groups{}": "1+0x10"}, "1m", "10m",
		"ObjstoreChangeLogOverflowed", "ObjstoreBacklogsUnknown")
}

func TestFaultsOfRDMAClientsRaiseNoAlertAboutANode(t *testing.T) {
	const (
		timeouts = `objstore_pfc_loss_total{counter="local_ack_timeout_err"}`
		retries  = `objstore_pfc_loss_total{counter="roce_adp_retrans"}`
		sequence = `objstore_pfc_loss_total{counter="packet_seq_err"}`
		broken   = "objstore_s3_rdma_port_broken_paths{}"
		silent   = "objstore_s3_rdma_port_silent{}"
		burst    = "0 0 90+0x30"
	)
	expectAlerts(t, history{timeouts: burst, retries: burst}, "1m", "30m")
	expectAlerts(t, history{timeouts: "0+6x30", broken: "1+0x30", silent: "0+0x30"}, "1m", "30m",
		"ObjstoreRDMATimeouts", "ObjstoreS3RDMAClientPathBroken")
	expectAlerts(t, history{timeouts: burst, sequence: burst, broken: "1+0x30", silent: "1+0x30"}, "1m", "30m",
		"ObjstoreRDMAPacketsLost", "ObjstoreS3RDMAPortSilent")
}
