package s3rdma

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/client"
	"objstore/client/bench"
	"objstore/internal/config"
	"objstore/internal/parse"
	"objstore/internal/sigv4"
	"objstore/internal/verbs/double"
)

// Flags of the measurement; make bench-s3rdma gives them.
var (
	costOut     = flag.String("cost", "", "measure what serving costs and write the table into this `file`")
	costDirect  = flag.Bool("cost-direct", false, "with OBJ_S3_RDMA_DIRECT=on")
	costRounds  = flag.Int("cost-rounds", 3, "rounds, of which the median is reported")
	costSizes   = flag.String("cost-sizes", "1MiB,8MiB,64MiB", "object sizes")
	costVolume  = flag.String("cost-volume", "192MiB", "bytes of each slice")
	costProfile = flag.String("cost-profile", "", "leave each node's CPU profiles of the first round in this `folder`")
)

const (
	costWorkers   = 2
	costGetVolume = 3 // times that of puts: gets take less
	costNodes     = 4
	costIdle      = 5 * time.Second  // in which nobody asks for anything
	costSettle    = 20 * time.Second // at most, until the servers are done with what came before
	costWindow    = 500 * time.Millisecond
)

// costCell is one operation, kind of ETag, size and way.
type costCell struct {
	op, etag, via string
	size          int64
}

// costSample is what one slice took, in seconds for each GiB of bodies.
type costSample struct {
	round                         int
	server, copies, threads, idle float64
}

// coster measures.
type coster struct {
	*cluster
	cells  map[costCell][]costSample
	failed map[costCell]int // slices in which an operation failed, or went another way
	before costState
	prof   sync.WaitGroup
	idle   float64 // seconds that all servers use a second when nobody asks for anything
}

// costState is what had been used at one moment.
type costState struct {
	server          float64
	copies, threads time.Duration
}

// etagOf says which kind of ETag node i makes: gateways differ in that alone, so that both are measured in one cluster.
func costETag(i int) string { return []string{"md5", "fast"}[i%2] }

