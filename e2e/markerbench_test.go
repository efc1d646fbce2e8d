package e2e

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"
)

// BenchmarkListUnderDeleteMarkers compares ListObjectsV2 on a bucket whose 200,000 objects were all just deleted with the
// same call on an empty bucket. The calls alternate. It reports the ratio of the medians, and the first call's time.
func BenchmarkListUnderDeleteMarkers(b *testing.B) {
	const markers, batch, calls = 200_000, 1000, 3000
	c := startBenchCluster(b)
	client, ctx := c.sdk(c.Nodes[0], 5), b.Context()
	must := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	buckets := [2]*string{aws.String("empty"), aws.String("markers")}
	for _, bucket := range buckets {
		must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket}))
		must(client.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: bucket,
			VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}))
	}
	objects := make([]types.ObjectIdentifier, markers)
	var puts errgroup.Group
	puts.SetLimit(64)
	for i := range objects {
		objects[i].Key = aws.String(fmt.Sprintf("folder/%08d", i))
		puts.Go(func() error {
			_, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: buckets[1], Key: objects[i].Key})
			return err
		})
	}
	must(nil, puts.Wait())
	for some := range slices.Chunk(objects, batch) {
		must(client.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: buckets[1], Delete: &types.Delete{Objects: some, Quiet: aws.Bool(true)}}))
	}

	var times [2][]time.Duration
	for i := range 2 * calls {
		began := time.Now()
		page, err := client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: buckets[i%2]})
		if err != nil || len(page.Contents) > 0 {
			b.Fatalf("want an empty listing, got %+v, %v", page, err)
		}
		times[i%2] = append(times[i%2], time.Since(began))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(times[1][0].Seconds()*1000, "first-ms")
	slices.Sort(times[0])
	slices.Sort(times[1])
	empty, deleted := times[0][calls/2], times[1][calls/2]
	slow, _ := slices.BinarySearch(times[1], 10*empty)
	b.ReportMetric(float64(calls-slow), "calls-over-10x")
	b.ReportMetric(empty.Seconds()*1000, "empty-ms")
	b.ReportMetric(deleted.Seconds()/empty.Seconds(), "markers/empty")
}
