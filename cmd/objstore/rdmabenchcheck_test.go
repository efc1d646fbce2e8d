package main

import (
	"strings"
	"testing"

	"objstore/client"
	"objstore/client/bench"
	"objstore/cmd/objstore/internal/estimate"
)

func TestRDMABenchComparesARateWithItsLowestLimit(t *testing.T) {
	for _, test := range []struct {
		op, transport, clients string
		gbPerS                 float64
		placed                 int64
		limit, advice          string
		short                  bool
	}{
		{bench.Get, "DC", "1", 36.1, 100, estimate.ClientPorts, "", false},
		{bench.Get, "DC", "1", 35.9, 100, estimate.ClientPorts, "client ports: ", true},
		{bench.Get, "DC", "12", 20, 0, estimate.NodePorts, "GETs passed through the gateways, for which the estimate is 20.9", true},
		{bench.Get, "RC", "12", 20, 0, estimate.NodePorts, "", false},
		{bench.Put, "DC", "1", 1, 0, estimate.MD5, "MD5: ", true},
	} {
		h, err := estimate.Parse(estimate.Example + ",clients=" + test.clients)
		if err != nil {
			t.Fatal(err)
		}
		r := rdmaBenchReport{Report: bench.Report{Transport: test.transport, Concurrency: 8, Nodes: make([]client.NodeStatus, 12),
			Rails: []client.RailStatus{{Mbps: 200_000, Bytes: 1}, {Mbps: 200_000, Bytes: 1}},
			Rows:  []bench.Row{{Op: test.op, Bytes: 100, PlacedBytes: test.placed, MiBPerS: test.gbPerS * 1e9 / (1 << 20)}}}}
		r.compare(h, false)
		advice := strings.Join(r.Advice, "\n")
		if r.Estimates[0].Limit != test.limit || (r.shortfall() != nil) != test.short || !strings.HasPrefix(advice, test.advice) || (advice != "") != test.short {
			t.Errorf("%+v: %+v\n%s", test, r.Estimates, advice)
		}
	}
}

func TestRDMABenchRefusesFlagsThatContradictExpect(t *testing.T) {
	aws := keep(t, func(string) bool { return false })
	for flags, want := range map[string]string{estimate.Example + " --op get": "remove --op", "nodes=4": "gbps is missing", estimate.Example + " --count 0": "count"} {
		if code, _, errs := run(t, aws, strings.Fields("rdma-bench --expect "+flags)...); code != 2 || !strings.Contains(errs, want) {
			t.Errorf("%s: status %d, %q", flags, code, errs)
		}
	}
}
