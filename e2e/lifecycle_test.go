package e2e

import (
	"bytes"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// dataFolderBytes returns the size of all files in the nodes' data folders.
func (c *cluster) dataFolderBytes() (total int64) {
	for _, n := range c.Nodes {
		for _, dir := range n.Data {
			_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error { // files come and go
				if err == nil {
					if info, err := d.Info(); err == nil {
						total += info.Size()
					}
				}
				return nil
			})
		}
	}
	return total
}

func TestLifecycleRulesFreeSpace(t *testing.T) {
	t.Parallel()
	const size = 6 << 20 // each shard gets a file of its own
	c := startCluster(t, options{env: append(patientEnv(), "OBJ_META_GROUPS=2", "OBJ_LIFECYCLE_DAY=1s", "OBJ_LIFECYCLE_INTERVAL=1s", "OBJ_GARBAGE_GRACE=1s",
		"OBJ_METRICS_BUCKET_LABEL=name")})
	cl := c.sdk(c.Nodes[0], 5)
	ctx := testwait.Context(t, 4*patience.Limit)
	bucket := new("expiry")
	body := testrand.Bytes(size, testrand.Seed(t), 0)
	check := func(_ any, err error) {
		t.Helper()
		must.Succeed(t, err)
	}
	awaitUsage := func(want map[string]float64) {
		t.Helper()
		testwait.Await(t, "the bucket's usage", func() error {
			for name, value := range want { // summed over all nodes, so a second exporter would show
				if got, err := c.metric(`objstore_bucket_` + name + `{bucket="expiry"}`); err != nil || got != value {
					return fmt.Errorf("%s is %g, expected %g: %w", name, got, value, err)
				}
			}
			return nil
		})
	}
	createBucket(t, cl, *bucket)
	check(cl.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: bucket, VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}}))
	for _, key := range []string{"tmp/a", "tmp/b", "stays"} {
		check(nil, putObject(t, cl, *bucket, key, body))
	}
	upload, err := cl.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: new("tmp/upload")})
	check(upload, err)
	check(cl.UploadPart(ctx, &s3.UploadPartInput{Bucket: bucket, Key: upload.Key, UploadId: upload.UploadId, PartNumber: aws.Int32(1), Body: bytes.NewReader(body)}))
	awaitUsage(map[string]float64{"objects": 3, "upload_bytes": size})
	before := c.dataFolderBytes()

	check(cl.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: bucket, LifecycleConfiguration: &types.BucketLifecycleConfiguration{
		Rules: []types.LifecycleRule{{Status: "Enabled", Filter: &types.LifecycleRuleFilter{Prefix: new("tmp/")}, Expiration: &types.LifecycleExpiration{Days: aws.Int32(1)},
			NoncurrentVersionExpiration:    &types.NoncurrentVersionExpiration{NoncurrentDays: aws.Int32(1)},
			AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(1)}}}}}))
	testwait.Await(t, "the removal of the versions and markers", func() error {
		out, err := cl.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: bucket, Prefix: new("tmp/")})
		if err == nil && len(out.Versions)+len(out.DeleteMarkers) > 0 {
			err = fmt.Errorf("%d versions and %d markers remain", len(out.Versions), len(out.DeleteMarkers))
		}
		return err
	})
	awaitUsage(map[string]float64{"objects": 1, "delete_markers": 0, "upload_bytes": 0})
	testwait.Await(t, "the removal of the shards", func() error {
		if freed := before - c.dataFolderBytes(); freed < 3*size { // parity adds more than the metadata grows
			return fmt.Errorf("%d bytes are freed", freed)
		}
		return nil
	})
	check(nil, readBack(t, cl, *bucket, "stays", digestBytes(body)))
}
