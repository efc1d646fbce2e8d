package hwcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

// fakeGateway is the node n1 of 24 at 8+4. It holds one shard of each object, and counts as a real node does.
type fakeGateway struct {
	cluster      admin.Info
	rdma         admin.RDMAInfo
	bytes        map[string]int // by the labels of shardMetric
	started      time.Time
	noMetrics    bool
	reportErr    error
	puts         int
	data, parity int
	during       func(op string) error // runs in each request
}

func newFakeGateway() *fakeGateway {
	g := &fakeGateway{cluster: admin.Info{Profile: "8+4"}, rdma: admin.RDMAInfo{MinSize: 1 << 20}, during: func(string) error { return nil }}
	g.data, g.parity = 8, 4
	g.bytes = map[string]int{`op="put",transport="tcp"`: 1}
	g.rdma.Fallbacks = map[string]uint64{"stalled": 7} // long ago
	for id := uint32(1); id <= 24; id++ {
		g.cluster.Nodes = append(g.cluster.Nodes, admin.NodeInfo{ID: id, Name: fmt.Sprint("n", id), State: admin.StateAlive})
		if id > 1 {
			g.rdma.Peers = append(g.rdma.Peers, admin.RDMAPeer{Node: id, State: "ready"})
		}
	}
	return g
}

func (g *fakeGateway) count(op, transport string, n int) {
	g.bytes[fmt.Sprintf("op=%q,transport=%q", op, transport)] += n
}

func (g *fakeGateway) move(op string, shards int, body []byte) error {
	shard, transport := len(body)/g.data, "rdma"
	if int64(shard) < g.rdma.MinSize {
		transport = "tcp"
	}
	g.count(op, "local", shard)
	g.count(op, transport, (shards-1)*shard)
	return g.during(op)
}

func (g *fakeGateway) put(_ context.Context, _ string, body []byte) error {
	g.puts++
	return g.move("put", g.data+g.parity, body)
}

func (g *fakeGateway) expect(_ context.Context, _ string, body []byte) error {
	return g.move("get", g.data, body)
}

func (g *fakeGateway) report(context.Context, uint32) (admin.NodeReport, error) {
	rdma := g.rdma
	rdma.Fallbacks = maps.Clone(rdma.Fallbacks)
	var metrics strings.Builder
	for labels, n := range g.bytes {
		if !g.noMetrics {
			fmt.Fprintf(&metrics, "%s{%s} %g\n", shardMetric, labels, float64(n))
		}
	}
	return admin.NodeReport{RDMA: &rdma, Metrics: metrics.String(), Started: g.started}, g.reportErr
}

func (g *fakeGateway) check(t *testing.T) Row {
	test := shardTest{cluster: &g.cluster, report: g.report, bucket: g}
	return Row{Expected: "x"}.ended(test.run(t.Context(), "n1"))
}

// in makes something happen during the requests of one kind, in the first rounds.
func in(op string, rounds int, event func(*fakeGateway)) func(*fakeGateway) {
	return func(g *fakeGateway) {
		g.during = func(now string) error {
			if now == op && g.puts <= rounds {
				event(g)
			}
			return nil
		}
	}
}

func fallsBack(reason string) func(*fakeGateway) {
	return func(g *fakeGateway) { g.rdma.Fallbacks[reason]++ }
}

