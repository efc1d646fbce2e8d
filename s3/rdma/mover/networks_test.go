package mover

import (
	"errors"
	"net/netip"
	"testing"

	"objstore/s3/rdma"
)

func TestAUsersNetworksNarrowTheRuleAndNeverWidenIt(t *testing.T) {
	networks := func(prefix string) *rdma.Networks {
		return &rdma.Networks{Prefixes: []netip.Prefix{netip.MustParsePrefix(prefix)}}
	}
	rule := Rule{Network: true, Networks: networks("10.1.0.0/16").Prefixes, InfiniBand: true}
	for _, c := range []struct {
		user   *rdma.Networks
		memory string
		lid    uint16
		reason string
	}{
		{nil, "10.1.2.3", 0, ""},
		{nil, "10.1.2.3", 5, ""},
		{networks("10.1.2.0/24"), "10.1.2.3", 0, ""},
		{networks("10.1.2.0/24"), "10.1.3.3", 0, ReasonUserNetwork},
		{networks("10.1.2.0/24"), "10.0.0.7", 0, ReasonUserNetwork}, // the requester's own address
		{networks("10.1.2.0/24"), "10.1.2.3", 5, ReasonUserNetwork},
		{networks("10.0.0.0/8"), "10.2.0.1", 0, ReasonAddress},
	} {
		gid := netip.MustParseAddr(c.memory).As16()
		s := New(rule, Deps{Node: func(netip.Addr) bool { return false }})
		s.keeper = &fakeKeeper{order: brokenOrder{}, gid: gid}
		expect := func(what string, no *rdma.Refusal) {
			if (no == nil && c.reason != "") || (no != nil && (no.Reason != c.reason || !no.Denied)) {
				t.Errorf("%s: %+v: %v", what, c, no)
			}
		}
		token := tokenAt(c.memory)
		token.LID = c.lid
		expect("a token", s.judge(&rdma.Transfer{Token: token, Remote: clientAt, Networks: c.user}, true))

		_, err := s.Connect(t.Context(), &rdma.ConnectRequest{Remote: clientAt, AccessKey: "key", Side: rdma.Side{GID: gid, LID: c.lid}, Networks: c.user})
		no, _ := errors.AsType[*rdma.Refusal](err)
		expect("a new connection", no)

		if c.lid == 0 && c.reason != ReasonAddress {
			transfer := connectionTransfer()
			transfer.Networks = c.user
			_, err = s.Accept(t.Context(), transfer)
			no, _ = errors.AsType[*rdma.Refusal](err)
			expect("an earlier connection", no)
		}
	}
}
