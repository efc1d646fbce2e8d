package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

const movedBytes = "objstore_repair_moved_bytes_total"

// BenchmarkRebuildBesideClients kills one of 13 nodes at 8+4, and lets several kinds of clients take
// turns during its rebuild. Rebuild rates are relative to the rate without clients and pacing. The
// clients' figures are relative to those after the rebuild. Each iteration has a new cluster, and the
// results are medians. Run it with -benchtime 5x on an idle machine with 25 GB of free space.
func BenchmarkRebuildBesideClients(b *testing.B) {
	all := map[string][]float64{}
	for round := 0; b.Loop(); round++ {
		figures := measureRebuild(b, round%2 == 0)
		b.Log(figures)
		for name, value := range figures {
			all[name] = append(all[name], value)
		}
	}
	b.ReportMetric(0, "ns/op")
	for name, values := range all {
		b.ReportMetric(benchprobe.Median(values), name)
	}
}

func measureRebuild(b *testing.B, unpacedFirst bool) map[string]float64 {
	const slice = 3 * time.Second
	c := startRebuildBench(b)
	defer c.remove()
	loads := map[string]loadgen.Config{
		"get64k": {Op: "get", Size: 64 << 10, Objects: 200},
		"get8m":  {Op: "get", Size: 8 << 20, Objects: 32},
		"put1m":  {Op: "put", Size: 1 << 20},
	}
	run := func(name string, d time.Duration) loadgen.Result {
		cfg := loads[name]
		cfg.Prefix, cfg.Duration = name+"/", d
		cfg.Concurrency = 24
		res := c.clients.benchLoad(b, cfg)
		cfg.NoPrepare = true
		loads[name] = cfg
		return res
	}
	c.clients.benchLoad(b, loadgen.Config{Op: "put", Prefix: "data/", Size: 16 << 20, Concurrency: 8, Duration: time.Minute})
	for name := range loads {
		run(name, time.Millisecond)
	}
	c.Nodes[len(c.Nodes)-1].Kill()

	figures, rates := map[string]float64{}, map[string]float64{}
	unpaced := func() {
		c.restart("0")
		figures["unpaced-MiB/s"], figures["cpu-s/GiB"] = c.during(func() { retry.Pause(b.Context(), slice) })
	}
	if unpacedFirst {
		unpaced()
	}
	c.restart("auto")
	stopWatching := c.watch()
	rates["idle"], _ = c.during(func() { retry.Pause(b.Context(), slice) })
	c.trickle(time.Second)
	rates["trickle"], _ = c.during(func() { c.trickle(slice) })
	beside := map[string]loadgen.Result{}
	for name := range loads {
		run(name, 2*time.Second)
		rates[name], _ = c.during(func() { beside[name] = run(name, 2*slice) })
	}
	stopWatching()
	if !unpacedFirst {
		unpaced()
	}
	if rate, _ := c.during(func() { retry.Pause(b.Context(), time.Second) }); rate == 0 {
		b.Error("the rebuild ended too early: write more data")
	}
	_, err := c.Nodes[0].Run(b.Context(), "admin", "rebalance", "status", "--wait", "--dir", c.Nodes[0].Dirs[0])
	c.must(err)
	for name, res := range beside {
		run(name, time.Second)
		alone := run(name, slice)
		figures[name+"-throughput"] = res.OpsPerS / alone.OpsPerS
		figures[name+"-p99"] = res.P99MS / alone.P99MS
	}
	figures["check-MiB/s"], figures["check-cpu-s/GiB"] = c.checkDrive()
	for name, rate := range rates {
		figures[name+"-rebuild"] = rate / figures["unpaced-MiB/s"]
	}
	return figures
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
				"OBJ_REBUILD_AFTER=5s", "OBJ_GET_CACHE_BYTES=0", benchprobe.NoScrub,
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
	if err != nil {
		c.b.Fatal(err)
	}
}

func (c *rebuildBench) remove() {
	c.must(c.Stop())
	for _, n := range c.Nodes {
		c.must(os.RemoveAll(n.Dirs[0]))
	}
}

// restart gives the running nodes a new OBJ_MOVE_RATE_BYTES, and waits until they rebuild.
func (c *rebuildBench) restart(rate string) {
	nodes := c.Running()
	c.must(testcluster.StopNodes(syscall.SIGKILL, nodes...))
	for _, n := range nodes {
		n.Env = append(n.Env, "OBJ_MOVE_RATE_BYTES="+rate)
		c.must(n.Start("--existing"))
	}
	c.must(c.Await(c.b.Context(), "the rebuild", func() error {
		if moved, err := c.clients.metric(movedBytes); err != nil || moved < 48<<20 {
			return errors.Join(err, fmt.Errorf("%v bytes have moved", moved))
		}
		return nil
	}))
}

// during returns the rate of rebuilt shard bytes while f runs, and the nodes' CPU time for them.
func (c *rebuildBench) during(f func()) (mibPerSecond, cpuPerGiB float64) {
	type sample struct {
		moved, cpu float64
		at         time.Time
		err        error
	}
	take := func() []sample {
		samples := make([]sample, len(c.clients.Nodes))
		var wg sync.WaitGroup
		for i, n := range c.clients.Nodes {
			wg.Go(func() {
				moved, err := nodeMetric(n, movedBytes)
				cpu, cpuErr := benchprobe.CPUSeconds(c.Nodes[i].Process.PID())
				samples[i] = sample{moved, cpu, time.Now(), errors.Join(err, cpuErr)}
			})
		}
		wg.Wait()
		return samples
	}
	before := take()
	f()
	var mib, cpu float64
	for i, after := range take() {
		c.must(errors.Join(before[i].err, after.err))
		moved := (after.moved - before[i].moved) / (1 << 20)
		mibPerSecond += moved / after.at.Sub(before[i].at).Seconds()
		mib += moved
		cpu += after.cpu - before[i].cpu
	}
	return mibPerSecond, cpu / mib * 1024
}

// checkDrive returns the rate at which the first node checks its drive, and its CPU time for that.
func (c *rebuildBench) checkDrive() (mibPerSecond, cpuPerGiB float64) {
	n := c.Nodes[0]
	sample := func() (mib, cpu float64) {
		read, _, err := benchprobe.DriveBytes(n.Process.PID())
		c.must(err)
		cpu, err = benchprobe.CPUSeconds(n.Process.PID())
		c.must(err)
		return float64(read) / (1 << 20), cpu
	}
	began := time.Now()
	mibBefore, cpuBefore := sample()
	_, err := n.Run(c.b.Context(), "admin", "drive", "check", "1", "--dir", n.Dirs[0])
	c.must(err)
	mib, cpu := sample()
	mib -= mibBefore
	return mib / time.Since(began).Seconds(), (cpu - cpuBefore) / mib * 1024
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
