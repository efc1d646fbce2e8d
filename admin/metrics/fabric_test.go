package metrics

import (
	"bytes"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/internal/fabric"
)

func counters(values map[string]uint64) fabric.Reading[map[string]uint64] {
	return fabric.Reading[map[string]uint64]{State: fabric.Measured, Value: values}
}

// adapter is a port with every kind of counter, at a time.
func adapter(sequence uint64) []fabric.PortSample {
	return []fabric.PortSample{
		{Port: "mlx5_0/1", Driver: "mlx5_core", Priority: 3, Interfaces: []string{"eth0"}, Sample: fabric.Sample{Active: true,
			HW: counters(map[string]uint64{"out_of_sequence": sequence, "np_cnp_sent": 7}),
			Eth: []fabric.Reading[map[string]uint64]{counters(map[string]uint64{"rx_prio3_discards": 2, "rx_discards_phy": 5, "rx_prio3_pause": 11, "tx_prio3_pause": 12,
				"rx_prio3_pause_duration": 2500000, "tx_prio3_bytes": 99, "tx_pause_storm_warning_events": 1, "tx_pause_storm_error_events": 4, "rx_crc_errors_phy": 6,
				"rx_prio5_discards": 1000})}}},
		{Port: "rxe0/1", Driver: "rdma_rxe", Priority: 3, Interfaces: []string{"eth1"}, Sample: fabric.Sample{HW: counters(map[string]uint64{"link_downed": 8}),
			Eth: []fabric.Reading[map[string]uint64]{{State: fabric.Unsupported}}}},
	}
}

func gathered(t *testing.T, s FabricStats) map[string]float64 {
	t.Helper()
	reg := prometheus.NewRegistry()
	if err := complete(Sources{Fabric: func() FabricStats { return s }}).Register(reg); err != nil {
		t.Fatal(err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "objstore_pfc_") && f.GetName() != "objstore_cluster_info" {
			continue // of another source
		}
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				if l.GetValue() != "" && l.GetName() != "counter" {
					name += " " + l.GetValue()
				}
			}
			got[name] += m.GetGauge().GetValue() + m.GetCounter().GetValue()
		}
	}
	return got
}

func someFabric() FabricStats {
	var m fabric.Meter
	m.Add(adapter(1<<32 - 3))
	m.Add(adapter(4)) // over the wrap of a 32-bit counter: seven more, not fewer
	return FabricStats{SampledUnix: 1700000000, Active: map[string]bool{"mlx5_0/1": true, "rxe0/1": false}, Counts: m.Each,
		Kept: &admin.KeptCheck{Verdict: "UNKNOWN", ExitStatus: 4, Mode: "cluster", Taken: time.Unix(1690000000, 0), Drift: []string{"a", "b"}}}
}

func TestTheFabricsCountersAreExportedByWhatTheyMean(t *testing.T) {
	got := gathered(t, someFabric())
	for name, want := range map[string]float64{"objstore_pfc_loss_total mlx5_0/1": 1<<32 + 4, "objstore_pfc_discards_total eth0 mlx5_0/1 3": 2,
		"objstore_pfc_discards_total eth0 mlx5_0/1": 5, "objstore_pfc_pauses_received_total eth0 mlx5_0/1 3": 11, "objstore_pfc_pauses_sent_total eth0 mlx5_0/1 3": 12,
		"objstore_pfc_paused_seconds_total eth0 mlx5_0/1 3": 2.5, "objstore_pfc_sent_bytes_total eth0 mlx5_0/1 3": 99, "objstore_pfc_ecn_total mlx5_0/1": 7,
		"objstore_pfc_storm_warnings_total eth0 mlx5_0/1": 1, "objstore_pfc_storms_total eth0 mlx5_0/1": 4, "objstore_pfc_link_faults_total eth0 mlx5_0/1": 6,
		"objstore_pfc_port_faults_total rxe0/1": 8, "objstore_pfc_port_active mlx5_0/1": 1, "objstore_pfc_port_active rxe0/1": 0,
		"objstore_pfc_kept_status": 4, "objstore_pfc_kept_taken_seconds": 1690000000, "objstore_pfc_kept_drift": 2, "objstore_pfc_sampled_seconds": 1700000000} {
		if v, there := got[name]; !there || v != want {
			t.Errorf("%s is %v (%t), expected %v", name, v, there, want)
		}
	}
}

func TestWhatWasNotMeasuredHasNoSeries(t *testing.T) {
	for name := range gathered(t, someFabric()) {
		if strings.Contains(name, "rxe0/1") && !strings.Contains(name, "port_faults") && !strings.Contains(name, "port_active") {
			t.Errorf("%s of a device that has no such counter", name)
		}
	}
	var m fabric.Meter
	m.Add(adapter(1))
	m.Add(nil) // the devices are gone
	if got := gathered(t, FabricStats{SampledUnix: 1, Counts: m.Each}); len(got) != 2 {
		t.Errorf("without devices and without a kept result: %v", got)
	}
	if got := gathered(t, FabricStats{}); len(got) != 1 {
		t.Errorf("before the first sample: %v", got)
	}
}

// TestEveryAlertIsAboutSomethingThatExists looks up each metric and each check that the rules name.
func TestEveryAlertIsAboutSomethingThatExists(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/prometheus/pfc-check.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	exported := map[string]bool{}
	for name := range gathered(t, someFabric()) {
		exported[strings.Fields(name)[0]] = true
	}
	var textfile bytes.Buffer
	report := fabric.JudgeCluster([]fabric.Member{{Name: "h", Err: errors.New("gone")}}, time.Now(), fabric.DefaultOptions())
	if err := report.WritePrometheus(&textfile); err != nil {
		t.Fatal(err)
	}
	metric := regexp.MustCompile(`objstore_[a-z_]+`)
	for _, name := range metric.FindAllString(textfile.String(), -1) {
		exported[name] = true
	}
	named := map[string]bool{}
	for line := range strings.Lines(string(rules)) {
		expr, is := strings.CutPrefix(strings.TrimSpace(line), "expr: ")
		if !is {
			continue
		}
		names := metric.FindAllString(expr, -1)
		if len(names) == 0 {
			t.Errorf("%s names no metric of objstore", expr)
		}
		for _, name := range names {
			named[name] = true
			if !exported[name] {
				t.Errorf("%s is in the rules and exported by nobody", name)
			}
		}
		for _, m := range regexp.MustCompile(`check=~?"([^"]*)"`).FindAllStringSubmatch(expr, -1) {
			for _, id := range strings.Split(m[1], "|") {
				if _, err := fabric.Find(id); err != nil {
					t.Error(err)
				}
			}
		}
	}
	for _, must := range []string{"objstore_pfc_discards_total", "objstore_pfc_paused_seconds_total", "objstore_pfc_storms_total", "objstore_pfc_kept_drift", "objstore_pfc_loss_total"} {
		if !named[must] {
			t.Errorf("no alert is about %s", must)
		}
	}
}
