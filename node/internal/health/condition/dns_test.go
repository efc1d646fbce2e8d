package condition_test

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/ident"
	"objstore/node/internal/health/condition"
)

func TestStatusBlamesDNSOnlyWhenItIsTheCause(t *testing.T) {
	const why = "DNS lookup of n3.test failed: no such name"
	lookup := func(from ident.Node, known bool, broken ...condition.Link) func(*sim) {
		return func(s *sim) {
			s.reports[from] = func(r *condition.Report) {
				r.Unresolved, r.Broken = []condition.Unresolved{{Peer: 3, Why: why, Known: known}}, broken
			}
		}
	}
	for name, tc := range map[string]struct {
		change func(*sim)
		n3     string // what gossip says of it, if it does not answer
		line   string
		advice string
		lacks  string
	}{
		"the link works": {lookup(2, true), "", "HEALTHY", "node n2 cannot resolve the host name of node n3 (" + why + ")", "firewall"},
		"the link is relayed": {lookup(2, false, relayed(3)), "",
			"DEGRADED: node n2 cannot resolve the host name of node n3\n", "/etc/resolv.conf on node n2", "firewall"},
		"the asked node has no path": {lookup(1, false), admin.StateAlive,
			"DEGRADED: node n1 cannot resolve the host name of node n3", "/etc/resolv.conf on node n1", "internode port"},
		"the link is cut too":  {lookup(2, true, relayed(3)), "", "DEGRADED: the link between nodes n2 and n3 is broken", "firewall", "may fail"},
		"the node is down too": {lookup(1, false), admin.StateDead, "DEGRADED: node n3 is down\n", "Start node n3", "may fail"},
	} {
		s := caseSim(t, tc.change)
		if tc.n3 != "" {
			s.silent[3] = tc.n3
		}
		text := s.text()
		if !strings.HasPrefix(text, tc.line) || !strings.Contains(text, tc.advice) || !strings.Contains(text, why) || strings.Contains(text, tc.lacks) {
			t.Errorf("%s: want %q, %q and the cause, without %q:\n%s", name, tc.line, tc.advice, tc.lacks, text)
		}
	}
}
