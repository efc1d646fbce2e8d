package s3rdma

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"objstore/client"
	"objstore/internal/config"
	"objstore/internal/parse"
	"objstore/internal/sigv4"
)

// Flags of the measurement; make bench-s3rdma gives them.
var (
	costOut     = flag.String("cost", "", "measure what serving costs and write the table into this `file`")
	costRounds  = flag.Int("cost-rounds", 3, "rounds, of which the median is reported")
	costSizes   = flag.String("cost-sizes", "1MiB,8MiB,64MiB", "object sizes")
	costOps     = flag.String("cost-ops", "get,put-fast,put-md5", "operations; a PUT names its kind of ETag")
	costVolume  = flag.String("cost-volume", "512MiB", "bytes of each PUT slice")
	costProfile = flag.String("cost-profile", "", "leave each node's CPU profiles of the first round in this `folder`")
)

const (
	costWorkers   = 2
	costGetVolume = 4 // times that of PUTs, which take longer
	costObjects   = 4 // that GETs read
	costNodes     = 4
	costIdle      = 2 * time.Second // in which the idle rate is measured
	costSettle    = 5 * time.Second // at most, until the servers are done with the previous slice
	costWindow    = 100 * time.Millisecond
)

// costGateways lists the nodes that serve each operation. Every object is read through all nodes, so the share of local
// shards does not depend on its placement. The nodes differ only in their kind of ETag.
var costGateways = map[string][]int{"get": {0, 1, 2, 3}, "put-md5": {0, 2}, "put-fast": {1, 3}}

// costPath is one combination of transports.
type costPath struct {
	*cluster
	edge   string // http, rdma, or direct (RDMA with direct placement)
	shards string // tcp or rdma

	clients [costNodes]*client.Client
	buffers [costNodes][costWorkers]*client.Buffer
	idle    float64 // CPU seconds per second that the servers use without requests
}

func (p *costPath) String() string { return p.edge + "-" + p.shards }

// costCell is one row of the report.
type costCell struct {
	op   string
	size int64
	path *costPath
}

// costSample is the CPU time of one slice, in seconds per GiB of bodies.
type costSample struct {
	server float64 // all threads except the emulated device's
	device float64
	idle   float64 // the part of server that the same time without requests would have cost
}

