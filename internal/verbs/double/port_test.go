package double

import (
	"net/netip"
	"os"
	"slices"
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

func gidOf(address string) verbs.GID { return verbs.GIDFromAddr(netip.MustParseAddr(address)) }

func TestDevicesMatchTheirDescription(t *testing.T) {
	dual, bare := open(t, "dual", remoteAll), open(t, "bare", remoteAll)
	if info := dual.dev.Info(); info.NUMANode != 1 || info.Driver != "mlx5_core" || !slices.Equal(info.NetDevs, []string{"lo"}) {
		t.Errorf("%+v", info)
	}
	if first, second := must(dual.dev.Port(1))(t), must(dual.dev.Port(2))(t); first.Mbps != 400_000 || second.Mbps != 100_000 {
		t.Errorf("ports: %+v, %+v", first, second)
	}
	if table := must(dual.dev.GIDs(1))(t); len(table) != 6 || table[3].NetDev != "lo" || table[5].GID != gidOf("fd00::1") {
		t.Errorf("GIDs: %v", table)
	}
	if port := must(bare.dev.Port(1))(t); port.State == verbs.PortActive || !bare.gid.GID.LinkLocal() {
		t.Errorf("%+v with %v, expected a port that is down and has no address", port, bare.gid)
	}
	if _, err := bare.direct.CreateDCI(bare.pd, verbs.DCIConfig{CQ: bare.cq, SendWR: 1, SendSGE: 1}); oerr.KindOf(err) != oerr.NotImplemented {
		t.Errorf("an initiator on a device without DC: %v", err)
	}
}

func TestALinkFaultStopsOnePortInBothDirections(t *testing.T) {
	dual, peer := open(t, "dual", remoteAll), open(t, "mlx5_0", remoteAll)
	expectLink := func(port int, address string, want verbs.Status) {
		t.Helper()
		for _, outbound := range []bool{true, false} {
			a := &rcEnd{side: dual, path: verbs.Path{Port: port, Global: true, GIDIndex: 3, DGID: peer.gid.GID}}
			b := &rcEnd{side: peer, path: verbs.Path{Port: 1, Global: true, GIDIndex: 3, DGID: gidOf(address)}}
			if !outbound {
				a, b = b, a
			}
			connect(t, a, b)
			a.expectWrite(t, b, want)
			check(t, a.qp.Close(), b.qp.Close())
		}
	}
	inject(t, "down any 0 -1 dual:2")
	dual.expectEvent(t, verbs.EventPortError, 2)
	expectLink(1, "10.1.0.1", verbs.StatusSuccess)
	expectLink(2, "10.2.0.1", verbs.StatusRetryExceeded)
	inject(t, "blackhole any 0 -1 dual:1")
	dual.expectEvent(t, verbs.EventPortActive, 2)
	expectLink(1, "10.1.0.1", verbs.StatusRetryExceeded)
	expectLink(2, "10.2.0.1", verbs.StatusSuccess)
}

func TestInfiniBandEnforcesPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		from, to int // P_Key indexes
		want     verbs.Status
	}{
		"two limited members":  {0, 0, verbs.StatusRetryExceeded},
		"limited to full":      {0, 2, verbs.StatusSuccess},
		"full to limited":      {1, 1, verbs.StatusSuccess},
		"different partitions": {1, 2, verbs.StatusRetryExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			a := &rcEnd{side: open(t, "ib0", remoteAll), path: verbs.Path{Port: 1, DLID: 6}, pkeyIndex: c.from}
			b := &rcEnd{side: open(t, "ib1", remoteAll), path: verbs.Path{Port: 1, DLID: 5}, pkeyIndex: c.to}
			connect(t, a, b)
			a.expectWrite(t, b, c.want)
		})
	}
}

