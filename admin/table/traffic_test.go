package table

import (
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

func someTraffic() admin.Traffic {
	return admin.Traffic{StepSeconds: 2,
		Samples: []admin.TrafficSample{{Time: time.Unix(3600, 0).UTC(), Nodes: 1, ReceivedBytes: 3 << 20, Requests: 1.5, Writes: admin.Latency{Count: 3, P50Seconds: 0.0123, P99Seconds: 2.5}}},
		Nodes: []admin.NodeTraffic{
			{Node: 1, Name: "n1", ClientRDMA: admin.Flow{TotalBytes: 5 << 30, BytesPerSecond: 3 << 20}, Peers: []admin.PeerTraffic{{Node: 2, TCP: admin.Flow{TotalBytes: 2048, BytesPerSecond: 0}}, {Node: 3, RDMA: admin.Flow{TotalBytes: 1 << 30, BytesPerSecond: 1024}}},
				Fallbacks: []admin.ReasonCount{{Reason: "stalled", Total: 7, Recent: 0}}, Declines: []admin.ReasonCount{{Reason: "window", Total: 2, Recent: 1}}, Failures: []admin.ReasonCount{{Reason: "mtu", Total: 4, Recent: 3}}},
			{Node: 3, Name: "n3", Error: "no answer\nwithin 1s"}}}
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
	if err := VerboseTraffic(&out, &traffic); err != nil || out.String() != want {
		t.Errorf("%v\n%s", err, &out)
	}
}
