package fabric

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
)

// manualFixes lists the findings whose fix is not a command that the model can run, as CHECK or FIXTURE CHECK.
func manualFixes() []string {
	return []string{
		// On the switch, the subnet manager or the cable.
		"switch.pfc", "switch.app", "switch.mtu", "port.active", "counters.link", "mlx5-bond-slave-down qos.bond", "infiniband-mtu-2048 port.mtu",
		// In the slot, the firmware setup or the boot loader.
		"pcie.width", "pcie.speed", "pcie.errors", "pcie.acs", "pcie.iommu", "memory.numa", "bnxt-lldp-firmware qos.dcbx",
		// Installing software and configuring services.
		"device.present", "device.library", "device.driver", "limit.memlock", "limit.nofile", "qos.lldpad",
		// A choice of addresses that only the operator can make.
		"port.gid", "port.bond", "port.address", "mlx5-class-override-rule port.class-override", "mlx5-s3-on-lossy-interface qos.s3-class",
		// Past events, which call for watching.
		"counters.loss", "counters.discards", "counters.pause-sent", "counters.storm",
	}
}

// lossless sends shards and S3 bodies through the driver model, marked as a node would mark them.
func (f *fixture) lossless(t *testing.T) error {
	t.Helper()
	var errs []error
	sys, paths := f.system(), 0
	for name := range f.files {
		port, index, isGID := strings.Cut(name, "/gids/")
		if !isGID || !strings.Contains(f.fileText(name), ":ffff:") || f.fileText(port+"/gid_attrs/types/"+index) != "RoCE v2" {
			continue
		}
		paths++
		iface := f.fileText(port + "/gid_attrs/ndevs/" + index)
		override := f.fileText(strings.Replace(port, "/ports/", "/tc/", 1) + "/traffic_class")
		for _, m := range []Marking{sys.Settings.Internode, sys.Settings.S3} {
			c, _ := sys.ResolveClass(t.Context(), iface, m.TrafficClass, m.ServiceLevel) // the model judges the fallback
			if forced, ok := strings.CutPrefix(override, "Global tclass="); ok {         // main_ext.c, tclass_get_tclass_locked
				c.TrafficClass = list(forced)[0]
			}
			errs = append(errs, f.losslessThrough(iface, c.TrafficClass, c.ServiceLevel))
		}
	}
	if paths == 0 {
		return errors.New("no RoCE v2 address")
	}
	return errors.Join(errs...)
}

func (f *fixture) losslessThrough(iface string, tos, level int) error {
	var egress map[int]int
	parent, _, isVLAN := strings.Cut(iface, ".")
	if isVLAN {
		_, pairs, _ := strings.Cut(f.fileText("proc/net/vlan/"+iface), "EGRESS priority mappings:")
		egress = dscpEntries(strings.ReplaceAll(pairs, ":", "="))
	}
	members := strings.Fields(f.netFile(parent, "bonding/slaves"))
	if len(members) == 0 {
		members = []string{parent}
	}
	for _, member := range members {
		n := loadNIC(f, member)
		if n.driver == "ionic" && !n.pause {
			continue // its firmware owns all other settings
		}
		prio := n.priority(tos, level, egress)
		if err := n.lossless(prio); err != nil {
			return fmt.Errorf("%s: %w", member, err)
		}
		if peer, known := fields(f.said[member+" lldp"])["pfc"]; known && !slices.Contains(list(peer), prio) {
			return fmt.Errorf("%s: the switch has no PFC on priority %d", member, prio)
		}
	}
	return nil
}

// applyFixes applies the fix of each WARN and FAIL by itself, in each of its forms, to a fresh copy of a host. It returns
// the entries of manualFixes that it used.
func applyFixes(t *testing.T, name string, load func() *fixture) (manual []string) {
	t.Helper()
	before := load()
	byFix := map[string][]string{}
	for _, x := range Judge(before.host(t.Context()), before.opt) {
		if x.Verdict != Warn && x.Verdict != Fail {
			continue
		}
		if i := slices.IndexFunc(manualFixes(), func(m string) bool { return m == x.Check || m == name+" "+x.Check }); i >= 0 {
			manual = append(manual, manualFixes()[i])
			continue
		}
		for line := range strings.SplitSeq(x.Fix, "# or: ") {
			byFix[line] = append(byFix[line], x.Name())
		}
	}
	for line, findings := range byFix {
		f := load()
		if err := f.shell(line); err != nil {
			t.Errorf("%s: the fix is refused: %v", name, err)
			continue
		}
		if err := f.lossless(t); err != nil {
			t.Errorf("%s: lossy after %q: %v", name, line, err)
		}
		for _, x := range Judge(f.host(t.Context()), f.opt) {
			if x.Verdict == Fail || (x.Verdict != Pass && slices.Contains(findings, x.Name())) {
				t.Errorf("%s: after %q, %s is %s: %s", name, line, x.Name(), x.Verdict, x.Read)
			}
		}
	}
	return manual
}

