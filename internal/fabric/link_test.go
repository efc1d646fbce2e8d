package fabric

import (
	"errors"
	"strings"
	"testing"
)

// linkCase changes a fixture and says what one check must find.
type linkCase struct {
	name, fixture, tree, kernel string
	env                         []string
	want                        Verdict // 0: the check has no finding
	read                        string
}

func (c linkCase) host(t *testing.T) (*fixture, *Host) {
	t.Helper()
	f := loadFixture(t, "testdata/"+c.fixture+".txtar")
	if err := errors.Join(f.tree(c.tree), f.kernel(c.kernel)); err != nil {
		t.Fatal(err)
	}
	f.environ = c.env
	return f, f.host(t.Context())
}

func runLinkCases(t *testing.T, check string, cases []linkCase) {
	t.Helper()
	for _, c := range cases {
		f, h := c.host(t)
		var worst Result
		for _, x := range Judge(h, f.opt) {
			if x.Check == check && x.Verdict > worst.Verdict {
				worst = x
			}
		}
		if worst.Verdict != c.want || !strings.Contains(worst.Read, c.read) {
			t.Errorf("%s: %v %q, want %v %q", c.name, worst.Verdict, worst.Read, c.want, c.read)
		}
		if (c.want == Warn || c.want == Fail) && worst.Fix == "" {
			t.Errorf("%s: no fix", c.name)
		}
	}
}

const (
	offloadedBond = "cases/mlx5-bond-offloaded"
	twoCardBond   = "cases/mlx5-bond-two-cards"
	twoCards      = "base/mlx5-two-cards"
	bondingDir    = "sys/class/net/bond0/bonding/"

	// vlanOnBond moves the address of mlx5_0 to a VLAN.
	vlanOnBond = `sys/class/net/bond0.100/mtu = 9000
sys/class/net/bond0.100/uevent = DEVTYPE=vlan
sys/class/net/bond0.100/lower_bond0 -> ../bond0
sys/class/infiniband/mlx5_0/ports/1/gid_attrs/ndevs/3 = bond0.100
`
	// secondCardIdle leaves mlx5_1 without an address, as the standby member of a bond is.
	secondCardIdle = "sys/class/infiniband/mlx5_1/ports/1/gids x\n"
)

func TestBondsThatCannotCarryRoCEFail(t *testing.T) {
	mode := func(m string) string { return bondingDir + "mode = " + m }
	policy := func(p string) string { return bondingDir + "xmit_hash_policy = " + p }
	runLinkCases(t, "port.bond", []linkCase{
		{name: "no bond", fixture: twoCards},
		{name: "802.3ad", fixture: offloadedBond, want: Pass},
		{name: "balance-xor", fixture: offloadedBond, tree: mode("balance-xor 2\n") + bondingDir + "ad_num_ports =", want: Pass},
		{name: "encap3+4", fixture: offloadedBond, tree: policy("encap3+4 4"), want: Pass},
		{name: "a VLAN on a good bond", fixture: offloadedBond, tree: vlanOnBond, want: Pass},

		{name: "two cards", fixture: twoCardBond, want: Fail, read: "mlx5_0/1 and mlx5_1/1"},
		{name: "two cards, one named", fixture: twoCardBond, env: []string{"OBJ_RDMA_DEVICES=mlx5_1"}, want: Fail},
		{name: "two cards, one without GIDs", fixture: twoCardBond, tree: secondCardIdle, want: Fail, read: "several RDMA devices"},
		{name: "a VLAN on two cards", fixture: twoCardBond, want: Fail, read: "bond0 spreads",
			tree: vlanOnBond + "sys/class/infiniband/mlx5_1/ports/1/gid_attrs/ndevs/3 = bond0.100"},
		{name: "a VLAN on round robin", fixture: offloadedBond, tree: vlanOnBond + mode("balance-rr 0"), want: Fail, read: "balance-rr"},
		{name: "broadcast", fixture: offloadedBond, tree: mode("broadcast 3"), want: Fail, read: "broadcast"},
		{name: "balance-tlb", fixture: offloadedBond, tree: mode("balance-tlb 5"), want: Fail, read: "balance-tlb"},
		{name: "balance-alb", fixture: offloadedBond, tree: mode("balance-alb 6"), want: Fail, read: "balance-alb"},
		{name: "a member without RDMA", fixture: offloadedBond, kernel: "ens1f1np1 driver ixgbe 1 1 0000:5e:00.0", want: Fail, read: "without RDMA: ens1f1np1"},
		{name: "no aggregator", fixture: offloadedBond, tree: bondingDir + "ad_num_ports = 0", want: Fail, read: "no active aggregator"},

		{name: "active-backup", fixture: offloadedBond, tree: mode("active-backup 1"), want: Warn, read: "one link at a time"},
		{name: "active-backup on two cards", fixture: twoCardBond, tree: secondCardIdle + mode("active-backup 1"), want: Warn, read: "failover"},
		{name: "layer2", fixture: offloadedBond, tree: policy("layer2 0"), want: Warn, read: "layer2"},
		{name: "layer2+3", fixture: offloadedBond, tree: policy("layer2+3 2"), want: Warn, read: "layer2+3"},
		{name: "no LACP on the switch", fixture: offloadedBond, tree: bondingDir + "ad_num_ports = 1", want: Warn, read: "1 of 2"},
		{name: "one member", fixture: offloadedBond, tree: bondingDir + "slaves = ens1f0np0", want: Warn, read: "one member"},

		{name: "unreadable mode", fixture: offloadedBond, tree: bondingDir + "mode ! EACCES", want: Unknown},
		{name: "unreadable policy", fixture: offloadedBond, tree: bondingDir + "xmit_hash_policy ! EACCES", want: Unknown},
		{name: "unreadable member", fixture: offloadedBond, kernel: "ens1f1np1 driver ! EPERM", want: Unknown},
		{name: "two cards and an unreadable mode", fixture: twoCardBond, tree: bondingDir + "mode ! EACCES", want: Fail},
	})
}

