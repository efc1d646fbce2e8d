package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"objstore/internal/test/benchprobe"
)

// BenchmarkLoggedPut compares the CPU time of three nodes for a PUT of 1 KiB into a bucket with a
// change log and one without. The target has stopped answering, so nothing is delivered. One
// iteration is four rounds; run it with -benchtime 20x.
func BenchmarkLoggedPut(b *testing.B) {
	c := startBenchNodes(b, 3, "OBJ_META_GROUPS=1")
	must := func(_ any, err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	var hung atomic.Bool
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if hung.Load() {
			<-b.Context().Done()
		}
	}))
	b.Cleanup(hook.Close)
	out, err := c.try("admin", "target", "add", "hook", "--webhook", hook.URL, "--json", "--dir", c.dir)
	must(out, err)
	var target struct{ ARN string }
	must(nil, json.Unmarshal(out, &target))
	client := c.sdk(c.Nodes[0], 5)
	for _, bucket := range []string{"plain", "logged"} {
		must(client.CreateBucket(b.Context(), &s3.CreateBucketInput{Bucket: &bucket}))
	}
	must(client.PutBucketNotificationConfiguration(b.Context(), &s3.PutBucketNotificationConfigurationInput{Bucket: new("logged"),
		NotificationConfiguration: &types.NotificationConfiguration{QueueConfigurations: []types.QueueConfiguration{
			{QueueArn: &target.ARN, Events: []types.Event{"s3:ObjectCreated:*"}}}}}))
	hung.Store(true)

	puts := 2000
	keys := 0
	body := make([]byte, 1024)
	if testing.Short() {
		puts = 100
	}
	cpuSeconds := func() (sum float64) {
		for _, n := range c.Nodes {
			seconds, err := benchprobe.CPUSeconds(n.PID)
			must(seconds, err)
			sum += seconds
		}
		return sum
	}
	cpuPerPut := func(bucket string) float64 {
		before := cpuSeconds()
		var g errgroup.Group
		g.SetLimit(8)
		for range puts {
			keys++
			in := &s3.PutObjectInput{Bucket: &bucket, Key: new(fmt.Sprintf("some/folder/%08d", keys)), Body: bytes.NewReader(body)}
			g.Go(func() error {
				_, err := client.PutObject(b.Context(), in)
				return err
			})
		}
		must(nil, g.Wait())
		return (cpuSeconds() - before) / float64(puts)
	}
	for range 3 { // the scanner reads until its window is full
		cpuPerPut("logged")
	}
	var ratios []float64
	var without, with float64
	for b.Loop() {
		first := cpuPerPut("plain")
		middle := cpuPerPut("logged") + cpuPerPut("logged")
		outer := first + cpuPerPut("plain")
		ratios = append(ratios, middle/outer)
		without = without + outer
		with = with + middle
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(without/float64(2*len(ratios))*1e6, "cpu-µs/put")
	b.ReportMetric(benchprobe.Median(ratios), "logged/plain-median")
	b.ReportMetric(with/without, "logged/plain-total")
}
