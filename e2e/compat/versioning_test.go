package compat

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/must"
)

// versionedBucket has every kind of object in the folders of release 0.1.
const versionedBucket = "bucket-0"

const nullVersion = "null"

func (w writer) enableVersioning() error {
	_, err := w.s3.PutBucketVersioning(w.t.Context(), &s3.PutBucketVersioningInput{Bucket: w.bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	return err
}

func TestObjectsOfRelease01BecomeNullVersions(t *testing.T) {
	c, m := unpack(t, release01, "stopped")
	c.renewCertificates()
	c.open(release01, c.nodes...)
	w := m.writer(t, c.nodes[0], versionedBucket)
	w.put("old/open", segmentSize)
	c.expectNullVersions(w)
	m.verify(t, c.nodes[1])
}

// expectNullVersions enables versioning on a bucket of the release, and hides every object under a new version and a delete
// marker. Removing those must leave the bucket as it was.
func (c *testCluster) expectNullVersions(w writer) {
	t, ctx := c.t, c.t.Context()
	must.Succeed(t, w.enableVersioning())
	var size, uploadSize int
	for _, o := range w.Objects {
		n, err := strconv.Atoi(o.Headers["Content-Length"])
		must.Succeed(t, err)
		size += n
	}
	for _, u := range w.Uploads {
		for _, p := range u.Parts {
			uploadSize += p.Size
		}
	}
	n := len(w.Objects)
	c.awaitUsage(map[string]int{"objects": n, "versions": n, "delete_markers": 0, "bytes": size, "upload_bytes": uploadSize})

	const newer = "newer"
	for key := range w.Objects {
		_, err := w.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: w.bucket, Key: &key, Body: bytes.NewReader([]byte(newer))})
		must.Succeed(t, err)
		_, err = w.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: w.bucket, Key: &key})
		must.Succeed(t, err)
	}
	c.awaitUsage(map[string]int{"objects": 0, "versions": 2 * n, "delete_markers": n, "bytes": size + n*len(newer)})
	for key, o := range w.Objects {
		out, err := w.s3.GetObject(ctx, &s3.GetObjectInput{Bucket: w.bucket, Key: &key, VersionId: new(nullVersion), ChecksumMode: types.ChecksumModeEnabled})
		must.Succeed(t, err)
		data, err := io.ReadAll(out.Body)
		must.Succeed(t, err)
		must.Succeed(t, out.Body.Close())
		if headers := objectHeaders(out.ResultMetadata); digest(data) != o.SHA256 || !maps.Equal(headers, o.Headers) {
			t.Errorf("the null version of %s has SHA-256 %s and headers %v, want %+v", key, digest(data), headers, o)
		}
	}

	list, err := w.s3.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: w.bucket})
	must.Succeed(t, err)
	var nulls []string
	var added []types.ObjectIdentifier
	for _, v := range list.Versions {
		if *v.VersionId == nullVersion {
			nulls = append(nulls, *v.Key)
		} else {
			added = append(added, types.ObjectIdentifier{Key: v.Key, VersionId: v.VersionId})
		}
	}
	for _, marker := range list.DeleteMarkers {
		added = append(added, types.ObjectIdentifier{Key: marker.Key, VersionId: marker.VersionId})
	}
	if want := slices.Sorted(maps.Keys(w.Objects)); !slices.Equal(nulls, want) {
		t.Errorf("these keys have a null version: %q, want %q", nulls, want)
	}
	_, err = w.s3.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: w.bucket, Delete: &types.Delete{Objects: added}})
	must.Succeed(t, err)

	// An upload that the release opened becomes an ordinary version, and keeps the null version of its key.
	w.finishUploads()
	list, err = w.s3.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: w.bucket, Prefix: new("old/open")})
	must.Succeed(t, err)
	if v := list.Versions; len(v) != 3 || *v[0].VersionId == nullVersion || *v[1].VersionId != nullVersion || *v[2].VersionId == nullVersion {
		t.Errorf("the completed uploads have %d versions, want a new one over a null version, and another new one", len(v))
	}
	c.awaitUsage(map[string]int{"objects": n + 1, "versions": n + 2, "delete_markers": 0, "bytes": size + uploadSize + 2*segmentSize, "upload_bytes": 0})
}

// awaitUsage waits until one node exports these objstore_bucket metrics for versionedBucket.
func (c *testCluster) awaitUsage(want map[string]int) {
	c.t.Helper()
	c.poll(fmt.Sprint("the usage ", want), func() error {
		bucket, err := c.nodes[0].admin.Bucket(c.t.Context(), versionedBucket)
		if err != nil {
			return err
		}
		var seen []byte
		for _, n := range c.running() {
			lines, matches := bucketMetrics(c.t, n, bucket.ID), 0
			for name, value := range want {
				if bytes.Contains(lines, fmt.Appendf(nil, "objstore_bucket_%s{bucket=%q} %g\n", name, bucket.ID, float64(value))) {
					matches++
				}
			}
			seen = append(seen, lines...)
			if matches == len(want) {
				return nil
			}
		}
		return fmt.Errorf("the nodes export\n%s", seen)
	})
}

func bucketMetrics(t *testing.T, n *node, id string) (lines []byte) {
	resp, err := http.Get("http://" + n.Host + ":9001/metrics")
	must.Succeed(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must.Succeed(t, err)
	for line := range bytes.Lines(text) {
		if bytes.Contains(line, []byte(strconv.Quote(id))) {
			lines = append(lines, line...)
		}
	}
	return lines
}
