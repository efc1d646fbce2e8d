package mover

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

func tokenAt(address string) rdma.Token {
	return rdma.Token{Kind: rdma.DC, GRH: true, GID: netip.MustParseAddr(address).As16(), Size: 1}
}

func TestATokenMayNameTheRequestersMemoryOnly(t *testing.T) {
	node := func(a netip.Addr) bool {
		return a == netip.MustParseAddr("10.0.0.1") || a == netip.MustParseAddr("fd00::1")
	}
	own := Rule{}
	network := Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("fe80::/10")}} // a list that is too wide opens no link-local address
	local := Rule{Local: true}
	for _, c := range []struct {
		name   string
		rule   Rule
		memory string
		remote string
		reason string // "": served
		denied bool
	}{
		{"its own", own, "10.0.0.7", "10.0.0.7:40000", "", false},
		{"its own, on a connection of both families", own, "10.0.0.7", "[::ffff:10.0.0.7]:40000", "", false},
		{"its own, IPv6", own, "fd00::7", "[fd00::7]:40000", "", false},
		{"its own, IPv6 with a zone", own, "fd00::7", "[fd00::7%eth0]:40000", "", false},
		{"somebody else's", own, "10.0.0.8", "10.0.0.7:40000", ReasonAddress, true},
		{"a node's", own, "10.0.0.1", "10.0.0.7:40000", ReasonNodeAddress, true},
		{"a node's, asked from there", own, "10.0.0.1", "10.0.0.1:40000", ReasonNodeAddress, true},
		{"a node's, asked from there, where that is allowed", local, "10.0.0.1", "10.0.0.1:40000", "", false},
		{"a node's, asked from elsewhere, where nodes are allowed", local, "10.0.0.1", "10.0.0.7:40000", ReasonAddress, true},
		{"loopback", local, "127.0.0.1", "127.0.0.1:40000", ReasonAddress, true},
		{"loopback, IPv6", local, "::1", "[::1]:40000", ReasonAddress, true},
		{"multicast", own, "224.0.0.1", "224.0.0.1:40000", ReasonAddress, true},
		{"broadcast", own, "255.255.255.255", "10.0.0.7:40000", ReasonAddress, true},
		{"nobody", own, "::", "10.0.0.7:40000", ReasonAddress, true},
		{"no address of the requester", own, "10.0.0.7", "@", ReasonAddress, true},
		{"in a listed network", network, "10.1.2.3", "10.0.0.7:40000", "", false},
		{"in no listed network", network, "10.2.2.3", "10.0.0.7:40000", ReasonAddress, true},
		{"its own, beside listed networks", network, "10.0.0.7", "10.0.0.7:40000", "", false},
		{"a node's in a listed network", Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}, "10.0.0.1", "10.0.0.7:40000", ReasonNodeAddress, true},
		{"a link-local address in a listed network", network, "fe80::5", "10.0.0.7:40000", ReasonAddress, true},
	} {
		token := tokenAt(c.memory)
		got := c.rule.judge(&token, c.remote, false, node)
		switch {
		case c.reason == "" && got != nil:
			t.Errorf("%s: refused with %v", c.name, got)
		case c.reason != "" && (got == nil || got.Reason != c.reason || got.Denied != c.denied):
			t.Errorf("%s: %v, expected %s, denied %v", c.name, got, c.reason, c.denied)
		}
	}
}

func TestTokensWhoseMemoryCannotBeJudgedAreDeclined(t *testing.T) {
	node := func(netip.Addr) bool { return false }
	lid := tokenAt("10.0.0.7")
	lid.GRH = false
	if no := (&Rule{}).judge(&lid, "10.0.0.7:1", false, node); no == nil || no.Reason != ReasonLID || no.Denied {
		t.Errorf("by LID: %v", no)
	}
	// A requester that shows its own GID, or a listed one, beside somebody else's LID.
	listed := Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}
	for name, rule := range map[string]Rule{"its own": {}, "listed": listed} {
		own := tokenAt("10.0.0.7")
		own.LID = 5
		if no := rule.judge(&own, "10.0.0.7:1", true, node); no == nil || no.Reason != ReasonLID || no.Denied {
			t.Errorf("GID %s at a LID on InfiniBand: %v", name, no)
		}
		if no := rule.judge(&own, "10.0.0.7:1", false, node); no != nil {
			t.Errorf("GID %s, where a LID means nothing: %v", name, no)
		}
	}
}

func TestMemoryAtAProxyIsDeclined(t *testing.T) {
	listed := Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}}
	for _, c := range []struct {
		rule     *Rule
		memory   string
		proxied  bool
		declined bool
	}{
		{&Rule{}, "10.0.0.7", false, false},
		{&Rule{}, "10.0.0.7", true, true},
		{&listed, "10.0.0.7", true, true},
		{&listed, "10.1.0.7", true, false},
	} {
		s := New(*c.rule, Deps{Node: func(netip.Addr) bool { return false }, Event: func(Event) {}})
		s.keeper = &fakeKeeper{order: brokenOrder{}, gid: netip.MustParseAddr(c.memory).As16()}
		r := &rdma.ConnectRequest{Remote: "10.0.0.7:1", Proxied: c.proxied, AccessKey: "key", Side: rdma.Side{GID: netip.MustParseAddr(c.memory).As16()}}
		_, err := s.Connect(t.Context(), r)
		var no *rdma.Refusal
		if errors.As(err, &no) != c.declined || c.declined && (no.Reason != ReasonProxy || no.Denied) {
			t.Errorf("a connection: %+v: %v", c, err)
		}
		transfer := connectionTransfer()
		transfer.Proxied = c.proxied
		if _, err := s.Accept(t.Context(), transfer); errors.As(err, &no) != c.declined || c.declined && no.Reason != ReasonProxy {
			t.Errorf("a token of a connection: %+v: %v", c, err)
		}
		transfer = &rdma.Transfer{Token: tokenAt(c.memory), Remote: "10.0.0.7:1", Proxied: c.proxied}
		if no := s.judge(transfer, false); (no != nil) != c.declined || c.declined && no.Reason != ReasonProxy {
			t.Errorf("a token: %+v: %v", c, no)
		}
	}
}

func TestAnOrderThatCarriesALIDIsDeclinedOnInfiniBand(t *testing.T) {
	listed := Rule{Network: true, Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}
	order := tokenOf(dc.Peer{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.7")), Global: true, LID: 5})
	if no := listed.judge(&order, "10.0.0.7:1", true, func(netip.Addr) bool { return false }); no == nil || no.Reason != ReasonLID {
		t.Errorf("%v", no)
	}
}

func TestEveryCauseSaysWhatToDo(t *testing.T) {
	for _, c := range []Cause{CauseMTU, CauseNoAnswer, CauseAccess, CauseReceive, CauseStopped, CauseLate} {
		if c.Hint(1024) == "" {
			t.Errorf("%s has no hint", c)
		}
	}
	if !strings.Contains(CauseMTU.Hint(1024), "1024") {
		t.Error("the MTU is not named")
	}
}
