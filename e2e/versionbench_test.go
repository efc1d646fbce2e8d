package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// BenchmarkRemoveVersionsOfOneKey writes and deletes one key in turn, and then removes its versions
// and markers in listing order. It compares 20,000 of them with 2,000. It also reports what a HEAD
// of that key costs before and after the removal, relative to one of a key that never existed.
func BenchmarkRemoveVersionsOfOneKey(b *testing.B) {
	c := startBenchCluster(b)
	client := c.sdk(c.Nodes[0], 5)
	ctx := b.Context()
	key := aws.String("key")
	must := func(_ any, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	readCost := func(bucket *string) float64 {
		var took [2]time.Duration
		for i := range 2000 {
			began := time.Now()
			_, err := client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: bucket, Key: [2]*string{key, new("new")}[i%2]})
			if a, _ := answered(err); a.status != http.StatusNotFound {
				b.Fatalf("want 404, got %v", err)
			}
			took[i%2] += time.Since(began)
		}
		return took[0].Seconds() / took[1].Seconds()
	}
	removal := func(versions int) float64 {
		bucket := new(fmt.Sprint("versions-", versions))
		must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket}))
		must(client.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: bucket,
			VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}}))
		var all []types.ObjectIdentifier
		for len(all) < versions {
			put, err := client.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key})
			must(nil, err)
			marker, err := client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: key})
			must(nil, err)
			all = append(all, types.ObjectIdentifier{Key: key, VersionId: put.VersionId},
				types.ObjectIdentifier{Key: key, VersionId: marker.VersionId})
		}
		slices.Reverse(all)
		b.ReportMetric(readCost(bucket), "read-before")
		began := time.Now()
		for some := range slices.Chunk(all, 1000) {
			must(client.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: bucket, Delete: &types.Delete{Objects: some, Quiet: new(true)}}))
		}
		took := time.Since(began)
		b.ReportMetric(readCost(bucket), "read-after")
		must(client.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: bucket})) // it fails if a version is left
		return took.Seconds()
	}
	few := removal(2000)
	b.ReportMetric(removal(20_000)/few, "20000/2000")
	b.ReportMetric(0, "ns/op")
}
