package fabric

import (
	"strings"
	"testing"

	"objstore/internal/oerr"
)

// edited is a healthy ConnectX with some lines of the kernel and the tree replaced.
func edited(t testing.TB, base, kernel, tree string) *fixture {
	t.Helper()
	f := loadFixture(t, "testdata/base/"+base+".txtar")
	if err := f.kernel(kernel); err != nil {
		t.Fatal(err)
	}
	if err := f.tree(tree); err != nil {
		t.Fatal(err)
	}
	return f
}

const noTrustFile = "sys/class/net/ens1f0np0/qos x"

func TestTheLosslessClassFollowsFromPFCTrustAndTheDSCPMap(t *testing.T) {
	for _, c := range []struct {
		name, kernel, tree string
		want               Class
	}{
		{"as configured", "", "", Class{Priority: 3, DSCP: 26, TrafficClass: 106, ServiceLevel: 3}},
		{"trust inferred from the map", "", noTrustFile, Class{Priority: 3, DSCP: 26, TrafficClass: 106, ServiceLevel: 3}},
		{"the only DSCP of the priority", "ens1f0np0 pfc cap=8 en=5\nens1f0np0 dscp 26=3 46=5", "", Class{Priority: 5, DSCP: 46, TrafficClass: 186, ServiceLevel: 5}},
		{"of two priorities, the one of UDP 4791", "ens1f0np0 pfc cap=8 en=3,4\nens1f0np0 dscp 26=3 34=4\nens1f0np0 app 3 4791 4", "", Class{Priority: 4, DSCP: 34, TrafficClass: 138, ServiceLevel: 4}},
		{"of two priorities, that of DSCP 26", "ens1f0np0 pfc cap=8 en=3,4", "", Class{Priority: 3, DSCP: 26, TrafficClass: 106, ServiceLevel: 3}},
		{"of two priorities, the one with a DSCP", "ens1f0np0 pfc cap=8 en=3,4\nens1f0np0 dscp 24=3", "", Class{Priority: 3, DSCP: 24, TrafficClass: 98, ServiceLevel: 3}},
	} {
		got, err := edited(t, "mlx5", c.kernel, c.tree).system().LosslessClass(t.Context(), "ens1f0np0")
		if err != nil || got != c.want {
			t.Errorf("%s: %+v, %v; want %+v", c.name, got, err, c.want)
		}
	}
}

func TestAClassThatIsAmbiguousOrMissingIsRefusedWithItsFix(t *testing.T) {
	for _, c := range []struct {
		name, iface, kernel, tree string
		kind                      oerr.Kind
		want                      string
	}{
		{"no PFC", "", "ens1f0np0 pfc cap=8 en=", "", oerr.InvalidArgument, "lossy (objstore pfc-check host prints the fix)"},
		{"PFC everywhere", "", "ens1f0np0 pfc cap=8 en=0,1,2,3,4,5,6,7", "", oerr.InvalidArgument, "all 8 priorities"},
		{"PFC on 0", "", "ens1f0np0 pfc cap=8 en=0", "", oerr.InvalidArgument, "unmarked traffic"},
		{"two priorities", "", "ens1f0np0 pfc cap=8 en=4,6", "", oerr.InvalidArgument, "priorities 4, 6"},
		{"no DSCP", "", "ens1f0np0 pfc cap=8 en=2\nens1f0np0 dscp 26=3", "", oerr.InvalidArgument, "no DSCP maps to priority 2"},
		{"eight DSCPs without 26", "", "ens1f0np0 pfc cap=8 en=4\nens1f0np0 dscp 32=4 33=4 34=4", "", oerr.InvalidArgument, "DSCPs 32–34"},
		{"PCP without a tag", "", "", "sys/class/net/ens1f0np0/qos/trust = pcp", oerr.InvalidArgument, "trusts PCP"},
		{"no dcbnl", "", "ens1f0np0 dcb ! EOPNOTSUPP", "", oerr.NotImplemented, "106 for DSCP 26"},
		{"no PFC attribute", "", "ens1f0np0 pfc none", "", oerr.NotImplemented, "106 for DSCP 26"},
		{"dcbnl fails", "", "ens1f0np0 dcb ! EAGAIN", "", oerr.Unavailable, "could not be read"},
		{"no such interface", "eth9", "", "", oerr.Unavailable, "eth9"},
		{"no name of an interface", "../lo", "", "", oerr.Unavailable, "expected the name"},
	} {
		iface := c.iface
		if iface == "" {
			iface = "ens1f0np0"
		}
		_, err := edited(t, "mlx5", c.kernel, c.tree).system().LosslessClass(t.Context(), iface)
		if !oerr.Is(err, c.kind) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v (%v); want %v with %q", c.name, err, oerr.KindOf(err), c.kind, c.want)
		}
	}
}

