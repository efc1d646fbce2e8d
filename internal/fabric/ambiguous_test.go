package fabric

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestOnlyCountersThatProveLossFailTheActiveTest(t *testing.T) {
	for counters, want := range map[string]Verdict{
		"roce_adp_retrans": Warn, "duplicate_request": Warn, "roce_slow_restart": Warn, "rx_discards_phy": Warn,
		"local_ack_timeout_err req_transport_retries_exceeded": Warn, "local_ack_timeout_err packet_seq_err": Fail,
		"roce_adp_retrans packet_seq_err": Fail, "rx_discards_phy rx_prio3_discards": Fail, "tx_pause_storm_error_events": Fail,
	} {
		sample := func(value uint64) Sample {
			values := measured(map[string]uint64{"packet_seq_err": 0})
			for name := range strings.FieldsSeq(counters) {
				values.Value[name] = value
			}
			return Sample{HW: values, Eth: []Reading[map[string]uint64]{values}}
		}
		r := &Report{}
		r.Add(&Phase{Layer: L6, Kind: OneToOne, Flows: []Flow{{From: "a", To: "b", Bytes: 1}},
			Ends: []End{{Host: "b", Driver: "mlx5_core", Priority: 3, Before: sample(1), After: sample(2)}}})
		if !has(r, "active.loss", want, strings.Fields(counters)...) {
			t.Errorf("%s: want %s:\n%s", counters, want, table(t, r, false))
		}
	}
}

func TestTheAlertRulesKnowEveryAmbiguousCounter(t *testing.T) {
	rules, err := os.ReadFile("../../deploy/prometheus/pfc-check.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	var timeouts, others []string
	for _, p := range profiles() {
		timeouts = append(timeouts, p.Timeouts...)
		for _, name := range p.LossSide {
			if !slices.Contains(timeouts, name) && !slices.Contains(others, name) {
				others = append(others, name)
			}
		}
	}
	for _, names := range [][]string{timeouts, others} {
		if pattern := `~"` + strings.Join(names, "|") + `"`; strings.Count(string(rules), pattern) != 2 {
			t.Errorf("the critical rule and one warning must both have %s", pattern)
		}
	}
}
