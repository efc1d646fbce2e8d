package fabric

import (
	"strings"
	"testing"
	"time"
)

func TestWatchJudgesGrowthOnly(t *testing.T) {
	const dir = "sys/class/infiniband/mlx5_0/ports/1/"
	for _, c := range []struct {
		name, kernel, tree string
		check              string
		v                  Verdict
		read               string
	}{
		{"nothing", "", "", "watch.loss", Pass, "did not grow"},
		{"loss", "", dir + "hw_counters/packet_seq_err = 104", "watch.loss", Fail, "packet_seq_err 4"},
		{"loss over the wrap", "", dir + "hw_counters/out_of_sequence = 5", "watch.loss", Fail, "out_of_sequence 6"},
		{"discards", "ens1f0np0 stat rx_prio3_discards 3", "", "watch.discards", Fail, "rx_prio3_discards 3"},
		{"a dead peer", "", dir + "hw_counters/local_ack_timeout_err = 6", "watch.loss", Warn, "local_ack_timeout_err 6"},
		{"adaptive retransmission", "", dir + "hw_counters/roce_adp_retrans = 4", "watch.loss", Warn, "roce_adp_retrans 4"},
		{"discards of any priority", "ens1f0np0 stat rx_discards_phy 3", "", "watch.discards", Warn, "rx_discards_phy 3"},
		{"storm warning", "ens1f0np0 stat tx_pause_storm_warning_events 1", "", "watch.storm", Warn, "warning_events 1"},
		{"a little pause", "ens1f0np0 stat rx_prio3_pause_duration 420022", "", "watch.paused", Pass, "0.1 %"},
		{"some pause", "ens1f0np0 stat rx_prio3_pause_duration 610022", "", "watch.paused", Warn, "2.0 %"},
		{"much pause", "ens1f0np0 stat rx_prio3_pause_duration 1410022", "", "watch.paused", Fail, "10.0 %"},
		{"pausing", "ens1f0np0 stat tx_prio3_pause 5", "", "watch.pausing", Warn, "tx_prio3_pause 5"},
		{"storm", "ens1f0np0 stat tx_pause_storm_error_events 1", "", "watch.storm", Fail, "error_events 1"},
		{"bad cable", "ens1f0np0 stat rx_crc_errors_phy 1", "", "watch.link", Fail, "rx_crc_errors_phy 1"},
		{"down", "", dir + "state = 1: DOWN", "watch.link", Fail, "not active"},
		{"gone", "", "sys/class/infiniband/mlx5_0 x", "watch.link", Fail, "not active"},
		{"drift", "ens1f0np0 pfc cap=8 en=3,4", "", "watch.drift", Warn, `ens1f0np0 pfc was "3", is "3, 4"`},
		{"not counted", "ens1f0np0 stats ! EOPNOTSUPP", "", "watch.paused", Unknown, "not measured"},
		{"discards not counted", "ens1f0np0 stats ! EOPNOTSUPP", "", "watch.discards", Unknown, "not measured"},
	} {
		start := dir + "hw_counters/packet_seq_err = 100\n" + dir + "hw_counters/out_of_sequence = 4294967295"
		before := edited(t, "mlx5", "", start).system().Sample(t.Context(), DefaultOptions())
		later := edited(t, "mlx5", c.kernel, start+"\n"+c.tree).system()
		now := later.Now().Add(10 * time.Second)
		later.Now = func() time.Time { return now }
		r := WatchReport("host1", before, before, later.Sample(t.Context(), DefaultOptions()), DefaultOptions())
		if !has(r, c.check, c.v, c.read) {
			t.Errorf("%s: no %s %s %q\n%s", c.name, c.check, c.v, c.read, table(t, r, true))
		}
		if c.v == Pass && r.Verdict != Pass {
			t.Errorf("%s: %s", c.name, r.Verdict)
		}
	}
}

