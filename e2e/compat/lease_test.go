package compat

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/e2e/internal/release"
	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// leasedReads lists every group's bucket many times through each node, and returns how many reads
// the given nodes have answered under a leader lease since they started.
func (c *testCluster) leasedReads(nodes ...*node) (sum float64) {
	for i := range 10 * groupCount * len(c.nodes) {
		_, err := c.nodes[i%len(c.nodes)].s3.ListObjectsV2(c.t.Context(), &s3.ListObjectsV2Input{Bucket: new(bucketName(i / 10 % groupCount))})
		must.Succeed(c.t, err)
	}
	for _, n := range nodes {
		reads, err := metric(n.Node, "objstore_meta_leased_reads_total")
		must.Succeed(c.t, err)
		sum += reads
	}
	return sum
}

func (c *testCluster) awaitLeading(n *node) {
	c.poll(n.Name+" to lead a metadata group", func() error {
		info, err := n.admin.Info(c.t.Context())
		if err != nil {
			return err
		}
		for group := range uint32(groupCount) {
			if testcluster.Leader(&info, group+1) == n.Name {
				return nil
			}
		}
		return errors.New("it leads none")
	})
}

func TestLeaderLeasesWorkInAMixedClusterUntilTheyAreTurnedOff(t *testing.T) {
	c, m := newCluster(t), manifest{}
	last := c.nodes[3]
	c.setenv("OBJ_META_LEADER_LEASE=on")
	c.bootstrap(previous, previous, previous, current)
	for i := range groupCount {
		m.writer(t, last, bucketName(i))
	}
	c.awaitLeading(last)
	for _, leaders := range [][]*node{c.nodes[3:], c.nodes[:3]} {
		c.poll("leased reads", func() error {
			if c.leasedReads(leaders...) == 0 {
				return errors.New("there are none")
			}
			return nil
		})
	}

	c.stop(syscall.SIGTERM, c.nodes...)
	c.setenv("OBJ_META_LEADER_LEASE=off")
	c.restart(current, c.nodes...)
	if reads := c.leasedReads(c.nodes...); reads != 0 {
		t.Errorf("%v reads were leased although the setting is off", reads)
	}
}

// BenchmarkSmallGets compares GETs of 4 KiB with release 0.5, in two clusters of twelve nodes at 8+4.
// One iteration is four rounds of 1.5 s, in the order old, new, new, old; run it with -benchtime 6x.
// The results are medians, and include heartbeats. It counts all of the machine's TCP segments,
// so nothing else may run.
func BenchmarkSmallGets(b *testing.B) {
	binaries[release05] = release.MustBinary(b, release.V05)
	old := startPutClusterOf(b, release05, release05, 12)
	now := startPutCluster(b, release05, 12)
	for _, c := range []*putCluster{old, now} {
		c.awaitVoters(7)
		c.getCosts(32, true)
	}
	for _, clients := range []int{1, 32} {
		b.Run(fmt.Sprintf("%dclients", clients), func(b *testing.B) {
			samples := map[*putCluster]map[string][]float64{old: {}, now: {}}
			for b.Loop() {
				for _, c := range []*putCluster{old, now, now, old} {
					c.b = b
					for unit, value := range c.getCosts(clients, false) {
						samples[c][unit] = append(samples[c][unit], value)
					}
				}
			}
			b.ReportMetric(0, "ns/op")
			for unit := range samples[old] {
				b.ReportMetric(benchprobe.Median(samples[old][unit]), unit+"-old")
				b.ReportMetric(benchprobe.Median(samples[now][unit]), unit+"-new")
			}
		})
	}
}

// getCosts runs one round of GETs, and returns what one of them cost, by unit.
func (c *putCluster) getCosts(clients int, prepare bool) map[string]float64 {
	c.keys++
	cfg := loadgen.Config{AccessKey: accessKey, SecretKey: secretKey, Region: region,
		Bucket: "bench", Prefix: "small/", Op: "get", Size: 4 << 10, Objects: 1000,
		Concurrency: clients, Duration: 1500 * time.Millisecond, Unsigned: true, Keep: true, NoPrepare: !prepare}
	for i := range c.Nodes { // a single client gets another gateway in each round
		cfg.Endpoints = append(cfg.Endpoints, c.Nodes[(c.keys+i)%len(c.Nodes)].S3())
	}
	secondsBefore := c.cpuSeconds()
	segmentsBefore := sentSegments(c.b)
	res, err := loadgen.Run(c.b.Context(), cfg)
	if err != nil || res.Errors > 0 || res.Ops == 0 {
		c.b.Fatalf("%+v: %v", res, err)
	}
	seconds := c.cpuSeconds()
	gets := float64(res.Ops)
	return map[string]float64{
		"cpu-ms":   (seconds - secondsBefore) * 1000 / gets,
		"segments": (sentSegments(c.b) - segmentsBefore) / gets,
		"p50-ms":   res.P50MS,
	}
}

// sentSegments returns how many TCP segments this network namespace has sent.
func sentSegments(tb testing.TB) float64 {
	text, err := os.ReadFile("/proc/net/snmp")
	must.Succeed(tb, err)
	var rows [][]string // the names, and then the values
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "Tcp:") {
			rows = append(rows, strings.Fields(line))
		}
	}
	segments, err := strconv.ParseFloat(rows[1][slices.Index(rows[0], "OutSegs")], 64)
	must.Succeed(tb, err)
	return segments
}
