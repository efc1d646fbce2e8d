package s3rdma

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/top"
	"objstore/internal/test/must"
	"objstore/internal/test/testenv"
)

// history maps series to their samples, one a minute, in promtool's notation.
type history map[string]string

// expectPanels has promtool evaluate panels at a minute. want maps their titles to rounded values, by labels.
func expectPanels(t *testing.T, h history, minute int, want map[string]map[string]float64) {
	t.Helper()
	testenv.RequireE2E(t)
	type object = map[string]any
	var input, queries []object
	for series, values := range h {
		input = append(input, object{"series": series, "values": values})
	}
	panels := readDashboard(t)
	for title, values := range want {
		var samples []object
		for labels, value := range values {
			samples = append(samples, object{"labels": labels, "value": value})
		}
		query := panels[slices.IndexFunc(panels, func(p panel) bool { return p.Title == title })].Targets[0].Expr
		queries = append(queries, object{"expr": "round(" + query + ")", "eval_time": fmt.Sprint(minute, "m"), "exp_samples": samples})
	}
	text, err := json.Marshal(object{"tests": []object{{"interval": "1m", "input_series": input, "promql_expr_test": queries}}})
	must.Succeed(t, err)
	file := filepath.Join(t.TempDir(), "test.yml")
	must.WriteFile(t, file, string(text))
	if out, err := exec.CommandContext(t.Context(), testenv.AppTool(t, "promtool/bin/promtool"), "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// record adds a node's bucket totals to the history, for the minutes 0 to 70. load charges the requests before a scrape.
func (h history) record(t *testing.T, node string, load func(minute int, charge func(bucket string, u top.Usage))) {
	synctest.Test(t, func(*testing.T) {
		recorder := top.NewRecorder(strings.Clone)
		for minute := range 71 {
			load(minute, func(bucket string, u top.Usage) { recorder.Charge(&top.Names{top.Buckets: bucket}, u) })
			for bucket, u := range recorder.BucketTotals() {
				for name, value := range map[string]uint64{"requests": u.Requests, "received_bytes": u.Received, "sent_bytes": u.Sent, "copied_bytes": u.Copied} {
					series := fmt.Sprintf(`objstore_bucket_%s_total{job="objstore",instance=%q,bucket=%q}`, name, node, bucket)
					h[series] += strings.Repeat("_ ", minute-strings.Count(h[series], " ")) + fmt.Sprint(value, " ")
				}
			}
			<-time.After(time.Minute)
		}
	})
}

func TestDashboardAndTotalsShowWhoLoadedTheCluster(t *testing.T) {
	const gib = 1 << 30
	h := history{}
	for node, quiet := range map[string]int{"n1": 10 * top.MaxLabels, "n2": 0} {
		h.record(t, node, func(minute int, charge func(string, top.Usage)) {
			charge("steady", top.Usage{Requests: 600, Sent: 60 << 20})
			switch minute {
			case 1: // before the hour that the dashboard shows
				for i := range quiet {
					charge(fmt.Sprint("quiet", i), top.Usage{Requests: 1})
				}
			case 20, 40:
				charge("checkpoints", top.Usage{Requests: 100, Received: 50 * gib, Copied: gib})
			}
		})
	}
	// On a third node, the bucket leaves the exported set and returns.
	for name, values := range map[string]string{"requests": "5", "received_bytes": "5", "sent_bytes": "0", "copied_bytes": "0"} {
		series := `objstore_bucket_` + name + `_total{job="objstore",instance="n3",bucket="checkpoints"}`
		h[series] = strings.ReplaceAll("0x19 Vx9 stale _x10 0 0 Vx30", "V", values)
	}
	const steady, checkpoints = `{bucket="steady"}`, `{bucket="checkpoints"}`
	expectPanels(t, h, 70, map[string]map[string]float64{
		"Busiest buckets by bytes":    {steady: 2 * 60 * 60 << 20, checkpoints: 4*51*gib + 10},
		"Busiest buckets by requests": {steady: 2 * 60 * 600, checkpoints: 410},
		"Throughput by bucket":        {steady: 2 << 20},
		"Requests by bucket":          {steady: 20},
	})
}

func TestDashboardAndUsableSpaceShowTheTimeUntilFull(t *testing.T) {
	const first, second = `objstore_cluster_usable_bytes{job="objstore",instance="n1"}`, `objstore_cluster_usable_bytes{job="objstore",instance="n2"}`
	const tenYears = 315360000
	for name, c := range map[string]struct {
		history history
		want    map[string]float64
	}{
		"filling under two leaders": {history{first: "60000-60x29 stale", second: "_x30 58200-60x30"}, map[string]float64{"{}": 56400}},
		"steady":                    {history{first: "60000x60"}, map[string]float64{"{}": tenYears}},
		"emptying":                  {history{first: "60000+60x60"}, map[string]float64{"{}": tenYears}},
		"full":                      {history{first: "0x60"}, map[string]float64{"{}": 0}},
		"unknown":                   {history{first: "60000-60x29 stale"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			expectPanels(t, c.history, 60, map[string]map[string]float64{"Time until full": c.want})
		})
	}
}