func TestTheShardRowPassesOnlyWithProof(t *testing.T) {
	const always = maxShardRounds
	dropsAShard := func(g *fakeGateway) { g.count("put", "rdma", -1<<20) }
	readsLocally := func(g *fakeGateway) {
		g.count("get", "rdma", -7<<20)
		g.count("get", "local", 7<<20)
	}
	for name, c := range map[string]struct {
		change  func(*fakeGateway)
		verdict Verdict
		saw     string
		rounds  int
	}{
		"defaults":           {func(*fakeGateway) {}, Pass, `8388608 bytes at 8\+4, n1 wrote 11534336 and read 7340032 `, 1},
		"a higher threshold": {func(g *fakeGateway) { g.rdma.MinSize = 2 << 20 }, Pass, "16777216 bytes", 1},
		"a lower threshold":  {func(g *fakeGateway) { g.rdma.MinSize = 64 << 10 }, Pass, "8388608 bytes", 1},
		"a huge threshold":   {func(g *fakeGateway) { g.rdma.MinSize = 1 << 30 }, Unknown, "8GiB .* lower OBJ_RDMA_MIN_SIZE", 0},
		"others use TCP":     {in("put", always, func(g *fakeGateway) { g.count("put", "tcp", 1<<30) }), Pass, "", 1},
		"others hide no fallback": {in("get", always, func(g *fakeGateway) {
			g.count("get", "rdma", 1<<30)
			g.rdma.Fallbacks["stalled"]++
		}), Fail, `the GET, .* stalled \(1 shard\); check the cables`, 1},
		"one write falls back":    {in("put", 1, fallsBack("unregistered")), Fail, "the PUT, .*OBJ_RDMA_POOL_BYTES", 1},
		"a reconnection":          {in("put", 2, fallsBack("connecting")), Pass, "an earlier attempt had fallbacks: connecting", 3},
		"endless reconnections":   {in("put", always, fallsBack("connecting")), Fail, "connecting", always},
		"one slow shard":          {in("put", 1, dropsAShard), Pass, "", 2},
		"a shard is always lost":  {in("put", always, dropsAShard), Unknown, "12582912 bytes of shards, 10485760 went by RDMA", always},
		"one local read":          {in("get", 1, readsLocally), Pass, "", 2},
		"only local reads":        {in("get", always, readsLocally), Unknown, "GET's .* 0 went by RDMA", always},
		"a restart":               {in("put", 1, func(g *fakeGateway) { g.started = time.Now() }), Unknown, "restarted", 1},
		"truncated metrics":       {func(g *fakeGateway) { g.noMetrics = true }, Unknown, "lacks objstore_shard_bytes_total", 1},
		"a failed request":        {func(g *fakeGateway) { g.during = func(string) error { return errors.New("no") } }, Unknown, "the PUT: no", 1},
		"an unknown gateway":      {func(g *fakeGateway) { g.cluster.Nodes[0].Name = "other" }, Unknown, "--s3-endpoint", 0},
		"no profile":              {func(g *fakeGateway) { g.cluster.Profile = "" }, Unknown, "profile", 0},
		"no report":               {func(g *fakeGateway) { g.reportErr = oerr.Errorf("op", oerr.NotImplemented, "too old") }, Unknown, "too old", 0},
		"a node outside the test": {func(g *fakeGateway) { g.rdma.Peers[22].State = "peer" }, Fail, "path to n24 .*OBJ_RDMA_INTERNODE=on", 1},
		"a node that connects":    {func(g *fakeGateway) { g.rdma.Peers[22].State = "connecting" }, Pass, "", 1},
		"one of two rails": {func(g *fakeGateway) {
			g.rdma.Peers = append(g.rdma.Peers, admin.RDMAPeer{Node: 24, Rail: "mlx5_1:1", State: "circuit_open"})
		}, Fail, "from n1 keeps failing to n24 on mlx5_1:1; check the cables", 1},
		"a peer with fewer rails": {func(g *fakeGateway) {
			g.rdma.Peers = append(g.rdma.Peers, admin.RDMAPeer{Node: 24, State: "peer"})
		}, Pass, "", 1},
		"a dead node": {func(g *fakeGateway) {
			g.rdma.Peers[22].State = "circuit_open"
			g.cluster.Nodes[23].State = admin.StateDead
		}, Pass, "", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newFakeGateway()
				c.change(g)
				row := g.check(t)
				if row.Verdict != c.verdict || !regexp.MustCompile(c.saw).MatchString(row.Saw) || g.puts != c.rounds {
					t.Errorf("%+v after %d rounds, expected %s and %q after %d", row, g.puts, c.verdict, c.saw, c.rounds)
				}
			})
		})
	}
}

func TestOnlyMirrorsNeedNoReadByRDMA(t *testing.T) {
	for nodes, verdict := range map[int]Verdict{3: Pass, 4: Unknown} {
		synctest.Test(t, func(t *testing.T) {
			g := newFakeGateway()
			g.cluster = admin.Info{Profile: "1+2", Nodes: g.cluster.Nodes[:nodes]}
			g.data, g.parity = 1, 2
			if row := g.check(t); row.Verdict != verdict || strings.Contains(row.Saw, "whole copy") != (verdict == Pass) {
				t.Errorf("%d nodes: %+v, expected %s", nodes, row, verdict)
			}
		})
	}
}

func TestTheShardRowSaysWhyItDoesNotApply(t *testing.T) {
	for saw, cluster := range map[string]admin.Info{
		"one node":              {Nodes: make([]admin.NodeInfo, 1), RDMA: make([]admin.RDMAInfo, 1)},
		"OBJ_RDMA_INTERNODE=on": {Nodes: make([]admin.NodeInfo, 4)},
	} {
		c := &check{opts: Options{Cluster: &cluster, Progress: func(string) {}}}
		c.checkShards(t.Context())
		if row := c.report.Rows[0]; row.Verdict != Skip || !strings.Contains(row.Saw, saw) {
			t.Errorf("%+v, expected SKIP and %q", row, saw)
		}
	}
}