// TestAVLANAndTheInterfaceBelowItAreCountedOnce: both have addresses, and so GIDs of the same port.
func TestAVLANAndTheInterfaceBelowItAreCountedOnce(t *testing.T) {
	const dir, vlan = "sys/class/infiniband/mlx5_0/ports/1/", "sys/class/net/ens1f0np0.100/"
	f := edited(t, "mlx5", "", dir+"gids/9 = 0000:0000:0000:0000:0000:ffff:0a0a:0001\n"+dir+"gid_attrs/types/9 = RoCE v2\n"+dir+"gid_attrs/ndevs/9 = ens1f0np0.100\n"+
		vlan+"uevent = DEVTYPE=vlan\n"+vlan+"mtu = 9000\n"+vlan+"operstate = up\n"+vlan+"lower_ens1f0np0/mtu = 9000")
	h := f.host(t.Context())
	if n := len(h.Device[0].Port[0].Netdev); n != 2 {
		t.Fatalf("%d interfaces of the port, expected the VLAN and the one below", n)
	}
	s := f.system().Samples(t.Context())[0]
	if len(s.Interfaces) != 1 || len(s.Sample.Eth) != 1 || s.LineMbps != 100000 {
		t.Errorf("counted %v, %d times, at %d Mbit/s", s.Interfaces, len(s.Sample.Eth), s.LineMbps)
	}
}

func TestWatchWithoutAnythingToWatchIsFAIL(t *testing.T) {
	for _, tree := range []string{"sys/class/infiniband x", "sys/class/infiniband/mlx5_0/ports/1/state = 1: DOWN"} {
		w := edited(t, "mlx5", "", tree).system().Sample(t.Context(), DefaultOptions())
		if r := WatchReport("host1", w, w, w, DefaultOptions()); r.Verdict != Fail || r.Results[0].Fix == "" {
			t.Errorf("%s:\n%s", tree, table(t, r, true))
		}
	}
	spare := edited(t, "mlx5", "", "sys/class/infiniband/mlx5_1/ports/1/state = 1: DOWN").system().Sample(t.Context(), DefaultOptions())
	if r := WatchReport("host1", spare, spare, spare, DefaultOptions()); r.Verdict != Pass {
		t.Errorf("a spare port:\n%s", table(t, r, true))
	}
}

func TestPrometheusHasOneSeriesForEachFinding(t *testing.T) {
	r := JudgeHost(edited(t, "mlx5", "ens1f0np0 pause rx=on tx=on", "").host(t.Context()), DefaultOptions())
	r.Results[0].Subject = "a\"b\\c\nd"
	var b strings.Builder
	if err := r.WritePrometheus(&b); err != nil {
		t.Fatal(err)
	}
	text := b.String()
	for _, want := range []string{"objstore_pfc_check_status 2\n", "objstore_pfc_check_taken_seconds 1772600767\n",
		`objstore_pfc_check_result{check="qos.pause",layer="L3",host="host1",subject="a\"b\\c\nd",verdict="FAIL",accepted="false"} 1` + "\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %s in\n%s", want, text)
		}
	}
	if n := strings.Count(text, "objstore_pfc_check_result{"); n != len(r.Results) {
		t.Errorf("%d series of %d findings", n, len(r.Results))
	}
}

func TestWatchHeedsWhatTheOperatorNames(t *testing.T) {
	opt := DefaultOptions()
	opt.Priority, opt.Devices = 5, []string{"mlx5_0:1"}
	const discards = "ens1f0np0 stat rx_prio5_discards "
	before := edited(t, "mlx5", discards+"0", "").system().Sample(t.Context(), opt)
	after := edited(t, "mlx5", discards+"2", "").system().Sample(t.Context(), opt)
	if r := WatchReport("host1", before, before, after, opt); !has(r, "watch.discards", Fail, "rx_prio5_discards 2") {
		t.Errorf("another priority:\n%s", table(t, r, true))
	}
	opt.Devices = []string{"mlx5_7"}
	w := edited(t, "mlx5", "", "").system().Sample(t.Context(), opt)
	if r := WatchReport("host1", w, w, w, opt); r.Verdict != Fail || !has(r, "device.present", Fail) || len(w.Ports) != 0 {
		t.Errorf("a device that is not there:\n%s", table(t, r, true))
	}
}

func TestAPortThatIsGoneStaysDown(t *testing.T) {
	first := edited(t, "mlx5", "", "").system().Sample(t.Context(), DefaultOptions())
	gone := edited(t, "mlx5", "", "sys/class/infiniband/mlx5_0 x").system().Sample(t.Context(), DefaultOptions())
	if r := WatchReport("host1", first, gone, gone, DefaultOptions()); !has(r, "watch.link", Fail, "mlx5_0/1") {
		t.Errorf("\n%s", table(t, r, true))
	}
}
