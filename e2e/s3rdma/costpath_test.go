package s3rdma

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/testcluster"
)

// costSettings has the node settings of each path. Paths with equal settings share a cluster.
// "default" leaves direct placement to each binary's default, and "rdma" goes through the gateway.
var costSettings = map[string]string{
	"http-tcp":     "OBJ_S3_RDMA_DIRECT=off",
	"unsigned-tcp": "OBJ_S3_RDMA_DIRECT=off",
	"http-rdma":    "OBJ_RDMA_INTERNODE=on OBJ_S3_RDMA_DIRECT=off",
	"rdma-tcp":     "OBJ_S3_RDMA_DIRECT=off",
	"rdma-rdma":    "OBJ_RDMA_INTERNODE=on OBJ_S3_RDMA_DIRECT=off",
	"direct-rdma":  "OBJ_RDMA_INTERNODE=on OBJ_S3_RDMA_DIRECT=on",
	"default-tcp":  "",
	"default-rdma": "OBJ_RDMA_INTERNODE=on",
}

// costDataShards is the number of data shards in a cluster of each supported size.
var costDataShards = map[int]int{4: 2, 12: 8}

// costPath is one combination of transports on one binary.
type costPath struct {
	*cluster
	edge   string // http, unsigned (HTTP with UNSIGNED-PAYLOAD), rdma, default, or direct (RDMA with direct placement)
	shards string // tcp or rdma

	clients [costGatewayNodes]*client.Client
	buffers map[costBufferKey]*client.Buffer
	idle    float64 // CPU seconds per second that the servers use without requests
}

type costBufferKey struct {
	node, worker int
	size         int64
}

func (p *costPath) String() string { return p.edge + "-" + p.shards }

func (p *costPath) overHTTP() bool { return p.edge == "http" || p.edge == "unsigned" }

// costTestbed starts each cluster when a row first needs it.
type costTestbed struct {
	*cluster                         // has no nodes, and owns the network namespace
	clusters map[[2]string]*cluster  // by settings and binary
	paths    map[[2]string]*costPath // by name and binary
}

func newCostTestbed(t *testing.T) *costTestbed {
	c := &cluster{t: t, fabric: needDevice(t), bin: testcluster.MustBinary(t)}
	c.network(0)
	return &costTestbed{c, map[[2]string]*cluster{}, map[[2]string]*costPath{}}
}

// path returns a path on a baseline binary, or on the binary under test if baseline is empty.
func (b *costTestbed) path(name, baseline string) *costPath {
	if p := b.paths[[2]string{name, baseline}]; p != nil {
		return p
	}
	key := [2]string{costSettings[name], baseline}
	if b.clusters[key] == nil {
		b.clusters[key] = b.start(costSettings[name], baseline)
	}
	p := &costPath{cluster: b.clusters[key], buffers: map[costBufferKey]*client.Buffer{}}
	p.edge, p.shards, _ = strings.Cut(name, "-")
	if p.shards == "rdma" {
		(&railCluster{cluster: p.cluster}).waitRails(1)
	}
	for i := range p.clients {
		p.clients[i] = p.client(i, func(cfg *client.Config) { cfg.SignPayload, cfg.HTTPOnly = p.edge != "unsigned", p.overHTTP() })
	}
	b.paths[[2]string{name, baseline}] = p
	return p
}

func (b *costTestbed) start(settings, baseline string) *cluster {
	binary := cmp.Or(baseline, b.bin)
	if baseline == "" {
		settings += " " + *costEnv
	}
	c := b.startAnother(*costNodes, 20*(len(b.clusters)+1), func(i int) []string {
		// The long grace period keeps garbage collection out of later slices.
		env := []string{envBinary + "=" + binary, "OBJ_SHARD_TLS=off", "OBJ_GARBAGE_GRACE=1h", "OBJ_RDMA_TRAFFIC_CLASS=104",
			"OBJ_S3_ETAG=" + []string{"md5", "fast"}[i%2], benchprobe.NoScrub, benchprobe.NoGatewayCache}
		env = append(env, benchprobe.LeaderLeaseFor(binary)...)
		if i >= costGatewayNodes { // otherwise, each node sizes itself for the whole machine
			env = append(env, "OBJ_PUT_BUFFER_BYTES=16MiB", "OBJ_GET_BUFFER_BYTES=16MiB", "OBJ_SHARD_BUFFER_BYTES=48MiB")
		}
		return slices.Concat(env, strings.Fields(settings))
	})
	c.bucket(c.client(0, nil), "bucket")
	return c
}

// measureIdle sets each path's idle rate. It returns the cores that all clusters use without
// requests, devices included, which bounds how much they disturb each other.
func (b *costTestbed) measureIdle() float64 {
	total := func() (seconds float64) {
		for _, c := range b.clusters {
			server, device := (&costPath{cluster: c}).cpu()
			seconds += server + device
		}
		return seconds
	}
	before, began := total(), time.Now()
	var wg sync.WaitGroup
	for _, p := range b.paths {
		wg.Go(func() { p.idle = p.cpuRate(costIdle) })
	}
	wg.Wait()
	return (total() - before) / time.Since(began).Seconds()
}

// driveReads returns the bytes that the nodes have read from the drive.
func (p *costPath) driveReads() (total int64) {
	for _, nd := range p.nodes {
		read, _, err := benchprobe.DriveBytes(nd.Process.PID())
		p.check(err)
		total += read
	}
	return total
}

// cpu returns the CPU seconds that the nodes have used, apart from their emulated devices, and those of the devices.
func (p *costPath) cpu() (server, device float64) {
	for _, nd := range p.nodes {
		all, err := benchprobe.CPUSeconds(nd.Process.PID())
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