// TestWhatServingCosts measures the servers' CPU time for bodies over RDMA and over HTTP in turns. It is no test of
// speed: it fails only where nothing could be measured. Slices in which an operation failed do not count.
func TestWhatServingCosts(t *testing.T) {
	if *costOut == "" {
		t.Skip("a measurement; make bench-s3rdma runs it")
	}
	c := startEach(t, costNodes, func(i int) []string {
		env := []string{"OBJ_SHARD_TLS=off", "OBJ_GARBAGE_GRACE=1h", "OBJ_S3_ETAG=" + costETag(i)} // nothing is removed while others are measured
		if *costDirect {
			env = append(env, "OBJ_S3_RDMA_DIRECT=on")
		}
		return env
	})
	k := &coster{cluster: c, cells: map[costCell][]costSample{}, failed: map[costCell]int{}}
	c.bucket(c.client(0, nil), "bucket")
	k.idle = k.idleRate()
	volume, err := parse.Size(*costVolume)
	if err != nil {
		t.Fatal(err)
	}
	var sizes []int64
	for s := range strings.SplitSeq(*costSizes, ",") {
		n, err := parse.Size(s)
		if err != nil {
			t.Fatal(err)
		}
		sizes = append(sizes, n)
	}
	for round := range *costRounds {
		for _, size := range sizes {
			for i := range 2 {
				k.measure(round, i, bench.Put, size, volume)
			}
			k.measure(round, round%2, bench.Get, size, costGetVolume*volume)
		}
		t.Logf("round %d of %d is done", round+1, *costRounds)
	}
	text := k.report(sizes)
	t.Logf("\n%s", text)
	if err := os.WriteFile(*costOut, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// measure runs one operation of one size through node i, over both ways in turns.
func (k *coster) measure(round, i int, op string, size, volume int64) {
	k.t.Helper()
	via := []string{bench.HTTP, bench.RDMA}
	if round%2 == 1 {
		slices.Reverse(via)
	}
	etag := costETag(i)
	if op == bench.Get {
		etag = "any"
	}
	cfg := bench.Config{Endpoints: []string{k.nodes[i].url()}, Bucket: "bucket", Prefix: "cost/", Op: op, Sizes: []int64{size}, Via: via, Concurrency: costWorkers,
		Count: max(costWorkers, volume/size), Rounds: 1, Memory: 1 << 30,
		Client: client.Config{AccessKey: k.accessKey, SecretKey: k.secretKey, SignPayload: true, Device: "mlx5_0", Address: netip.MustParseAddr(clientAddr)}}
	var used []costState
	cfg.Slice = func(s bench.Slice, begins bool) {
		if begins {
			k.settle()
			if *costProfile != "" && round == 0 {
				k.profile(fmt.Sprintf("%s-%s-%s-%s", op, etag, config.FormatSize(size), s.Via))
			}
			k.before = k.state()
			return
		}
		now := k.state()
		used = append(used, costState{now.server - k.before.server, now.copies - k.before.copies, now.threads - k.before.threads})
		k.prof.Wait()
	}
	rep, err := bench.Run(context.Background(), cfg)
	if err != nil {
		k.t.Fatal(err)
	}
	for j := range rep.Rows {
		r := &rep.Rows[j]
		cell := costCell{op, etag, r.Via, size}
		if !r.AsAsked() {
			k.failed[cell]++
			k.t.Logf("%+v does not count: %+v", cell, *r)
			continue
		}
		gib := float64(r.Bytes) / (1 << 30)
		k.cells[cell] = append(k.cells[cell], costSample{round, used[j].server / gib, used[j].copies.Seconds() / gib, used[j].threads.Seconds() / gib, k.idle * r.DurationS / gib})
	}
}

// state reads what the servers have used so far.
func (k *coster) state() costState {
	k.t.Helper()
	var s costState
	ours := map[int]bool{}
	for _, nd := range k.nodes {
		cpu, err := cpuSeconds(nd.cmd.Process.Pid)
		if err != nil {
			k.t.Fatal(err)
		}
		s.server += cpu
		ours[nd.cmd.Process.Pid] = true
	}
	all, err := double.Accesses(k.fabric)
	if err != nil {
		k.t.Fatal(err)
	}
	for _, a := range all {
		if ours[a.By] {
			s.copies += a.Copy
			s.threads += a.CPU
		}
	}
	return s
}

// idleRate is what all servers use for each second in which nobody asks for anything.
func (k *coster) idleRate() float64 {
	before, began := k.state(), time.Now()
	timer := time.NewTimer(costIdle)
	<-timer.C
	return (k.state().server - before.server) / time.Since(began).Seconds()
}

// settle waits until the servers use about what they use when nobody asks for anything.
func (k *coster) settle() {
	tick := time.NewTicker(costWindow)
	defer tick.Stop()
	before, began := k.state().server, time.Now()
	for end := began.Add(costSettle); began.Before(end); {
		<-tick.C
		now, at := k.state().server, time.Now()
		if (now-before)/at.Sub(began).Seconds() <= 1.5*k.idle+0.02 {
			return
		}
		before, began = now, at
	}
}

// profile begins to collect every node's CPU profile.
func (k *coster) profile(name string) {
	for i, nd := range k.nodes {
		k.prof.Go(func() {
			if err := k.profileNode(nd, filepath.Join(*costProfile, fmt.Sprintf("%s-n%d.pprof", name, i+1))); err != nil {
				k.t.Logf("profile of %s: %v", nd.addr, err)
			}
		})
	}
}

// profileSeconds is enough for most of a slice and short enough to wait for.
const profileSeconds = "6"

func (k *coster) profileNode(nd *node, path string) error {
	r, err := http.NewRequest(http.MethodGet, nd.admin()+"/debug/pprof/profile?seconds="+profileSeconds, nil)
	if err != nil {
		return err
	}
	date, auth := sigv4.New(k.accessKey, k.secretKey, "us-east-1", "s3").Sign(time.Now(), sigv4.Request{Method: r.Method, Host: r.URL.Host, Path: r.URL.Path,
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

// cpuSeconds reads utime and stime of /proc/PID/stat (proc_pid_stat(5)), fields 14 and 15, in ticks of 10 ms.
func cpuSeconds(pid int) (float64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	var user, system float64
	if len(f) < 13 {
		return 0, fmt.Errorf("/proc/%d/stat: read %d fields", pid, len(f))
	}
	if _, err := fmt.Sscan(f[11]+" "+f[12], &user, &system); err != nil {
		return 0, err
	}
	return (user + system) / 100, nil
}