// bondTree is a bond of the first interface and a second one, with a VLAN on it.
const bondTree = `cd sys/class/net/
bond0/operstate = up
bond0/mtu = 9000
bond0/speed = 200000
bond0/bonding/slaves = ens1f0np0 ens1f1np1
bond0/uevent = INTERFACE=bond0
ens1f1np1/operstate = up
ens1f1np1/mtu = 9000
ens1f1np1/uevent = INTERFACE=ens1f1np1
bond0.100/operstate = up
bond0.100/mtu = 9000
bond0.100/uevent = DEVTYPE=vlan\nINTERFACE=bond0.100
bond0.100/lower_bond0 -> ../bond0
cd proc/net/vlan/
bond0.100 = bond0.100  VID: 100	 REORDER_HDR: 1\nDevice: bond0\nINGRESS priority mappings: 0:0\n EGRESS priority mappings: 3:3`

const secondSlave = "ens1f1np1 pfc cap=8 en=3\nens1f1np1 dscp 26=3\n"

func TestBondsAndVLANsAreFollowedToTheInterfacesBelow(t *testing.T) {
	f := edited(t, "mlx5", secondSlave, bondTree)
	want := Class{Priority: 3, DSCP: 26, TrafficClass: 106, ServiceLevel: 3}
	for _, name := range []string{"bond0", "bond0.100"} {
		if got, err := f.system().LosslessClass(t.Context(), name); err != nil || got != want {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	f = edited(t, "mlx5", "ens1f1np1 pfc cap=8 en=4\nens1f1np1 dscp 34=4", bondTree)
	if _, err := f.system().LosslessClass(t.Context(), "bond0"); err == nil || !strings.Contains(err.Error(), "the same on all slaves") {
		t.Errorf("slaves that differ: %v", err)
	}
	f = edited(t, "mlx5", "ens1f0np0 dscp none\nens1f1np1 pfc cap=8 en=3", bondTree+"\ncd \n"+noTrustFile)
	got, err := f.system().LosslessClass(t.Context(), "bond0.100")
	if tagged := (Class{Priority: 3, DSCP: -1, ServiceLevel: 3, Tagged: true}); err != nil || got != tagged {
		t.Errorf("PCP on a VLAN: %+v, %v", got, err)
	}
	loop := edited(t, "mlx5", "", bondTree+"\ncd \nsys/class/net/bond0/bonding/slaves = bond0.100")
	if _, err := loop.system().LosslessClass(t.Context(), "bond0"); err == nil || !strings.Contains(err.Error(), "levels below") {
		t.Errorf("a loop: %v", err)
	}
}

// TestThisKernelAnswers asks the kernel that runs: whatever it says about lo is an answer, not a hang or a wrong class.
func TestThisKernelAnswers(t *testing.T) {
	c, err := LosslessClass(t.Context(), "lo")
	if err == nil {
		t.Fatalf("lo has a lossless class: %+v", c)
	}
	t.Log(err)
	if _, err := LosslessClass(t.Context(), "no-such-if"); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("an interface that is not there: %v", err)
	}
}
