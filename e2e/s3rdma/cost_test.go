package s3rdma

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testrand"
)

// Flags of the measurement; make bench-s3rdma gives them.
var (
	costOut      = flag.String("cost", "", "measure what serving costs and write the table into this `file`")
	costRounds   = flag.Int("cost-rounds", 3, "rounds, of which the median is reported")
	costSizes    = flag.String("cost-sizes", "1MiB,8MiB,64MiB", "object sizes")
	costOps      = flag.String("cost-ops", "get,put-fast,put-md5", "operations: get, get-cold, get-each, get-batch, get-range, get-ranges, and put-fast or put-md5, by kind of ETag")
	costVolume   = flag.String("cost-volume", "512MiB", "bytes of each slice of PUTs or cold GETs")
	costProfile  = flag.String("cost-profile", "", "leave each node's CPU profiles of the first round in this `folder`")
	costPerf     = flag.String("cost-perf", "", "run one more slice of each row under perf record, into this `folder`")
	costPaths    = flag.String("cost-paths", "http-tcp,unsigned-tcp,rdma-tcp,rdma-rdma,default-rdma", "transports, to the client and between nodes")
	costStreams  = flag.Int("cost-streams", 0, "requests at once through one gateway; 0 spreads two over several")
	costRows     = flag.String("cost-rows", "", "rows as OP:SIZE:PATH[:STREAMS], instead of all combinations of operations, sizes and paths")
	costNodes    = flag.Int("cost-nodes", 4, "nodes of each cluster: 4 (2+2) or 12 (8+4)")
	costBaseline = flag.String("cost-baseline", "", "absolute path of another objstore `binary` to compare with")
	costEnv      = flag.String("cost-env", "", "settings for the binary under test, separated by spaces")
)

const (
	costWorkers      = 2
	costGetVolume    = 4 // times that of PUTs, which take longer
	costObjects      = 4 // that GETs read
	costGatewayNodes = 4
	costFloorMiB     = 256
	costIdle         = 2 * time.Second // in which the idle rate is measured
	costSettle       = 5 * time.Second // at most, until the servers are done with the previous slice
	costWindow       = 100 * time.Millisecond
)

// costGateways lists the nodes that serve each operation. Every object is read through four nodes, so at 2+2 the share of local
// shards does not depend on its placement. The nodes differ only in their kind of ETag.
var costGateways = map[string][]int{"get": {0, 1, 2, 3}, "get-cold": {0, 1, 2, 3}, "put-md5": {0, 2}, "put-fast": {1, 3},
	"get-each": {0, 1, 2, 3}, "get-batch": {0, 1, 2, 3}, "get-range": {0, 1, 2, 3}, "get-ranges": {0, 1, 2, 3}}

// costRow is one row of the report.
type costRow struct {
	op      string
	size    int64
	via     string // a key of costSettings
	streams int    // requests at once through one gateway; 0 spreads costWorkers over several
}

func (r costRow) isGet() bool { return strings.HasPrefix(r.op, "get") }

func (r costRow) name() string {
	name := fmt.Sprintf("%s-%s-%s", r.op, config.FormatSize(r.size), r.via)
	if r.streams > 0 {
		name += fmt.Sprintf("-x%d", r.streams)
	}
	return name
}

// TestWhatServingCosts measures the servers' CPU time on each path in turn. It does not judge the figures. It fails if a
// request fails or its bytes take another path.
func TestWhatServingCosts(t *testing.T) {
	if *costOut == "" {
		t.Skip("a measurement; make bench-s3rdma runs it")
	}
	volume := parseSizes(t, *costVolume)[0]
	if costDataShards[*costNodes] == 0 || *costRounds < 1 {
		t.Fatal("expected -cost-nodes 4 or 12, and at least one round")
	}
	res := costResults{rows: selectCostRows(t), ours: map[costRow][]costSample{}, baseline: map[costRow][]costSample{}}
	began, bed, source := time.Now(), newCostTestbed(t), testrand.Stream(t)
	var cells []costCell
	for _, r := range res.rows {
		cells = append(cells, costCell{r, bed.path(r.via, "")})
		if *costBaseline != "" && (r.op != "get-batch" && r.op != "get-ranges" || bed.path(r.via, *costBaseline).hasBatches()) {
			cells = append(cells, costCell{r, bed.path(r.via, *costBaseline)})
		}
	}
	t.Logf("the clusters are ready after %.0f s", time.Since(began).Seconds())
	res.idleCores = bed.measureIdle()
	for _, c := range cells {
		c.prepare(random(source, int(c.size)), volume)
	}
	for round := range *costRounds {
		for _, c := range cells {
			if c.path == bed.path(c.via, "") {
				res.ours[c.costRow] = append(res.ours[c.costRow], c.measure(volume, round == 0 && *costProfile != ""))
			} else {
				res.baseline[c.costRow] = append(res.baseline[c.costRow], c.measure(volume, false))
			}
		}
		if slices.ContainsFunc(res.rows, costRow.isGet) {
			floor, err := benchprobe.MeasureFloor(t.TempDir(), costFloorMiB)
			bed.check(err)
			res.floors = append(res.floors, floor)
		}
		slices.Reverse(cells)
		bed.check(res.write(*costOut)) // after each round, so that a later failure does not lose the results
		t.Logf("round %d of %d is done after %.0f s", round+1, *costRounds, time.Since(began).Seconds())
	}
	t.Logf("\n%s", res.markdown())
	if *costPerf != "" {
		for _, r := range res.rows {
			c := costCell{r, bed.path(r.via, "")}
			count := c.prepareSlice(volume)
			c.path.perf(c.name(), func() { c.run(count, c.isGet()) })
		}
	}
}

// selectCostRows returns the rows that the flags ask for, without PUTs by direct placement and unsigned GETs,
// which equal other rows.
func selectCostRows(t *testing.T) (rows []costRow) {
	add := func(r costRow) {
		if _, known := costSettings[r.via]; !known || costGateways[r.op] == nil || r.size < 1 || r.streams < 0 {
			t.Fatalf("invalid row %+v; the operations are %v, and the paths %v", r, slices.Sorted(maps.Keys(costGateways)), slices.Sorted(maps.Keys(costSettings)))
		}
		if (r.isGet() && r.via != "unsigned-tcp" || !r.isGet() && r.via != "direct-rdma") && !slices.Contains(rows, r) {
			rows = append(rows, r)
		}
	}
	if *costRows == "" {
		for op := range strings.SplitSeq(*costOps, ",") {
			for _, size := range parseSizes(t, *costSizes) {
				for via := range strings.SplitSeq(*costPaths, ",") {
					add(costRow{op, size, via, *costStreams})
				}
			}
		}
	} else {
		for text := range strings.SplitSeq(*costRows, ",") {
			fields := strings.Split(text, ":")
			if len(fields) == 3 {
				fields = append(fields, strconv.Itoa(*costStreams))
			}
			streams, err := strconv.Atoi(fields[len(fields)-1])
			if len(fields) != 4 || err != nil {
				t.Fatalf("-cost-rows has %q, expected OP:SIZE:PATH[:STREAMS]", text)
			}
			add(costRow{fields[0], parseSizes(t, fields[1])[0], fields[2], streams})
		}
	}
	if len(rows) == 0 {
		t.Fatal("no row is selected; direct placement serves only GETs")
	}
	return rows
}

func parseSizes(t *testing.T, list string) (sizes []int64) {
	for s := range strings.SplitSeq(list, ",") {
		n, err := parse.Size(s)
		if err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, n)
	}
	return sizes
}
