package e2e

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// Values of OBJ_MOVE_RATE_BYTES.
const (
	rateUnpaced = "0"
	rateDefault = "auto"
	rateStalled = "1"
)

// BenchmarkRebuildBesideClients kills one of 13 nodes at 8+4, and repeats the start of its rebuild
// beside several kinds of clients. Rebuild rates are relative to the rate without clients and pacing.
// The clients' figures are relative to those while the rebuild is stalled. The results are medians.
// Run it with -benchtime 5x on an idle machine with 30 GB of free space.
func BenchmarkRebuildBesideClients(b *testing.B) {
	c := startRebuildBench(b)
	c.clients.benchLoad(b, loadgen.Config{Op: "put", Prefix: "data/", Size: 16 << 20, Concurrency: 8, Duration: 80 * time.Second})
	loads := []loadgen.Config{
		{Prefix: "get64k-", Op: "get", Size: 64 << 10, Objects: 200},
		{Prefix: "get8m-", Op: "get", Size: 8 << 20, Objects: 32},
		{Prefix: "put1m-", Op: "put", Size: 1 << 20, Objects: 48},
	}
	for i := range loads {
		c.saturate(loads[i], time.Millisecond)
		loads[i].NoPrepare = true
	}
	checkRate, checkCPU := c.checkDrive()
	c.Nodes[len(c.Nodes)-1].Kill()
	all := map[string][]float64{}
	for b.Loop() {
		figures := c.round(loads)
		b.Log(figures)
		for name, value := range figures {
			all[name] = append(all[name], value)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(checkRate, "check-MiB/s")
	b.ReportMetric(checkCPU, "check-cpu-s/GiB")
	for name, values := range all {
		b.ReportMetric(benchprobe.Median(values), name)
	}
}

func (c *rebuildBench) round(loads []loadgen.Config) map[string]float64 {
	const slice, settle = 6 * time.Second, 2 * time.Second
	idle := func() { retry.Pause(c.b.Context(), slice) }
	c.rewind(rateUnpaced)
	full := c.perSecond(c.Running(), idle)
	figures := map[string]float64{"unpaced-MiB/s": full.writtenMiB, "cpu-s/GiB": full.cpu / full.writtenMiB * 1024}

	c.rewind(rateDefault)
	stopWatching := c.watch()
	figures["idle-rebuild"] = c.perSecond(c.Running(), idle).readMiB / full.readMiB
	c.trickle(settle)
	figures["trickle-rebuild"] = c.perSecond(c.Running(), func() { c.trickle(slice) }).readMiB / full.readMiB
	stopWatching()

	c.rewind(rateDefault)
	c.saturate(loads[0], slice) // opens the connections
	beside := make([]loadgen.Result, len(loads))
	for i, load := range loads {
		c.saturate(load, settle)
		work := c.perSecond(c.Running(), func() { beside[i] = c.saturate(load, slice) })
		figures[load.Prefix+"rebuild"] = work.writtenMiB / full.writtenMiB
		if load.Op == "put" { // count what the clients do not do
			figures[load.Prefix+"rebuild"] = work.readMiB / full.readMiB
		}
	}

	c.rewind(rateStalled)
	c.saturate(loads[0], 2*slice) // opens the connections, and lets each node's first shard end
	for i, load := range loads {
		c.saturate(load, settle)
		alone := c.saturate(load, slice)
		figures[load.Prefix+"throughput"] = beside[i].OpsPerS / alone.OpsPerS
		figures[load.Prefix+"p99"] = beside[i].P99MS / alone.P99MS
	}
	return figures
}

func (c *rebuildBench) saturate(load loadgen.Config, d time.Duration) loadgen.Result {
	load.Concurrency, load.Duration = 24, d
	return c.clients.benchLoad(c.b, load)
}

// rebuildBench is a cluster whose clients use all nodes but the last.
type rebuildBench struct {
	testcluster.Cluster
	b       *testing.B
	clients cluster
	signer  testclient.Client
}

func startRebuildBench(b *testing.B) *rebuildBench {
	const nodes = 13
	c := &rebuildBench{b: b, signer: testclient.Client{AccessKey: "bench-access", SecretKey: "bench-secret-value"}}
	c.clients.AccessKey, c.clients.SecretKey = c.signer.AccessKey, c.signer.SecretKey
	c.clients.Region = "us-east-1"
	network, dir := testcluster.MustReserve(b), b.TempDir()
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		n := &testcluster.Node{Name: name, Binary: testcluster.MustBinary(b), Host: network.Host(i + 1),
			Port: testcluster.BasePort, Dirs: []string{filepath.Join(dir, name)},
			Env: []string{"OBJ_ROOT_ACCESS_KEY=" + c.signer.AccessKey, "OBJ_ROOT_SECRET_KEY=" + c.signer.SecretKey,
				fmt.Sprint("GOMAXPROCS=", (runtime.NumCPU()+nodes-1)/nodes), // as objstore dev does
				"OBJ_MOVE_RATE_BYTES=" + rateStalled, "OBJ_REBUILD_AFTER=5s", "OBJ_GET_CACHE_BYTES=0", benchprobe.NoScrub,
				"OBJ_DRIVE_RESERVE_BYTES=16MiB", "OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB"}}
		c.Nodes = append(c.Nodes, n)
		if i < nodes-1 {
			c.clients.Nodes = append(c.clients.Nodes, node{Name: name, S3: n.S3(), Admin: n.Admin()})
		}
	}
	testcluster.Manage(b, &c.Cluster)
	c.must(c.Form(b.Context()))
	return c
}

func (c *rebuildBench) must(err error) {
	c.b.Helper()
	must.Succeed(c.b, err)
}

// rewind restarts the running nodes with another rate, and without their cursors and the shard files
// that they have rebuilt. It waits until the rebuild is under way.
func (c *rebuildBench) rewind(rate string) {
	nodes, dead := c.Running(), c.Nodes[len(c.Nodes)-1]
	c.must(testcluster.StopNodes(syscall.SIGTERM, nodes...))
	files, err := fs.Glob(os.DirFS(dead.Dirs[0]), "shards/*/*")
	c.must(err)
	if len(files) == 0 {
		c.b.Fatal("the dead node has no shard files")
	}
	for _, n := range nodes {
		for _, file := range append(files, "cursors.json") {
			c.must(os.RemoveAll(filepath.Join(n.Dirs[0], file)))
		}
	}
	for _, n := range nodes {
		n.Env = append(n.Env, "OBJ_MOVE_RATE_BYTES="+rate, "OBJ_REPAIR_CONCURRENCY=auto")
		if rate == rateStalled { // each stream's first piece is free
			n.Env = append(n.Env, "OBJ_REPAIR_CONCURRENCY=1")
		}
		c.must(n.Start("--existing"))
	}
	if rate == rateStalled {
		c.must(c.AwaitReady(c.b.Context()))
		return
	}
	c.must(testcluster.Poll(c.b.Context(), time.Minute, "the rebuild", func() error {
		if written := c.usage(nodes).writtenMiB; written < 200 {
			return fmt.Errorf("%.0f MiB are written", written)
		}
		return nil
	}))
}

// driveUsage is what the kernel has counted for some nodes. Their metrics would be seconds late on a
// saturated machine, and count only whole shards.
type driveUsage struct{ readMiB, writtenMiB, cpu float64 }

func (c *rebuildBench) usage(nodes []*testcluster.Node) (sum driveUsage) {
	for _, n := range nodes {
		read, written, err := benchprobe.DriveBytes(n.Process.PID())
		c.must(err)
		cpu, err := benchprobe.CPUSeconds(n.Process.PID())
		c.must(err)
		sum.readMiB += float64(read) / (1 << 20)
		sum.writtenMiB += float64(written) / (1 << 20)
		sum.cpu += cpu
	}
	return sum
}

// perSecond returns the usage for each second while f runs.
func (c *rebuildBench) perSecond(nodes []*testcluster.Node, f func()) driveUsage {
	before, began := c.usage(nodes), time.Now()
	f()
	after, took := c.usage(nodes), time.Since(began).Seconds()
	return driveUsage{(after.readMiB - before.readMiB) / took, (after.writtenMiB - before.writtenMiB) / took,
		(after.cpu - before.cpu) / took}
}

// checkDrive returns the rate at which the first node checks its drive, and its CPU time for that.
func (c *rebuildBench) checkDrive() (mibPerSecond, cpuPerGiB float64) {
	n := c.Nodes[0]
	u := c.perSecond(c.Nodes[:1], func() {
		_, err := n.Run(c.b.Context(), "admin", "drive", "check", "1", "--dir", n.Dirs[0])
		c.must(err)
	})
	return u.readMiB, u.cpu / u.readMiB * 1024
}

// watch opens a request for the events of a prefix that nobody writes to.
func (c *rebuildBench) watch() (stop func()) {
	ctx, cancel := context.WithCancel(c.b.Context())
	url := c.Nodes[0].S3() + "/bench?events=s3%3AObjectCreated%3APut&prefix=quiet"
	req, err := c.signer.NewRequest(ctx, http.MethodGet, url, nil)
	c.must(err)
	res, err := http.DefaultClient.Do(req)
	c.must(err)
	if res.StatusCode != http.StatusOK {
		c.b.Errorf("the watch got %s", res.Status)
	}
	return func() {
		cancel()
		_ = res.Body.Close()
	}
}

// trickle writes and reads 64 KiB in turn, with a pause of 0.2 s after each request.
func (c *rebuildBench) trickle(d time.Duration) {
	for i, began := 0, time.Now(); time.Since(began) < d; i++ {
		method, body := http.MethodGet, []byte(nil)
		if i%2 == 0 {
			method, body = http.MethodPut, make([]byte, 64<<10)
		}
		res, err := c.signer.Do(c.b.Context(), method, c.Nodes[0].S3()+"/bench/trickle", body)
		if err != nil || res.Status != http.StatusOK {
			c.b.Fatalf("%s: status %d, %v", method, res.Status, err)
		}
		retry.Pause(c.b.Context(), 200*time.Millisecond)
	}
}