func TestDCFollowsTheAddressHandle(t *testing.T) {
	ib2 := gidOf("fe80::2:c903:0:7")
	for name, c := range map[string]struct {
		from, to string
		pkey     int // index at the target
		path     verbs.Path
		want     verbs.Status
	}{
		"RoCE":        {"mlx5_0", "mlx5_1", 0, verbs.Path{Global: true, GIDIndex: 3, DGID: gidOf("10.77.0.2"), TrafficClass: 106, SL: 3}, verbs.StatusSuccess},
		"LID":         {"ib0", "ib1", 2, verbs.Path{DLID: 6, SL: 9}, verbs.StatusSuccess},
		"wrong LID":   {"ib0", "ib1", 2, verbs.Path{DLID: 7}, verbs.StatusRetryExceeded},
		"GRH":         {"ib0", "ib2", 0, verbs.Path{DLID: 7, Global: true, DGID: ib2, TrafficClass: 8}, verbs.StatusSuccess},
		"missing GRH": {"ib0", "ib2", 0, verbs.Path{DLID: 7}, verbs.StatusRetryExceeded},
		"wrong GID":   {"ib0", "ib1", 2, verbs.Path{DLID: 6, Global: true, DGID: ib2}, verbs.StatusRetryExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := open(t, c.from, remoteAll), open(t, c.to, remoteAll)
			dct := must(b.direct.CreateDCT(b.pd, verbs.DCTConfig{CQ: b.cq, Access: remoteAll, Key: testKey, MTU: b.mtu, PKey: c.pkey,
				Path: verbs.Path{Port: 1, GIDIndex: b.gid.Index, Global: true, TrafficClass: 42, SL: 2}}))(t)
			later(t, dct)
			c.path.Port = 1
			ah := must(a.direct.CreateAH(a.pd, c.path))(t)
			later(t, ah)
			check(t, a.initiator(t).Post(verbs.DCWR{Op: verbs.OpRead, Local: must(a.mr.SGE(0, 8))(t), Remote: must(b.mr.Remote(0, 8))(t),
				AH: ah, Target: dct.Num(), Key: testKey}))
			a.expectStatus(t, c.want)
			got := lastAccess(t)
			if r := got.Requester; r.SL != c.path.SL || r.TrafficClass != c.path.TrafficClass || r.GRH != c.path.Global {
				t.Errorf("requester: %+v", r)
			}
			if r := got.Responder; c.want == verbs.StatusSuccess && (r.SL != 2 || r.TrafficClass != 42) {
				t.Errorf("responder: %+v", r)
			}
		})
	}
}

func TestAPortThatRequiresAGRHRefusesOtherPaths(t *testing.T) {
	s := open(t, "ib2", remoteAll)
	before := len(must(Violations(Need(t)))(t))
	dci, attr := s.initiator(t), s.attr()
	attr.Global = false
	check(t, dci.Reset())
	err := dci.Start(attr)
	if violations := must(Violations(Need(t)))(t)[before:]; err == nil || len(violations) != 1 {
		t.Errorf("error %v and violations %q, expected one of each", err, violations)
	}
}

func TestAnInfiniBandPortCanBeRenumbered(t *testing.T) {
	s := open(t, "ib0", remoteAll)
	inject(t, "lid any 9 -1 ib0", "prefix any 0xfec0000000000002 -1")
	s.expectEvent(t, verbs.EventLIDChange, 1)
	s.expectEvent(t, verbs.EventGIDChange, 1)
	if lid, gid := must(s.dev.Port(1))(t).LID, must(s.dev.GIDs(1))(t)[0].GID; lid != 9 || gid != gidOf("fec0::2:2:c903:0:5") {
		t.Errorf("LID %d and GID %v", lid, gid)
	}
	path := os.Getenv("SYSFS_PATH") + "/class/infiniband/ib0/ports/1/lid"
	if lid := string(must(os.ReadFile(path))(t)); lid != "0x9\n" {
		t.Errorf("sysfs shows the LID %q", lid)
	}
}