//test:race-soak
func TestEveryPrintedFixMakesItsFixtureLossless(t *testing.T) {
	var used []string
	for _, file := range fixtures(t, "cases") {
		name := strings.TrimSuffix(path.Base(file), ".txtar")
		used = append(used, applyFixes(t, name, func() *fixture { return loadFixture(t, file) })...)
	}
	for _, entry := range manualFixes() {
		if !slices.Contains(used, entry) {
			t.Errorf("no fixture needs the manual fix %q", entry)
		}
	}
}

// TestRandomMisconfigurationsAreFoundAndFixed reaches each state through commands that the driver model accepts.
//
//test:norace
func TestRandomMisconfigurationsAreFoundAndFixed(t *testing.T) {
	commands := []string{
		"dcb pfc set dev DEV prio-pfc all:off", "dcb pfc set dev DEV prio-pfc all:off N:on", "dcb pfc set dev DEV prio-pfc N:on",
		"dcb app del dev DEV dscp-prio 26:3", "dcb app add dev DEV dscp-prio 26:N", "dcb buffer set dev DEV prio-buffer N:1",
		"dcb buffer set dev DEV prio-buffer all:0 buffer-size 0:261888 1:0",
		"dcb ets set dev DEV prio-tc all:0 N:1 tc-tsa all:strict 0:ets 1:ets tc-bw all:0 0:100; dcb pfc set dev DEV prio-pfc 0:off",
	}
	hosts := [][2]string{{"mlx5", "ens1f0np0"}, {"ice", "ens4f0"}, {"bnxt", "eth2"}}
	for seed := range uint64(90) {
		load := func() *fixture {
			r, host := rand.New(rand.NewPCG(seed, 1)), hosts[seed%3]
			f := edited(t, host[0], "", "")
			f.opt.Priority = 3 // the switch's
			for range 1 + r.IntN(5) {
				old := loadNIC(f, host[1])
				if f.shell(strings.NewReplacer("DEV", host[1], "N", fmt.Sprint(r.IntN(8))).Replace(commands[r.IntN(len(commands))])) != nil {
					old.store(f)
				}
			}
			return f
		}
		f := load()
		if err := f.lossless(t); err != nil && JudgeHost(f.host(t.Context()), f.opt).Verdict != Fail {
			t.Errorf("seed %d: no FAIL, although %v", seed, err)
		}
		applyFixes(t, fmt.Sprint("seed ", seed), load)
	}
}

func TestTheModelRejectsPlausibleButWrongFixes(t *testing.T) {
	for _, c := range []struct{ fixture, line, want string }{
		{"mlx5-class-override", "echo 0 > /sys/class/infiniband/mlx5_0/tc/1/traffic_class", "priority 0 has no PFC"},
		{"mlx5-pfc-two-priorities", "dcb app replace dev ens1f0np0 dgram-port-prio 4791:3", "only DSCP entries"},
		{"mlx5-buffer-shared", "dcb buffer set dev ens1f0np0 prio-buffer all:0 3:1", "ENOMEM"},
		{"mlx5-dscp-to-another-priority", "dcb app replace dev ens1f0np0 dscp-prio 26:3", "ENOENT"},
		{"mlx5-vlan-mtu", "ip link set ens1f0np0.100 mtu 9000", "ERANGE"},
		{"bnxt-unconfigured", "dcb pfc set dev eth2 prio-pfc all:off 3:on", "PFC before ETS"},
		{"bnxt-ets-shared-class", "dcb ets set dev eth2 prio-tc all:0 3:3 tc-tsa all:ets tc-bw all:0 0:50 3:50", "no such traffic class"},
		{"ice-dscp-missing", "dcb app replace dev ens4f0 dscp-prio 26:3", "no bandwidth"},
		{"ice-dscp-to-another-priority", "dcb app replace dev ens4f0 dscp-prio 26:3", "already mapped"},
		{"ice-firmware-agent", "ethtool --set-priv-flags ens4f0 fw-lldp-agent off", "no PFC"},
		{"ice-unconfigured", "ethtool -A ens4f0 autoneg off rx off tx off", "EOPNOTSUPP"},
		{"ice-vlan-pcp", "OBJ_RDMA_SERVICE_LEVEL=3 OBJ_S3_RDMA_SERVICE_LEVEL=3", "priority 0 has no PFC"},
	} {
		f := loadFixture(t, "testdata/cases/"+c.fixture+".txtar")
		err := f.shell(c.line)
		if err == nil {
			err = f.lossless(t)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %s: %v; want %q", c.fixture, c.line, err, c.want)
		}
	}
}
