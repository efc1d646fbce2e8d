package admin

import (
	"context"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/edge/meter"
	"objstore/internal/oerr"
	"objstore/s3/rdma"
)

type trafficNode struct {
	fakeNode
	traffic Traffic
}

func (n *trafficNode) Traffic(context.Context) (Traffic, error) { return n.traffic, nil }

func someTraffic() Traffic {
	return Traffic{StepSeconds: 2,
		Samples: []TrafficSample{{Time: time.Unix(3600, 0).UTC(), Nodes: 1, ReceivedBytes: 3 << 20, Requests: 1.5, Writes: Latency{3, 0.0123, 2.5}}},
		Nodes: []NodeTraffic{
			{Node: 1, Name: "n1", ClientRDMA: Flow{5 << 30, 3 << 20}, Peers: []PeerTraffic{{Node: 2, TCP: Flow{2048, 0}}, {Node: 3, RDMA: Flow{1 << 30, 1024}}},
				Fallbacks: []ReasonCount{{"stalled", 7, 0}}, Declines: []ReasonCount{{"window", 2, 1}}, Failures: []ReasonCount{{"mtu", 4, 3}}},
			{Node: 3, Name: "n3", Error: "no answer\nwithin 1s"}}}
}

func TestTrafficCanOmitThePeers(t *testing.T) {
	_, c := serve(t, &trafficNode{traffic: someTraffic()})
	want := someTraffic()
	want.Nodes[0].Peers = nil
	if got, err := c.TrafficWithoutPeers(t.Context()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("without peers: %+v, %v", got, err)
	}
	if got, err := c.Traffic(t.Context()); err != nil || !reflect.DeepEqual(got, someTraffic()) {
		t.Errorf("with peers: %+v, %v", got, err)
	}
	if err := c.call(t.Context(), "GET", "/v1/traffic", "peers=some", new(Traffic)); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("peers=some: %v", err)
	}
}

func TestEveryRefusalOfRDMACountsAsADecline(t *testing.T) {
	m, err := NewMetrics(prometheus.NewRegistry(), false)
	if err != nil {
		t.Fatal(err)
	}
	for _, outcome := range []string{rdma.Served, rdma.Failed, rdma.S3Error, rdma.Declined, rdma.Denied, rdma.Malformed} {
		m.S3RDMA("GetObject", outcome, "reason")
	}
	if got := m.Meter().Read().Events; !maps.Equal(got, map[meter.Event]uint64{{Kind: meter.Decline, Reason: "reason"}: 3}) {
		t.Errorf("events: %v", got)
	}
}

func TestVerboseTrafficTable(t *testing.T) {
	const want = `TIME (UTC)  NODES  RECEIVED   SENT   REQUESTS/S  ERRORS/S  READ P50  READ P99  WRITE P50  WRITE P99  MOVED
01:00:00    1      3.0 MiB/s  0 B/s  1.5         0.0       -         -         12.3 ms    2.5 s      0 B/s

NODE  CLIENTS BY HTTP  CLIENTS BY RDMA      SHARDS BY TCP    SHARDS BY RDMA
n1    -                3.0 MiB/s (5.0 GiB)  0 B/s (2.0 KiB)  1.0 KiB/s (1.0 GiB)
n3    ?                ?                    ?                ?

NODE  PEER              SHARDS BY TCP    SHARDS BY RDMA
n1    node 2 (removed)  0 B/s (2.0 KiB)  -
n1    n3                -                1.0 KiB/s (1.0 GiB)

NODE  RDMA EVENT              REASON   RECENT  TOTAL
n1    shard fell back to TCP  stalled  0       7
n1    S3 request declined     window   1       2
n1    S3 transfer failed      mtu      3       4

Rates cover 10 seconds, and (totals) count from a node's start.
warning: n3 is not included: no answer within 1s
`
	var out strings.Builder
	traffic := someTraffic()
	if err := traffic.WriteVerbose(&out); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}
