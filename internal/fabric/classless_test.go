package fabric

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// withLossyPort is a healthy host plus the addressed port mlx5_1 (interface "front"), which has no PFC and a small MTU.
func withLossyPort(t *testing.T) *Host {
	h := edited(t, "mlx5", "", "").host(t.Context())
	d := edited(t, "mlx5", "ens1f0np0 pfc cap=8 en=\nens1f0np0 pause rx=on tx=on", "sys/class/net/ens1f0np0/mtu = 1500").host(t.Context()).Device[0]
	d.Name, d.Port[0].Netdev[0].Name = "mlx5_1", "front"
	for i := range d.Port[0].GIDs {
		d.Port[0].GIDs[i].Netdev = "front"
	}
	h.Device = append(h.Device, d)
	return h
}

func TestALossyPortBlocksTheStartOnlyIfItMayCarryShards(t *testing.T) {
	running := func(rails ...string) func(*Host) {
		return func(h *Host) { h.Node = &NodeFacts{Rails: rails} }
	}
	for _, c := range []struct {
		name   string
		change func(*Host)
		blocks bool
	}{
		{"default settings", func(*Host) {}, false},
		{"S3 over RDMA off", func(h *Host) { h.Settings.S3Off = true }, false},
		{"a running node skips it", running("mlx5_0:1"), false},
		{"a running node uses it", running("mlx5_0:1", "mlx5_1:1"), true},
		{"named", func(h *Host) { h.Settings.Devices = []string{"mlx5_0", "mlx5_1"} }, true},
		{"an explicit class", func(h *Host) { h.Settings.Internode.TrafficClass = 106 }, true},
		{"the only port", func(h *Host) { h.Device = h.Device[1:] }, true},
		{"unknown settings", func(h *Host) { h.Settings = nil }, true},
		{"unreadable DCB state", func(h *Host) { h.Device[1].Port[0].Netdev[0].DCB = failed[DCB]("timed out") }, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := withLossyPort(t)
			c.change(h)
			r := JudgeCluster([]Member{{Host: h}, {Host: edited(t, "mlx5", "", "").host(t.Context())}}, time.Now(), DefaultOptions())
			warnings, err := Kept{Found: true, Report: r}.Start(false)
			if (err != nil) != c.blocks {
				t.Fatalf("refused: %v, expected %v", err, c.blocks)
			}
			if c.blocks {
				return
			}
			if r.Verdict == Pass || !strings.Contains(strings.Join(warnings, "\n"), "mlx5_1/1") {
				t.Errorf("%s with warnings %q, expected a warning about the port", r.Verdict, warnings)
			}
			s3 := slices.ContainsFunc(r.Results, func(x Result) bool { return x.Name() == "qos.s3-class@host1/front" && x.Verdict == Warn })
			if s3 == h.Settings.S3Off {
				t.Errorf("warning about S3: %v\n%s", s3, table(t, r, false))
			}
		})
	}
}
