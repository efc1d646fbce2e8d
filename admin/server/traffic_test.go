package server

import (
	"context"
	"net/http"
	"reflect"
	"testing"
	"time"

	"objstore/admin"
)

type trafficNode struct {
	fakeNode
	traffic admin.Traffic
}

func (n *trafficNode) Traffic(context.Context) (admin.Traffic, error) { return n.traffic, nil }

func someTraffic() admin.Traffic {
	return admin.Traffic{StepSeconds: 2,
		Samples: []admin.TrafficSample{{Time: time.Unix(3600, 0).UTC(), Nodes: 1, ReceivedBytes: 3 << 20, Requests: 1.5, Writes: admin.Latency{Count: 3, P50Seconds: 0.0123, P99Seconds: 2.5}}},
		Nodes: []admin.NodeTraffic{
			{Node: 1, Name: "n1", ClientRDMA: admin.Flow{TotalBytes: 5 << 30, BytesPerSecond: 3 << 20}, Peers: []admin.PeerTraffic{{Node: 2, TCP: admin.Flow{TotalBytes: 2048, BytesPerSecond: 0}}, {Node: 3, RDMA: admin.Flow{TotalBytes: 1 << 30, BytesPerSecond: 1024}}},
				Fallbacks: []admin.ReasonCount{{Reason: "stalled", Total: 7, Recent: 0}}, Declines: []admin.ReasonCount{{Reason: "window", Total: 2, Recent: 1}}, Failures: []admin.ReasonCount{{Reason: "mtu", Total: 4, Recent: 3}}},
			{Node: 3, Name: "n3", Error: "no answer\nwithin 1s"}}}
}

func TestTrafficCanOmitThePeers(t *testing.T) {
	srv, c := serve(t, &trafficNode{traffic: someTraffic()})
	want := someTraffic()
	want.Nodes[0].Peers = nil
	if got, err := c.TrafficWithoutPeers(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("without peers: %+v, %v", got, err)
	}
	if got, err := c.Traffic(t.Context()); err != nil || !reflect.DeepEqual(got, someTraffic()) {
		t.Errorf("with peers: %+v, %v", got, err)
	}
	if status := statusFor(t, srv, "GET", "/v1/traffic?peers=some"); status != http.StatusBadRequest {
		t.Errorf("peers=some: status %d, want 400", status)
	}
}