func TestABondThatServesOnlyClientsIsJudgedToo(t *testing.T) {
	// mlx5_0 carries shards. mlx5_1 is in a round-robin bond with a card that has no RDMA.
	const tree = `sys/class/infiniband/mlx5_1/ports/1/gid_attrs/ndevs/3 = bond0
sys/class/net/eth0/operstate = up
cd sys/class/net/bond0/bonding/
slaves = ens2f0np0 eth0
mode = balance-rr 0`
	const rails = "OBJ_RDMA_DEVICES=mlx5_0"
	runLinkCases(t, "port.bond", []linkCase{
		{name: "named", fixture: twoCards, tree: tree, env: []string{rails, "OBJ_S3_RDMA_DEVICES=mlx5_1"}, want: Fail},
		{name: "a lossy front end", fixture: twoCards, tree: tree, env: []string{rails}, want: Warn},
		{name: "left out", fixture: twoCards, tree: tree, env: []string{rails, "OBJ_S3_RDMA_DEVICES=mlx5_0"}},
	})
}

func TestOneAddressOnTwoPortsIsFound(t *testing.T) {
	runLinkCases(t, "port.address", []linkCase{
		{name: "two addresses", fixture: twoCards},
		{name: "two interfaces", fixture: "cases/mlx5-one-address", want: Warn, read: "192.168.10.11 is on mlx5_0/1 and mlx5_1/1"},
		{name: "a team or bridge", fixture: twoCardBond, tree: "sys/class/net/bond0/bonding x", want: Fail},
		{name: "a bond, which port.bond reports", fixture: twoCardBond},
	})
}

func TestInterfacesInOneSubnetNeedARPSettings(t *testing.T) {
	const shared, conf = "ens2f0np0 addr 192.168.10.12/24", "cd proc/sys/net/ipv4/conf/\n"
	const good = conf + "all/arp_ignore = 1\nall/arp_announce = 2\n"
	runLinkCases(t, "port.arp", []linkCase{
		{name: "two subnets", fixture: twoCards},
		{name: "two VRFs", fixture: twoCards, kernel: shared, tree: "sys/class/net/ens2f0np0/master -> ../blue"},
		{name: "the defaults", fixture: twoCards, kernel: shared, want: Fail, read: "arp_ignore=0"},
		{name: "set for all", fixture: twoCards, kernel: shared, tree: good, want: Pass},
		{name: "set for each", fixture: twoCards, kernel: shared, want: Pass,
			tree: conf + "ens1f0np0/arp_ignore = 1\nens2f0np0/arp_ignore = 2\nens1f0np0/arp_announce = 2\nens2f0np0/arp_announce = 2"},
		{name: "set for one", fixture: twoCards, kernel: shared, tree: conf + "ens1f0np0/arp_ignore = 1", want: Fail, read: "ens2f0np0 has"},
		{name: "a neighbour without RDMA", fixture: twoCards, kernel: shared, tree: "sys/class/infiniband/mlx5_1 x", want: Fail},
		{name: "no arp_announce", fixture: twoCards, kernel: shared, tree: conf + "all/arp_ignore = 1", want: Warn, read: "arp_announce=0"},
		{name: "arp_filter", fixture: twoCards, kernel: shared, tree: conf + "all/arp_filter = 1", want: Warn, read: "arp_filter"},
		{name: "strict rp_filter", fixture: twoCards, kernel: shared, tree: good + "ens2f0np0/rp_filter = 1", want: Warn, read: "rp_filter=1"},
		{name: "loose rp_filter", fixture: twoCards, kernel: shared, tree: good + "ens2f0np0/rp_filter = 1\nall/rp_filter = 2", want: Pass},
		{name: "unreadable", fixture: twoCards, kernel: shared, tree: conf + "all/arp_ignore ! EACCES", want: Unknown},
	})
}

func TestAVirtualFunctionHasTheOrderingOfItsPhysicalFunction(t *testing.T) {
	const virtual = "cd sys/devices/pci0000:16/0000:16:02.0/0000:17:00.0/\nconfig % 4096 34:60 60:1000 68:0000\n"
	runLinkCases(t, "pcie.relaxed-ordering", []linkCase{
		{name: "enabled", fixture: "base/mlx5", tree: virtual + "physfn/config % 4096 34:60 60:1000 68:1020", want: Pass},
		{name: "disabled", fixture: "base/mlx5", tree: virtual + "physfn/config % 4096 34:60 60:1000 68:0020", want: Warn},
	})
}

func TestABondCountsAtTheRateOfItsActiveMembers(t *testing.T) {
	for _, c := range []struct {
		tree, rate string
		mbps       int64
	}{
		{"", "200 Gb/sec (bond)", 200_000},
		{vlanOnBond, "200 Gb/sec (bond)", 200_000},
		{bondingDir + "mode = active-backup 1\nsys/class/net/bond0/speed = 100000", "100 Gb/sec (4X EDR)", 100_000},
	} {
		f, h := linkCase{fixture: offloadedBond, tree: c.tree}.host(t)
		d := h.Device[0]
		if rate, mbps := d.Port[0].rate().Value, portSample(h, d, d.Port[0], h.Taken, f.opt).LineMbps; rate != c.rate || mbps != c.mbps {
			t.Errorf("%q: %s and %d Mbit/s, want %s and %d", c.tree, rate, mbps, c.rate, c.mbps)
		}
	}
}
