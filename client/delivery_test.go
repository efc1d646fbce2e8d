package client

import "testing"

// A transportNode writes nothing, so each of its reads over RC reports bytes that never arrive.

func TestAReadThatDoesNotArriveUsesHTTPUntilTheRetest(t *testing.T) {
	n := &transportNode{}
	c := transportClient(t, Config{Transport: TransportRC}, n)
	expectReads(t, c, "not_delivered not_delivered")
	n.expect(t, "connect rc? rc http http")
	if status := c.Nodes()[0]; status.Avoided || status.Failures > 0 {
		t.Errorf("the node has the status %+v", status)
	}
}

func TestAReadThatDoesNotArriveTriesTheOtherPathsFirst(t *testing.T) {
	lossy, good := &transportNode{dc: reasonSelfTest}, &transportNode{}
	c := transportClient(t, Config{Retries: 1}, lossy, good)
	expectReads(t, c, "rdma")
	lossy.expect(t, "dc? connect rc? rc")
	good.expect(t, "dc")
}
