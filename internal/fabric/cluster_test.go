package fabric

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestHostsThatDifferAreNamedWithWhatMostHave(t *testing.T) {
	for _, c := range []struct {
		check        string
		v            Verdict
		kernel, tree string
		want         string
	}{
		{"cluster.priority", Fail, "ens1f0np0 pfc cap=8 en=4\nens1f0np0 dscp 26=4", "", "4"},
		{"cluster.dscp", Fail, "ens1f0np0 dscp 34=3", "", "34"},
		{"cluster.mtu", Fail, "", "sys/class/net/ens1f0np0/mtu = 4200", "4200"},
		{"cluster.gid-family", Fail, "", "sys/class/infiniband/mlx5_0/ports/1/gids/3 = fd00:0000:0000:0000:0000:0000:0000:0001", "IPv6"},
		{"cluster.link-layer", Fail, "", "sys/class/infiniband/mlx5_0/ports/1/link_layer = InfiniBand", "InfiniBand"},
		{"cluster.rate", Warn, "", "sys/class/infiniband/mlx5_0/ports/1/rate = 25 Gb/sec (1X EDR)", "25 Gb/sec"},
		{"cluster.firmware", Warn, "", "sys/class/infiniband/mlx5_0/fw_ver = 22.31.1014", "22.31.1014"},
		{"cluster.driver", Warn, "", "sys/devices/pci0000:16/0000:16:02.0/0000:17:00.0/driver -> ../../../../bus/pci/drivers/ice", "ice"},
		{"cluster.ecn", Warn, "", "sys/class/net/ens1f0np0/ecn/roce_np/enable/3 = 0", "off"},
		{"cluster.priority", Unknown, "ens1f0np0 pfc cap=8 en=", "", "unknown"},
	} {
		var members []Member
		for i := range 3 {
			f := edited(t, "mlx5", "", "")
			if i == 1 {
				f = edited(t, "mlx5", c.kernel, c.tree)
			}
			h := f.host(t.Context())
			h.Name = fmt.Sprintf("n%d", i+1)
			members = append(members, Member{Name: h.Name, Host: h})
		}
		r := JudgeCluster(members, time.Now(), DefaultOptions())
		found := 0
		for _, x := range r.Results {
			if x.Check == c.check && x.Verdict == c.v {
				if found++; x.Host != "n2" || !strings.Contains(x.Read, c.want) || !strings.Contains(x.Expected, "2 of 3") || x.Fix == "" || strings.Contains(x.Fix, "{") {
					t.Errorf("%s: %+v", c.check, x)
				}
			}
		}
		if found != 1 {
			t.Errorf("%s: %d findings\n%s", c.check, found, table(t, r, true))
		}
	}
}

func TestAHostThatDoesNotAnswerIsUNKNOWN(t *testing.T) {
	h := edited(t, "mlx5", "", "").host(t.Context())
	r := JudgeCluster([]Member{{Name: "host1", Host: h}, {Name: "gone", Err: errors.New("connection refused")}}, time.Now(), DefaultOptions())
	if r.Verdict != Unknown || !has(r, "cluster.reached", Unknown, "gone", "connection refused") || r.Coverage("host") != "1 of 2 hosts" {
		t.Errorf("\n%s", table(t, r, false))
	}
}

func TestTheNameOfACheckDoesNotAcceptAFAIL(t *testing.T) {
	opt := DefaultOptions()
	opt.Accept = []string{"qos.pause"}
	r := JudgeHost(edited(t, "mlx5", "ens1f0np0 pause rx=on tx=on", "").host(t.Context()), opt)
	if r.Verdict != Fail || r.Exit != 2 || r.Results[0].Accepted {
		t.Errorf("%s, %+v", r.Verdict, r.Results[0])
	}
}

