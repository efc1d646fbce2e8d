package clientport_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/shard/dc"
	"objstore/shard/rc"
)

// addRoutes gives the test's network namespace the addresses of the Ethernet server ports.
func addRoutes(t *testing.T) {
	t.Helper()
	double.Need(t)
	ip(t, "link add port0 type veth peer name port1")
	t.Cleanup(func() { ip(t, "link del port0") })
	ip(t, "link set port0 up", "link set port1 up", "addr add 10.1.0.1/24 dev port0", "addr add 10.2.0.1/24 dev port0", "addr add 10.1.0.2/24 dev port1")
}

type classifier func(verbs.GIDEntry) dc.Class

func (f classifier) ClassOf(e verbs.GIDEntry) dc.Class { return f(e) }

func TestSourceGIDAndClassFollowTheRoute(t *testing.T) {
	addRoutes(t)
	classes := map[string]dc.Class{"10.1.0.1": {TrafficClass: 106, ServiceLevel: 3}, "10.2.0.1": {TrafficClass: 162, ServiceLevel: 5}, "fd00::1": {TrafficClass: 130, ServiceLevel: 4}}
	eachTransport(t, func(t *testing.T, transport string) {
		s := openServer(t, transport, dc.Config{Classes: classifier(func(e verbs.GIDEntry) dc.Class { return classes[e.GID.Addr().String()] })}, ethernet).awaitUp()
		for to, from := range map[string]string{"10.1.0.9": "10.1.0.1", "10.2.0.9": "10.2.0.1", "fd00::9": "fd00::1"} {
			a, want := s.wire(roceClient(to)), classes[from]
			if got := a.Requester; got.GID.String() != from || got.TrafficClass != want.TrafficClass || got.SL != want.ServiceLevel {
				t.Errorf("to %s: sent from %+v, expected %s with %+v", to, got, from, want)
			}
			if got := a.Responder; transport == "rc" && (got.TrafficClass != want.TrafficClass || got.SL != want.ServiceLevel) {
				t.Errorf("to %s: the client was told to use %+v, expected %+v", to, got, want)
			}
		}
	})
}

// A port on a network of its own would otherwise count as cut off whenever a client there dies.
func TestAPortIsNotJudgedByANodeThatOnlyAnotherPortHasARouteTo(t *testing.T) {
	addRoutes(t)
	s := openServer(t, "dc", dc.Config{}, ethernet, ethernetTwin).awaitUp()
	silentNode := []dc.Peer{{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.2.0.9")), Global: true, Target: 1}}
	for device, want := range map[string]dc.Reach{ethernet: dc.ReachSilent, ethernetTwin: dc.ReachUnknown} {
		if got := s.dc.ProbeWitnesses(t.Context(), device+":1", silentNode); got != want {
			t.Errorf("%s: %d, expected %d", device, got, want)
		}
	}
}

func TestCachedAddressHandlesFollowANewClass(t *testing.T) {
	double.Need(t)
	var class atomic.Uint32
	s := openServer(t, "dc", dc.Config{Classes: classifier(func(verbs.GIDEntry) dc.Class { return dc.Class{TrafficClass: uint8(class.Load())} })}, ethernet).awaitUp()
	check(t, s.serve(roceClient("10.1.0.9")))
	class.Store(106)
	testwait.Until(t, "the new class", func() bool { return s.dc.Stats().Rails[0].Link.Sources[0].TrafficClass == 106 })
	for range 4 {
		if got := s.wire(roceClient("10.1.0.9")).Requester; got.TrafficClass != 106 {
			t.Errorf("sent from %+v", got)
		}
	}
}

func TestTwoPortsInOneSubnetBothServe(t *testing.T) {
	addRoutes(t)
	eachTransport(t, func(t *testing.T, transport string) {
		s := openServer(t, transport, dc.Config{}, ethernet, ethernetTwin).awaitUp()
		used := map[string]bool{}
		for i := 0; i < 64 && len(used) < 2; i++ {
			used[s.wire(roceClient("10.1.0.9")).Requester.Device] = true
		}
		if len(used) != 2 {
			t.Errorf("only %v served", used)
		}
	})
}

func TestInfiniBandIsServedBesideEthernet(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		for _, c := range []struct {
			device         string
			pkey           uint16
			asked, wantGRH bool
		}{{infiniBand, 0x12, false, false}, {infiniBand, 0x8012, true, true}, {infiniBandVF, 0, false, true}} {
			t.Run(fmt.Sprint(c), func(t *testing.T) {
				s := openServer(t, transport, dc.Config{PKey: c.pkey, Classes: dc.Class{ServiceLevel: 9}}, c.device, ethernet).awaitUp()
				got := s.wire(client{device: ibClient, address: "fe80::2:c903:0:5", grh: c.asked}).Requester
				if got.Device != c.device || got.PKey != 0x8012 || got.SL != 9 || got.GRH != c.wantGRH {
					t.Errorf("sent from %+v", got)
				}
				if got := s.wire(roceClient("10.1.0.9")).Requester; got.Device != ethernet {
					t.Errorf("an Ethernet client was served from %+v", got)
				}
			})
		}
	})
}