// TestWhatServingCosts measures the servers' CPU time on each path in turn. It does not judge the figures. It fails if a
// request fails or its bytes take another path.
func TestWhatServingCosts(t *testing.T) {
	if *costOut == "" {
		t.Skip("a measurement; make bench-s3rdma runs it")
	}
	volume := parseSizes(t, *costVolume)[0]
	sizes := parseSizes(t, *costSizes)
	paths := startCostPaths(t, int(slices.Max(sizes)))
	var cells []costCell
	for op := range strings.SplitSeq(*costOps, ",") {
		if costGateways[op] == nil {
			t.Fatalf("-cost-ops has %q, expected get, put-fast or put-md5", op)
		}
		for _, size := range sizes {
			for _, p := range paths {
				if op == "get" || p.edge != "direct" {
					cells = append(cells, costCell{op, size, p})
				}
			}
		}
	}
	for _, c := range cells {
		c.prepare()
	}
	samples := map[costCell][]costSample{}
	order := slices.Clone(cells)
	for round := range *costRounds {
		for _, c := range order {
			samples[c] = append(samples[c], c.measure(volume, round == 0 && *costProfile != ""))
		}
		slices.Reverse(order)
		t.Logf("round %d of %d is done", round+1, *costRounds)
	}
	text := costReport(cells, samples, paths[0])
	t.Logf("\n%s", text)
	if err := os.WriteFile(*costOut, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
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

// startCostPaths starts one cluster for each set of node settings. The first path is the baseline.
func startCostPaths(t *testing.T, bufferBytes int) []*costPath {
	env := func(more ...string) func(int) []string {
		return func(i int) []string {
			// The long grace period keeps garbage collection out of later slices.
			return append([]string{"OBJ_SHARD_TLS=off", "OBJ_GARBAGE_GRACE=1h", "OBJ_RDMA_TRAFFIC_CLASS=104", "OBJ_S3_ETAG=" + []string{"md5", "fast"}[i%2]}, more...)
		}
	}
	tcp := startEach(t, costNodes, env())
	rdma := tcp.startAnother(20, env("OBJ_RDMA_INTERNODE=on"))
	direct := tcp.startAnother(30, env("OBJ_RDMA_INTERNODE=on", "OBJ_S3_RDMA_DIRECT=on"))
	for _, c := range []*cluster{tcp, rdma, direct} {
		c.bucket(c.client(0, nil), "bucket")
		if c != tcp {
			(&railCluster{cluster: c}).waitRails(1)
		}
	}
	paths := []*costPath{{cluster: tcp, edge: "http", shards: "tcp"}, {cluster: tcp, edge: "rdma", shards: "tcp"},
		{cluster: rdma, edge: "rdma", shards: "rdma"}, {cluster: direct, edge: "direct", shards: "rdma"}}
	body := random(seed(t), bufferBytes)
	for _, p := range paths {
		for i := range p.clients {
			p.clients[i] = p.client(i, func(cfg *client.Config) { cfg.SignPayload, cfg.HTTPOnly = true, p.edge == "http" })
			for w := range costWorkers {
				p.buffers[i][w] = p.buffer(p.clients[i], bufferBytes)
				copy(p.buffers[i][w].Bytes(), body)
			}
		}
	}
	var wg sync.WaitGroup
	for _, p := range paths {
		wg.Go(func() { p.idle = p.cpuRate(costIdle) })
	}
	wg.Wait()
	return paths
}

// prepare stores the objects that GETs read. It then runs a short slice, which opens connections and fills the page cache.
func (c costCell) prepare() {
	if c.op == "get" {
		for i := range costObjects {
			if _, err := c.path.clients[0].Put(context.Background(), "bucket", c.key(i), c.path.buffers[0][0], int(c.size)); err != nil {
				c.path.t.Fatal(err)
			}
		}
		c.run(costObjects * costNodes)
		return
	}
	c.run(costWorkers)
}

func (c costCell) key(i int) string { return fmt.Sprintf("%s-%d-%d", c.op, c.size, i%costObjects) }

// run sends count requests, spread evenly over the gateways.
func (c costCell) run(count int) {
	var g errgroup.Group
	for w := range costWorkers {
		g.Go(func() (err error) {
			for i := w; i < count && err == nil; i += costWorkers {
				err = c.request(i, w)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		c.path.t.Fatalf("%s of %d bytes over %s: %v", c.op, c.size, c.path, err)
	}
}

func (c costCell) request(i, worker int) (err error) {
	gateways := costGateways[c.op]
	node, key := gateways[i%len(gateways)], c.key(i/len(gateways))
	cl, buf := c.path.clients[node], c.path.buffers[node][worker]
	var res client.Result
	if c.op == "get" {
		res, err = cl.Get(context.Background(), "bucket", key, buf, 0, 0)
	} else {
		res, err = cl.Put(context.Background(), "bucket", key, buf, int(c.size))
	}
	if err == nil && (res.Bytes != c.size || res.RDMA == (c.path.edge == "http")) {
		err = fmt.Errorf("unexpected result %+v", res)
	}
	return err
}

// measure runs one slice.
func (c costCell) measure(volume int64, profile bool) costSample {
	p := c.path
	if c.op == "get" {
		volume *= costGetVolume
	}
	count := max(costNodes, volume/c.size)
	carried := p.carried()
	p.settle()
	var profiles sync.WaitGroup
	if profile {
		p.profile(&profiles, fmt.Sprintf("%s-%s-%s", c.op, config.FormatSize(c.size), p))
	}
	server, device := p.cpu()
	began := time.Now()
	c.run(int(count))
	took := time.Since(began)
	serverAfter, deviceAfter := p.cpu()
	profiles.Wait()
	c.checkTransport(carried, p.carried(), float64(count*c.size))
	gib := float64(count*c.size) / (1 << 30)
	return costSample{(serverAfter - server) / gib, (deviceAfter - device) / gib, p.idle * took.Seconds() / gib}
}

// carriedBytes counts the bytes that crossed between nodes, or went from their holders to the client. unstaged counts the
// body bytes that gateways did not copy.
type carriedBytes struct{ tcp, rdma, direct, unstaged float64 }

func (p *costPath) carried() (b carriedBytes) {
	for i := range p.nodes {
		for _, op := range []string{"get", "put"} {
			b.tcp += p.metric(i, `objstore_shard_bytes_total{op="`+op+`",transport="tcp"}`)
			b.rdma += p.metric(i, `objstore_shard_bytes_total{op="`+op+`",transport="rdma"}`)
		}
		b.direct += p.metric(i, `objstore_s3_rdma_direct_bytes_total{path="direct"}`)
		b.unstaged += p.metric(i, unstagedBytes)
	}
	return b
}

// checkTransport fails unless the nodes' metrics show that the path's transport carried the slice.
func (c costCell) checkTransport(before, after carriedBytes, bodies float64) {
	const rdmaFrom = 2 << 20 // object bytes: the default OBJ_RDMA_MIN_SIZE for each of two data shards
	got := carriedBytes{after.tcp - before.tcp, after.rdma - before.rdma, after.direct - before.direct, after.unstaged - before.unstaged}
	expected := got.tcp
	if c.path.edge == "direct" {
		expected = got.direct
	} else if c.path.shards == "rdma" && c.size >= rdmaFrom {
		expected = got.rdma
	}
	if expected < bodies/4 || expected < 0.99*(got.tcp+got.rdma+got.direct) {
		c.path.t.Errorf("%s of %d bytes over %s: %.0f bytes of bodies were carried as %+v", c.op, c.size, c.path, bodies, got)
	}
	if c.path.edge == "rdma" && c.path.shards == "rdma" && got.unstaged < 0.9*bodies {
		c.path.t.Logf("%s of %d bytes over %s: only %.0f of %.0f bytes avoided staging; is memlock limited?", c.op, c.size, c.path, got.unstaged, bodies)
	}
}

// cpu returns the CPU seconds that the nodes have used, apart from their emulated devices, and those of the devices.
func (p *costPath) cpu() (server, device float64) {
	for _, nd := range p.nodes {
		all, err := processSeconds(nd.Process.PID())
		emulation, err2 := deviceSeconds(nd.Process.PID())
		if err := errors.Join(err, err2); err != nil {
			p.t.Error(err)
		}
		server += all - emulation
		device += emulation
	}
	return server, device
}

// cpuRate returns the servers' CPU seconds per second over the next d.
func (p *costPath) cpuRate(d time.Duration) float64 {
	before, _ := p.cpu()
	began := time.Now()
	<-time.After(d)
	after, _ := p.cpu()
	return (after - before) / time.Since(began).Seconds()
}

// settle waits until the servers are close to their idle rate.
func (p *costPath) settle() {
	for range costSettle / costWindow {
		if p.cpuRate(costWindow) <= 1.5*p.idle+0.02 {
			return
		}
	}
}

// profile begins to collect every node's CPU profile.
func (p *costPath) profile(wg *sync.WaitGroup, name string) {
	if err := os.MkdirAll(*costProfile, 0o755); err != nil {
		p.t.Fatal(err)
	}
	for i, nd := range p.nodes {
		wg.Go(func() {
			if err := p.profileNode(nd, filepath.Join(*costProfile, fmt.Sprintf("%s-n%d.pprof", name, i+1))); err != nil {
				p.t.Errorf("profile of %s: %v", nd.addr, err)
			}
		})
	}
}

// profileSeconds is enough for most of a slice and short enough to wait for.
const profileSeconds = "6"

func (p *costPath) profileNode(nd *node, path string) error {
	r, err := http.NewRequest(http.MethodGet, nd.admin()+"/debug/pprof/profile?seconds="+profileSeconds, nil)
	if err != nil {
		return err
	}
	date, auth := sigv4.New(p.accessKey, p.secretKey, "us-east-1", "s3").Sign(time.Now(), sigv4.Request{Method: r.Method, Host: r.URL.Host, Path: r.URL.Path,
		Query: "seconds=" + profileSeconds, Hash: sigv4.UnsignedPayload})
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("X-Amz-Content-Sha256", sigv4.UnsignedPayload)
	r.Header.Set("Authorization", auth)
	cl := http.Client{Timeout: 30 * time.Second}
	resp, err := cl.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != 200 {
		return fmt.Errorf("status %d, %w: %.200s", resp.StatusCode, err, body)
	}
	return os.WriteFile(path, body, 0o644)
}

// processSeconds reads the CPU clock of a process. The clock's ID is built as in clock_getcpuclockid(3).
func processSeconds(pid int) (float64, error) {
	var ts unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &ts)
	return time.Duration(ts.Nano()).Seconds(), err
}

// deviceSeconds returns the CPU time of the thread that emulates a process's adapters.
func deviceSeconds(pid int) (float64, error) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil {
		return 0, err
	}
	for _, thread := range threads {
		if name, _ := os.ReadFile(thread + "/comm"); string(name) != "mlx5-engine\n" { // other threads may have ended
			continue
		}
		stat, err := os.ReadFile(thread + "/schedstat")
		if err != nil {
			return 0, err
		}
		var onCPU time.Duration
		_, err = fmt.Sscan(string(stat), &onCPU)
		return onCPU.Seconds(), err
	}
	return 0, fmt.Errorf("process %d has no emulated device", pid)
}
