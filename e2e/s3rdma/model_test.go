package s3rdma

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"
	"time"

	"objstore/client"
)

// Flags of the rate model; scripts/bench-model passes them on.
var (
	modelOut     = flag.String("model", "", "run the rate model and write its table into this `file`")
	modelRows    = flag.String("model-rows", "", "regular `expression` that selects rows, such as 12/healthy/all/get$")
	modelSize    = flag.String("model-size", "32MiB", "object size")
	modelStreams = flag.Int("model-streams", 4, "requests at once for each node, when all clients run; at least 32 in all for plain GETs")
	modelSingle  = flag.Int("model-client-streams", 8, "requests at once when one client runs")
	modelRounds  = flag.Int("model-rounds", 3, "requests of each stream")
	modelEnv     = flag.String("model-env", "", "node settings, separated by spaces")
)

const (
	modelPort       = "/rate=400/limit=400000/delay=2"
	modelPortBytes  = 50e9 // per second and direction
	modelWriteBytes = 36e9 // per second, by all drives of a node (testdata/modeltime of the device)
	modelStep       = 10 * time.Microsecond
	modelHTTPDelay  = 100 * time.Microsecond // stands for the HTTP round trip of a request

	modelHeader = "A model of 400 Gb/s ports on the emulated device. These are not measured RDMA speeds.\n\n" +
		"| Row | Share of the port rate | Bound | Share of the bound | With start and end | Fabric bytes per byte " +
		"| Busiest server port | Stretch | Forced steps |\n|---|---|---|---|---|---|---|---|---|\n"
)

// modelOp is a kind of request.
type modelOp struct {
	name           string
	put, encrypted bool
	transport      client.Transport
	oneEndpoint    bool // all requests go to the first node
	memory         modelMemory
}

// modelMemory says when a GET's memory is registered.
type modelMemory int

const (
	keptBuffer   modelMemory = iota // once, before the row
	reusedMemory                    // for each request, as the Python package does by default
	newMemory                       // the same, and its pages have never been touched
)

// modelOps has the PUTs first, because the GETs can then read their objects.
var modelOps = []modelOp{
	{name: "put", put: true, transport: client.TransportDC},
	{name: "put-encrypted", put: true, encrypted: true, transport: client.TransportDC},
	{name: "get", transport: client.TransportDC},
	{name: "get-encrypted", encrypted: true, transport: client.TransportDC},
	{name: "get-rc", transport: client.TransportRC},
}

// modelClientOps are further ways in which one client uses a healthy cluster.
var modelClientOps = []modelOp{
	{name: "put-one-endpoint", put: true, transport: client.TransportDC, oneEndpoint: true},
	{name: "get-one-endpoint", transport: client.TransportDC, oneEndpoint: true},
	{name: "get-reused-memory", transport: client.TransportDC, memory: reusedMemory},
	{name: "get-new-memory", transport: client.TransportDC, memory: newMemory},
}

// modelRow is one row of the table.
type modelRow struct {
	modelOp
	nodes, dead int
	oneClient   bool
}

func (r modelRow) String() string {
	clients := "all"
	if r.oneClient {
		clients = "one"
	}
	return fmt.Sprintf("%d/%s/%s/%s", r.nodes, []string{"healthy", "dead"}[r.dead], clients, r.name)
}

// placed reports whether storage nodes can send the bytes to the client themselves.
func (op modelOp) placed() bool {
	return !op.put && !op.encrypted && op.transport == client.TransportDC
}

func (r modelRow) live() int { return r.nodes - r.dead }

// portRate returns the bytes per second that the row's shares refer to.
func (r modelRow) portRate() float64 {
	if r.oneClient {
		return modelPortBytes
	}
	return modelPortBytes * float64(r.live())
}

// bound returns the highest share of portRate that the row's path allows. scripts/bench/README.md
// derives it.
func (r modelRow) bound() float64 {
	k, live := float64(costDataShards[r.nodes]), float64(r.live())
	switch {
	case r.oneEndpoint && r.put: // the gateway sends a shard to every other node
		return k / (live - 1)
	case r.oneClient:
		return 1
	case r.put:
		return min(1/(1+(live-1)/k), modelWriteBytes/modelPortBytes*k/live)
	case !r.placed():
		return 1 / (2 - 1/live)
	}
	degraded := float64(r.dead) * k / float64(r.nodes) // the objects that lack a data shard
	return 1 / (1 + degraded*(1-1/live))
}

func modelRowsOf(nodes int) (rows []modelRow) {
	for dead := range 2 {
		for _, op := range modelOps {
			if !op.put || !op.encrypted {
				rows = append(rows, modelRow{op, nodes, dead, false})
			}
			if op.transport == client.TransportDC {
				rows = append(rows, modelRow{op, nodes, dead, true})
			}
		}
		if dead == 0 {
			for _, op := range modelClientOps {
				rows = append(rows, modelRow{op, nodes, dead, true})
			}
		}
	}
	return rows
}

// TestRateModel measures which share of the ports' rate the design reaches when cores are plentiful.
// It does not judge the figures. It fails if a request fails or its bytes bypass the ports.
func TestRateModel(t *testing.T) {
	if *modelOut == "" {
		t.Skip("a measurement; make bench-model runs it")
	}
	selected, err := regexp.Compile(*modelRows)
	if err != nil {
		t.Fatalf("-model-rows: %v", err)
	}
	if *modelRounds < 3 || *modelStreams < 1 || *modelSingle < 1 {
		t.Fatal("expected at least 3 rounds and 1 stream")
	}
	table := modelHeader
	for _, nodes := range []int{4, 12} {
		rows := slices.DeleteFunc(modelRowsOf(nodes), func(r modelRow) bool { return !selected.MatchString(r.String()) })
		if len(rows) == 0 {
			continue
		}
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			c := startModel(t, nodes)
			for i, row := range rows {
				if row.live() < len(c.servers.Running()) {
					c.load(rows[i:]...) // the objects must have a shard on the node
					c.killLast()
				}
				c.load(row)
				table += c.measure(row)
				c.check(os.WriteFile(*modelOut, []byte(table), 0o644)) // a later failure loses no row
			}
		})
	}
	if table == modelHeader && !t.Failed() {
		t.Fatalf("-model-rows selects nothing; the rows at 4 nodes are %v", modelRowsOf(4))
	}
	t.Logf("\n%s", table)
}
