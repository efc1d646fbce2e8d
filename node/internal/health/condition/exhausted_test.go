package condition_test

import (
	"syscall"
	"testing"

	"objstore/node/internal/health/condition"
)

func TestANodeWithoutResourcesIsNotTakenForABrokenNetwork(t *testing.T) {
	for errno, want := range map[syscall.Errno][]string{
		syscall.EMFILE:       {"DEGRADED: node n2 is out of open files\n", "Next: Raise LimitNOFILE", "!firewalls"},
		syscall.ENFILE:       {"fs.file-max", "!LimitNOFILE", "!firewalls"},
		syscall.ENOMEM:       {"node n2 is out of kernel memory", "!firewalls"},
		syscall.ENOBUFS:      {"node n2 is out of network buffers", "!firewalls"},
		syscall.ECONNREFUSED: {"Next: Check the network and the firewalls", "!is out of"},
	} {
		s := newSim(t, standard(4))
		s.reports[2] = func(r *condition.Report) {
			r.Broken = []condition.Link{{Peer: 1, Port: "gossip-tcp", Why: "dial tcp: " + errno.Error()}}
		}
		s.reports[3] = func(r *condition.Report) {
			r.Broken = []condition.Link{{Peer: 2, Port: condition.PortInternode, Why: "no answer"}}
		}
		s.shows(want...)
		s.reports[4] = func(r *condition.Report) {
			r.Broken = []condition.Link{{Peer: 1, Port: condition.PortInternode, Why: "no answer"}}
		}
		s.shows("node n4 does not reach node n1")
	}
}
