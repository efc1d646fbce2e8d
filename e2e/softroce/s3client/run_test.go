package s3client

import (
	"net/http"
	"testing"

	"objstore/internal/test/testwait"
)

// TestS3OverConnections runs everything on one node, in an order that lets an unused connection grow old meanwhile.
func TestS3OverConnections(t *testing.T) {
	needMachine(t)
	testwait.AwaitWithin(t, agentReach, "the agent", func() error {
		_, err := http.Post("http://"+control()+":"+agentPort, "text/plain", nil)
		return err
	})
	n := startNode(t)
	n.bucket(t)
	old := n.leave(t)
	for _, s := range []struct {
		name string
		two  bool // needs two machines
		f    func(t *testing.T)
	}{
		{"bodies of all sizes arrive as they were sent", false, n.bodies},
		{"with RDMA between nodes they are not staged", true, func(t *testing.T) {
			if unstaged := n.metric(t, "objstore_s3_rdma_unstaged_bytes_total"); unstaged <= max(n.metric(t, putBytes), n.metric(t, getBytes)) {
				t.Errorf("%v unstaged bytes, expected more than those of one direction", unstaged)
			}
		}},
		{"an empty object moves nothing", false, n.empty},
		{"a batch lands in a slice of the Go heap", false, n.batch},
		{"read-only memory is uploaded from concurrent slices", false, n.readOnlySlices},
		{"an object is put in parts", false, n.parts},
		{"requests at the same time have connections of their own", false, n.together},
		{"tokens of others are refused", false, n.tokens},
		{"requests for connections are judged", false, n.offers},
		{"a client that expects nothing gets an error", false, n.unexpected},
		{"a client killed in the middle of a PUT leaves nothing", true, n.clientKilled},
		{"a client that stops does not hold the node up", true, n.clientStopped},
		{"a connection nobody uses is ended", true, old.check},
		{"a port that goes down ends connections", true, n.portDown},
		{"a node killed in the middle of a GET is an error", true, n.nodeKilled},
		{"the hardware check passes", false, n.rdmaCheck},
	} {
		t.Run(s.name, func(t *testing.T) {
			if s.two {
				needTwo(t)
			}
			s.f(t)
		})
	}
}