func TestAPortWithoutFullMembershipSaysSo(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		for pkey, want := range map[uint16]string{0x8099: "partition 0x8099", 0xffff: "limited member"} {
			why := openServer(t, transport, dc.Config{PKey: pkey}, infiniBand).ports()[0].why
			if !strings.Contains(why, want) || !strings.Contains(why, "OBJ_S3_RDMA_PKEY") {
				t.Errorf("P_Key %#x: %q, expected %q and the setting", pkey, why, want)
			}
		}
	})
}

func TestANewLIDEndsConnections(t *testing.T) {
	double.Need(t)
	s := openServer(t, "rc", dc.Config{}, infiniBand).awaitUp()
	conn, _, err := s.rc.Connect(t.Context(), rc.Side{LID: 5, QPN: 1, MTU: verbs.MTUOf(1024), RdAtomic: 1})
	check(t, err)
	setFaults(t, "lid any 9 -1 "+infiniBand)
	testwait.Until(t, "the connection to end", func() bool { return s.rc.Stats().Open == 0 })
	<-conn.Ended()
}

func TestUnusedPortsAreSkipped(t *testing.T) {
	eachTransport(t, func(t *testing.T, transport string) {
		var names []string
		for _, p := range openServer(t, transport, dc.Config{EthernetOnly: true}, ethernet, infiniBand).ports() {
			names = append(names, p.name)
		}
		if got := strings.Join(names, " "); got != ethernet+":1" {
			t.Errorf("opened %s", got)
		}
	})
	if found, err := dc.FindPorts(dc.Config{EthernetOnly: true}); err != nil || len(found.Ports) != 3 || len(found.Skipped) != 4 {
		t.Errorf("all ports: %+v, %v", found, err)
	}
	for _, unfit := range []dc.Port{{Device: ethernet, Number: 2}, {Device: ethernet, Number: 3}, {Device: "absent"}} {
		if _, err := dc.FindPorts(dc.Config{Ports: []dc.Port{{Device: ethernetTwin}, unfit}}); !errors.Is(err, verbs.ErrNoDevice) {
			t.Errorf("naming %+v: %v", unfit, err)
		}
	}
}

func TestDCResourcesFitTheAdapter(t *testing.T) {
	before, err := double.Connects(double.Need(t))
	check(t, err)
	s := openServer(t, "dc", dc.Config{}, ethernet)
	after, err := double.Connects(double.Need(t))
	check(t, err)
	if a, b := after[len(before)].Local, after[len(before)+1].Local; a.Vector == b.Vector || a.Reads != 16 {
		t.Errorf("initiators %+v and %+v, expected different vectors and 16 READs", a, b)
	}
	reference, err := verbs.NewMemory(verbs.MemoryConfig{Size: 1, NUMANode: 0}) // a sandbox may forbid mbind
	check(t, err)
	if s.staging.Memory().Bound() != reference.Bound() {
		t.Error("staging memory is not on the adapter's NUMA node")
	}
	check(t, reference.Close())
}