// worked is the time that this process has had processors, which does not depend on what else the machine does.
func worked(t *testing.T) time.Duration {
	t.Helper()
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		t.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// TestTwoHundredHostsAreReadable simulates a cluster in which some hosts are wrong in a few ways: equal findings are one
// block, the worst comes first, and it takes seconds at most.
//
//test:race-soak
func TestTwoHundredHostsAreReadable(t *testing.T) {
	const hosts, limit = 200, 5 * time.Second
	kinds := []*fixture{edited(t, "mlx5", "", ""), edited(t, "mlx5", "ens1f0np0 pfc cap=8 en=", ""), edited(t, "mlx5", "", "sys/class/net/ens1f0np0/mtu = 1500"),
		edited(t, "mlx5", "ens1f0np0 lldp none", "")}
	start := worked(t)
	var members []Member
	for i := range hosts {
		f := kinds[0]
		switch {
		case i%50 == 7:
			f = kinds[1]
		case i%20 == 3:
			f = kinds[2]
		case i%10 == 5:
			f = kinds[3]
		}
		h := f.host(t.Context())
		h.Name = fmt.Sprintf("node%03d", i+1)
		members = append(members, Member{Name: h.Name, Host: h})
	}
	r := JudgeCluster(members, time.Now(), DefaultOptions())
	text := table(t, r, false)
	took := worked(t) - start
	t.Logf("%s, %d findings, %d lines", took, len(r.Results), strings.Count(text, "\n"))
	if took > limit {
		t.Errorf("took %s of processors, expected at most %s", took, limit)
	}
	if n := strings.Count(text, "\n"); n > 120 {
		t.Errorf("%d lines:\n%s", n, text)
	}
	if r.Verdict != Fail || strings.Index(text, "FAIL  L") > strings.Index(text, "UNKNOWN  L") || strings.Index(text, "UNKNOWN  L") > strings.Index(text, "WARN  L") {
		t.Errorf("the worst is not first:\n%s", text)
	}
	if !strings.Contains(text, "node008") || !strings.Contains(text, "and 14 more") {
		t.Errorf("hosts are not named:\n%s", text)
	}
}

// twoRails is a healthy host with two rails, the second of which may be changed.
func twoRails(t *testing.T, name string, change func(d *Device)) *Host {
	t.Helper()
	h, second := edited(t, "mlx5", "", "").host(t.Context()), edited(t, "mlx5", "", "").host(t.Context()).Device[0]
	h.Name, second.Name, second.Port[0].Netdev[0].Name = name, "mlx5_1", "ens2f0np0"
	if change != nil {
		change(second)
	}
	h.Device = append(h.Device, second)
	return h
}

// TestAHostThatCannotTellOfARailIsUNKNOWNAndNoMeasureForOthers: most hosts cannot tell something of their second rail, and
// that must not make the ones that can look wrong.
func TestAHostThatCannotTellOfARailIsUNKNOWNAndNoMeasureForOthers(t *testing.T) {
	unread := Reading[string]{State: Denied, Why: "permission denied"}
	for check, change := range map[string]func(d *Device){
		"cluster.mtu":        func(d *Device) { d.Port[0].Netdev[0].MTU = other[int64](unread) },
		"cluster.rate":       func(d *Device) { d.Port[0].Rate = unread },
		"cluster.driver":     func(d *Device) { d.Driver = unread },
		"cluster.firmware":   func(d *Device) { d.Firmware = unread },
		"cluster.link-layer": func(d *Device) { d.Port[0].LinkLayer = unread },
		"cluster.priority":   func(d *Device) { d.Port[0].Netdev[0].DCB = other[DCB](unread) },
		"cluster.dscp":       func(d *Device) { d.Port[0].Netdev[0].DCB = other[DCB](unread) },
		"cluster.ecn":        func(d *Device) { d.Port[0].Netdev[0].ECN = other[ECN](unread) },
		"cluster.gid-family": func(d *Device) { d.Port[0].GIDs = nil },
	} {
		var members []Member
		for i, c := range []func(d *Device){nil, change, change} {
			h := twoRails(t, fmt.Sprintf("n%d", i+1), c)
			members = append(members, Member{Name: h.Name, Host: h})
		}
		r := JudgeCluster(members, time.Now(), Options{DSCP: -1, Devices: []string{"mlx5_0", "mlx5_1"}})
		for _, x := range r.Results {
			if x.Check == check && (x.Host == "n1" || x.Host == "all" || x.Verdict != Unknown) {
				t.Errorf("%s: %s is %s: read %q, expected %q", check, x.Host, x.Verdict, x.Read, x.Expected)
			}
		}
		for _, host := range []string{"n2", "n3"} {
			if !has(r, check, Unknown, host, "unknown for") {
				t.Errorf("%s: %s is not UNKNOWN:\n%s", check, host, table(t, r, false))
			}
		}
	}
}

func TestWhatAHostTellsBesideWhatItCannotTellHasToFit(t *testing.T) {
	odd := twoRails(t, "n3", func(d *Device) { d.Port[0].Netdev[0].MTU = Reading[int64]{State: Failed, Why: "it makes no sense"} })
	odd.Device[0].Port[0].Netdev[0].MTU = measured[int64](4200)
	r := JudgeCluster([]Member{{Name: "n1", Host: twoRails(t, "n1", nil)}, {Name: "n2", Host: twoRails(t, "n2", nil)}, {Name: "n3", Host: odd}}, time.Now(), DefaultOptions())
	if !has(r, "cluster.mtu", Fail, "n3", "4200; unknown for ens2f0np0") {
		t.Errorf("\n%s", table(t, r, false))
	}
}

func TestFirmwareThatNoHostTellsIsUNKNOWN(t *testing.T) {
	var members []Member
	for i := range 2 {
		h := edited(t, "mlx5", "", "sys/class/infiniband/mlx5_0/fw_ver x").host(t.Context())
		h.Name = fmt.Sprintf("n%d", i+1)
		members = append(members, Member{Name: h.Name, Host: h})
	}
	if r := JudgeCluster(members, time.Now(), DefaultOptions()); !has(r, "cluster.firmware", Unknown, "n1") || !has(r, "cluster.firmware", Unknown, "n2") {
		t.Errorf("\n%s", table(t, r, true))
	}
}

func TestDCQCNHasToBeOnOnEverySlave(t *testing.T) {
	phys := func(on bool) *Netdev {
		n := edited(t, "mlx5", "", "").host(t.Context()).Device[0].Port[0].Netdev[0]
		n.ECN.Value.RP[3] = on
		return n
	}
	if r := (&Netdev{Name: "bond0", Kind: KindBond, Lower: []*Netdev{phys(true), phys(false)}}).reacts(3); r.Value != "off" {
		t.Errorf("one slave without DCQCN: %+v", r)
	}
}
