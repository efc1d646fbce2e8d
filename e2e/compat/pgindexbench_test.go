package compat

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// BenchmarkIndexedPut compares the CPU time of all nodes for a PUT of 16 KiB, in two clusters that
// run this binary at format level 2 and at the newest. One iteration is four rounds;
// run it with -benchtime 20x.
func BenchmarkIndexedPut(b *testing.B) {
	plain := startPutCluster(b, release02, nodeCount)
	indexed := startPutCluster(b, release02, nodeCount)
	indexed.finalize()
	plain.cpuPerPut()
	indexed.cpuPerPut()
	var ratios []float64
	var without, with float64
	for b.Loop() {
		first := plain.cpuPerPut()
		middle := indexed.cpuPerPut() + indexed.cpuPerPut()
		outer := first + plain.cpuPerPut()
		ratios = append(ratios, middle/outer)
		without += outer
		with += middle
	}
	slices.Sort(ratios)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(without/float64(2*len(ratios))*1e6, "cpu-µs/put")
	b.ReportMetric(ratios[len(ratios)/2], "indexed/plain-median")
	b.ReportMetric(with/without, "indexed/plain-total") // this one has the rounds with compactions
}

// putCluster is a cluster that a release formed, and that runs this binary now.
type putCluster struct {
	testcluster.Cluster
	b       testing.TB
	admin   *admin.Client
	clients []*s3.Client
	keys    int
}

func startPutCluster(b testing.TB, founder version, nodes int) *putCluster {
	testenv.RequireE2E(b)
	c := &putCluster{b: b}
	network := testcluster.MustReserve(b)
	dir := b.TempDir()
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		n := &testcluster.Node{Name: name, Binary: founder.binary(), Host: network.Host(i + 1), Dirs: []string{filepath.Join(dir, name)},
			Env: []string{"OBJ_ROOT_ACCESS_KEY=" + accessKey, "OBJ_ROOT_SECRET_KEY=" + secretKey, "OBJ_S3_RDMA=off",
				"OBJ_META_GROUPS=2", "OBJ_DRIVE_RESERVE_BYTES=16MiB", "OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_VERIFY_INTERVAL=0"}}
		c.Nodes = append(c.Nodes, n)
		c.clients = append(c.clients, s3.New(s3.Options{BaseEndpoint: new(n.S3()), Region: region, UsePathStyle: true,
			Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, "")}))
	}
	testcluster.Manage(b, &c.Cluster)
	c.must(c.Form(b.Context()))
	c.must(testcluster.StopNodes(syscall.SIGTERM, c.Nodes...))
	for _, n := range c.Nodes {
		n.Binary = current.binary()
		c.must(n.Start("--existing"))
	}
	c.must(c.AwaitReady(b.Context()))
	var err error
	c.admin, err = admin.NewClient([]string{c.Nodes[0].Admin()}, accessKey, secretKey, region)
	c.must(err)
	_, err = c.clients[0].CreateBucket(b.Context(), &s3.CreateBucketInput{Bucket: new("bench")})
	c.must(err)
	return c
}

func (c *putCluster) finalize() {
	_, err := c.admin.FinalizeUpgrade(c.b.Context())
	c.must(err)
}

func (c *putCluster) must(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}

// total adds up a metric over all nodes.
func (c *putCluster) total(name string) (sum float64) {
	for _, n := range c.Nodes {
		value, err := metric(n, name)
		c.must(err)
		sum += value
	}
	return sum
}

func (c *putCluster) cpuSeconds() float64 { return c.total("process_cpu_seconds_total") }

// cpuPerPut writes new objects on 16 connections, and returns the cluster's CPU seconds for one.
func (c *putCluster) cpuPerPut() float64 {
	puts := 1000
	if testing.Short() {
		puts = 50
	}
	before, body := c.cpuSeconds(), make([]byte, 16<<10)
	var g errgroup.Group
	g.SetLimit(16)
	for i := range puts {
		c.keys++
		key := fmt.Sprintf("some/folder/with/keys/%08d", c.keys)
		g.Go(func() error {
			_, err := c.clients[i%len(c.clients)].PutObject(c.b.Context(), &s3.PutObjectInput{Bucket: new("bench"), Key: &key, Body: bytes.NewReader(body)})
			return err
		})
	}
	c.must(g.Wait())
	return (c.cpuSeconds() - before) / float64(puts)
}
