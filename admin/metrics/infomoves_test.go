package metrics

import (
	"os"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
)

func TestTheAlertsOnMovesUseExportedGauges(t *testing.T) {
	stats := &HealthStats{OutDrives: 2, Moves: admin.UnfinishedMoves{ByReason: map[string]int{"drain": 7}, Paused: true},
		Holds: []admin.MoveHold{{Kind: "space", Rebuild: true}, {Kind: "failure_domains"}}}
	reg := prometheus.NewRegistry()
	if err := complete(Sources{Health: func() *HealthStats { return stats }}).Register(reg); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	sums := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			sums[f.GetName()] += m.GetGauge().GetValue()
		}
	}
	rules, err := os.ReadFile("../../deploy/prometheus/objstore.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{"drives_out": 2, "moves_unfinished": 7, "moves_paused": 1, "rebuild_held": 1} {
		name = "objstore_cluster_" + name
		if alerted := regexp.MustCompile(`expr: .*\b` + name + `\b`).Match(rules); sums[name] != want || !alerted {
			t.Errorf("%s is %g, want %g; it has an alert: %t", name, sums[name], want, alerted)
		}
	}
}
