package mover

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard/dc"
)

func TestADenialNamesBothAddressesAndTheSettings(t *testing.T) {
	const networks = "OBJ_S3_RDMA_PEER=network OBJ_S3_RDMA_NETWORKS="
	const proxies = " (unless clients use a proxy, add OBJ_S3_RDMA_PROXIES=none too; without it, transfers end after 5 s, queueing included)"
	node := func(a netip.Addr) bool { return a.String() == "10.1.0.1" }
	listed := Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}}
	for _, c := range []struct {
		rule                        Rule
		memory, requester, settings string
	}{
		{Rule{}, "10.2.0.7", "10.0.0.7", networks + "10.2.0.7/32" + proxies},
		{Rule{NoProxies: true}, "10.2.0.7", "10.0.0.7", networks + "10.2.0.7/32"},
		{listed, "fd00::7", "10.0.0.7", networks + "10.1.0.0/16,fd00::7/128" + proxies},
		{Rule{}, "10.1.0.1", "10.1.0.1", "OBJ_S3_RDMA_LOCAL=allow"},
		{listed, "10.1.0.1", "10.0.0.7", "OBJ_S3_RDMA_LOCAL=allow" + proxies},
		{Rule{}, "10.1.0.1", "10.0.0.7", "OBJ_S3_RDMA_LOCAL=allow " + networks + "10.1.0.1/32" + proxies},
	} {
		no := c.rule.judgeGID(tokenAt(c.memory).GID, c.requester+":1", node)
		if no == nil || !no.Denied || !strings.Contains(no.Advice, "at "+c.memory) || !strings.Contains(no.Advice, "from "+c.requester) ||
			!strings.HasSuffix(no.Advice, ": "+c.settings) {
			t.Errorf("%+v: %v", c, no)
		}
	}
}

func TestALinkLocalDenialNamesTheCuObjectSetting(t *testing.T) {
	no := (&Rule{}).judgeGID(tokenAt("fe80::5").GID, clientAt, nil)
	if no == nil || !no.Denied || !strings.Contains(no.Advice, "not the device name, in rdma_dev_addr_list") {
		t.Errorf("%v", no)
	}
}

func TestTrustingInfiniBandLeavesTheEthernetGuardInPlace(t *testing.T) {
	for _, c := range []struct {
		trusted, infiniBandPort, grh bool
		lid                          uint16
		gid, reason                  string
	}{
		{true, true, true, 5, "fe80::5", ""},
		{true, true, false, 5, "::", ""},
		{true, true, true, 0xc001, "fe80::5", ReasonLID},
		{true, true, true, 0, "10.0.0.8", ReasonAddress},
		{true, true, false, 0, "10.0.0.8", ReasonLID},
		{true, false, true, 5, "10.0.0.8", ReasonAddress},
		{true, false, false, 5, "10.0.0.8", ReasonLID},
		{true, false, true, 5, "fd00::8", ReasonLID},
		{false, true, true, 5, "fe80::5", ReasonLID},
		{false, false, true, 5, "fe80::5", ReasonLID},
	} {
		token, reason := tokenAt(c.gid), ""
		token.LID, token.GRH = c.lid, c.grh
		if no := (&Rule{InfiniBand: c.trusted}).judge(&token, clientAt, c.infiniBandPort, func(netip.Addr) bool { return false }); no != nil {
			reason = no.Reason
		}
		if reason != c.reason {
			t.Errorf("%+v: reason %q", c, reason)
		}
	}
}

func TestAnInfiniBandConnectionNeedsTheSettingAndAPort(t *testing.T) {
	request := &rdma.ConnectRequest{Remote: clientAt, GRH: true, Side: rdma.Side{GID: tokenAt("fe80::5").GID, LID: 5}}
	for _, c := range []struct {
		trusted bool
		keeper  keeper
	}{{false, nil}, {false, &fakeKeeper{}}, {true, &fakeKeeper{err: dc.ErrDown}}} {
		s, _ := connectionServer(c.keeper)
		s.rule.InfiniBand = c.trusted
		_, err := s.Connect(t.Context(), request)
		if no := refusalOf(t, err); no.Reason != ReasonLID || no.Denied || !strings.Contains(no.Advice, "OBJ_S3_RDMA_INFINIBAND=trusted") {
			t.Errorf("%+v: %v", c, no)
		}
	}
	k := &fakeKeeper{}
	s, _ := connectionServer(k)
	s.rule.InfiniBand = true
	if _, err := s.Connect(t.Context(), request); err != nil || k.side.LID != 5 || !k.side.Global {
		t.Errorf("connected to %+v: %v", k.side, err)
	}
}

func TestOnlyALackOfCapacityIsOverload(t *testing.T) {
	for _, c := range []struct {
		err      error
		reason   string
		overload bool
	}{
		{dc.ErrBusy, ReasonBusy, true}, {dc.ErrStaging, ReasonStaging, true}, {dc.ErrLate, ReasonLate, true}, {rc.ErrTooMany, ReasonLimit, true},
		{dc.ErrDown, ReasonPortDown, false}, {dc.ErrUnreachable, ReasonUnreachable, false}, {errors.Join(dc.ErrDown, dc.ErrSelfTest), ReasonSelfTest, false},
	} {
		s, _ := connectionServer(&fakeKeeper{err: c.err})
		_, acceptErr := s.Accept(t.Context(), connectionTransfer())
		_, connectErr := connectFrom(s, "10.0.0.7")
		for _, err := range []error{acceptErr, connectErr} {
			if no := refusalOf(t, err); no.Reason != c.reason || no.Overload != c.overload {
				t.Errorf("%v: reason %s, overload %v", c.err, no.Reason, no.Overload)
			}
		}
	}
}
