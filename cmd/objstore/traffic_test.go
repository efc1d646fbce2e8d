package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
)

func storageName(id uint32) string { return fmt.Sprintf("storage-rack1-%02d", 25-id) }

func flow(bytesPerSecond float64) admin.Flow {
	return admin.Flow{TotalBytes: uint64(bytesPerSecond * 50_000), BytesPerSecond: bytesPerSecond}
}

// busyCluster has 24 nodes whose names and numbers disagree. RDMA carries 90 % of the shards of each
// pair, and every list is full.
func busyCluster() *trafficReport {
	r := &trafficReport{Top: &admin.TopRequests{BusiestSeconds: 60}}
	latency := admin.Latency{Count: 1, P50Seconds: 0.1234, P99Seconds: 0.9876}
	r.Samples = slices.Repeat([]admin.TrafficSample{{Time: time.Unix(0, 0), Nodes: 24, ReceivedBytes: 9e10, SentBytes: 9e10,
		Requests: 2e6, MovedBytes: 9e10, Reads: latency, Writes: latency}}, 150)
	for id := uint32(1); id <= 24; id++ {
		n := admin.NodeTraffic{Node: id, Name: storageName(id), ClientHTTP: flow(2e10), ClientRDMA: flow(2e10),
			Fallbacks: []admin.ReasonCount{{Reason: "connecting", Total: 900}}}
		for peer := uint32(1); peer <= 24; peer++ {
			if peer != id {
				n.Peers = append(n.Peers, admin.PeerTraffic{Node: peer, TCP: flow(1e8), RDMA: flow(9e8)})
			}
		}
		r.Nodes = append(r.Nodes, n)
	}
	list := func(name string) admin.Busiest {
		return admin.Busiest{Entries: slices.Repeat([]admin.Load{{Name: name, Requests: 1e6}}, 20)}
	}
	r.Top.Users = list("trainer")
	r.Top.Buckets = list("checkpoints")
	r.Top.Clients = list("10.0.0.1")
	r.Top.Slowest = slices.Repeat([]admin.SlowRequest{{Node: storageName(1), Operation: "GetObject", Seconds: 7}}, 20)
	return r
}

// setFlows changes the traffic of the pairs that match, in both directions.
func (r *trafficReport) setFlows(tcp, rdma float64, match func(a, b uint32) bool) {
	for _, n := range r.Nodes {
		for i, p := range n.Peers {
			if match(n.Node, p.Node) || match(p.Node, n.Node) {
				n.Peers[i].TCP, n.Peers[i].RDMA = flow(tcp), flow(rdma)
			}
		}
	}
}

func TestTrafficOf24NodesFitsAScreenAndShowsBadPairs(t *testing.T) {
	all := func(_, _ uint32) bool { return true }
	pair := func(a, b uint32) bool { return a == 22 && b == 18 }
	const pairWarning = "warning: most shards between storage-rack1-03 and storage-rack1-07 go by TCP"
	for name, c := range map[string]struct {
		change   func(*trafficReport)
		warnings []string
		text     string
	}{
		"healthy": {func(*trafficReport) {}, nil, "Busiest: user trainer, bucket checkpoints, client 10.0.0.1\nSlowest: GetObject on storage-rack1-24 took 7.0 s."},
		"one pair fell back": {func(r *trafficReport) {
			r.setFlows(1e9, 0, pair)
			r.Nodes[21].Fallbacks = append(r.Nodes[21].Fallbacks, admin.ReasonCount{Reason: "stalled", Total: 5, Recent: 5})
		}, []string{pairWarning}, "TOTAL\nstorage-rack1-03 shard fell back to TCP stalled 5 5\nstorage-rack1-24, storage-rack1-23 and 22 more"},
		"the load has ended": {func(r *trafficReport) {
			r.setFlows(1e9, 0, pair)
			for _, n := range r.Nodes {
				for i := range n.Peers {
					n.Peers[i].TCP.BytesPerSecond, n.Peers[i].RDMA.BytesPerSecond = 0, 0
				}
			}
		}, []string{pairWarning}, ""},
		"the pair has recovered": {func(r *trafficReport) { r.Nodes[0].Peers[0].TCP.TotalBytes = 1e18 }, nil, ""},
		"a bad adapter does not hide a pair": {func(r *trafficReport) {
			r.setFlows(1e9, 0, func(a, b uint32) bool { return a == 1 || pair(a, b) })
		}, []string{"warning: most shards between storage-rack1-24 and storage-rack1-01, storage-rack1-02 and 21 more go by TCP", pairWarning}, ""},
		"many pairs are counted": {func(r *trafficReport) {
			r.setFlows(1e9, 0, func(a, b uint32) bool { return a+b == 25 })
		}, []string{"warning: most shards between storage-rack1-01 and storage-rack1-24 go by TCP",
			"warning: most shards between storage-rack1-02 and storage-rack1-23 go by TCP", "warning: the same holds for 10 more pairs"}, ""},
		"a pair had only a few small shards": {func(r *trafficReport) { r.setFlows(1e5, 0, pair) }, nil, ""},
		"nearly all shards are small": {func(r *trafficReport) {
			r.setFlows(1e9, 1e7, all)
			r.setFlows(1e9, 0, pair)
		}, nil, ""},
		"RDMA is off": {func(r *trafficReport) { r.setFlows(1e9, 0, all) }, nil, ""},
		"a rack is down": {func(r *trafficReport) {
			for i, n := range r.Nodes[:8] {
				r.Nodes[i] = admin.NodeTraffic{Node: n.Node, Name: n.Name, Error: "no answer"}
				r.Top.Missing = append(r.Top.Missing, admin.MissingNode{Node: n.Node, Name: n.Name, Error: "no answer"})
			}
		}, []string{"warning: the 8 nodes with ? are not included; --verbose says why"}, "Busiest (without 8 nodes)"},
		"many reasons": {func(r *trafficReport) {
			r.Nodes[0].Declines = []admin.ReasonCount{{Reason: "window", Total: 1}, {Reason: "busy", Total: 2, Recent: 2}, {Reason: "off", Total: 1}}
		}, nil, "--verbose lists 2 more reasons"},
	} {
		t.Run(name, func(t *testing.T) {
			r := busyCluster()
			c.change(r)
			var out strings.Builder
			must.Succeed(t, writeTrafficReport(&out, r))
			var lines, warnings []string
			for line := range strings.Lines(out.String()) {
				line = strings.TrimSuffix(line, "\n")
				if len(line) > 120 {
					t.Errorf("this line has %d columns: %s", len(line), line)
				}
				if strings.HasPrefix(line, "warning: ") {
					warnings = append(warnings, line)
				}
				lines = append(lines, strings.Join(strings.Fields(line), " "))
			}
			if len(lines) > 40 || !slices.Equal(warnings, c.warnings) || !strings.Contains(strings.Join(lines, "\n"), c.text) {
				t.Errorf("want at most 40 lines with %q and %q, but got %d:\n%s", c.warnings, c.text, len(lines), &out)
			}
		})
	}
}

func TestVerboseTrafficOmitsNoPairAndNoCaller(t *testing.T) {
	r := busyCluster()
	r.verbose = true
	var out strings.Builder
	must.Succeed(t, writeTrafficReport(&out, r))
	if text := out.String(); strings.Count(text, flowOfAPair) != 24*23 || strings.Count(text, "connecting") != 24 || strings.Count(text, "trainer") != 20 {
		t.Error(text)
	}
}

const flowOfAPair = "858 MiB/s (40.9 TiB)"
