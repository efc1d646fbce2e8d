package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// noncurrent is a versioned bucket in which only noncurrent versions have shards.
type noncurrent struct {
	t        *testing.T
	c        *cluster
	bucket   string
	versions []storedVersion
	blobs    int
}

const (
	smallVersion = 16 << 10
	largeVersion = 5 << 20 // its shards are files, and it can be the first of two parts
)

type storedVersion struct {
	key, id string
	digest
}

// storeNoncurrent stores a null version, an overwritten version, a multipart version and a version under a delete marker.
// Each blob has this size.
func storeNoncurrent(t *testing.T, c *cluster, size int) *noncurrent {
	n, cl := &noncurrent{t: t, c: c, bucket: "noncurrent"}, c.sdk(c.Nodes[0], 5)
	createBucket(t, cl, n.bucket)
	put := func(key string, multipart bool) {
		parts := 1
		if multipart && size == largeVersion {
			parts = 2
		}
		body := testrand.Bytes(parts*size, 1, uint64(n.blobs))
		n.blobs += parts
		if multipart {
			putInParts(t, cl, n.bucket, key, body, parts)
		} else {
			must.Succeed(t, putObject(t, cl, n.bucket, key, body))
		}
		head, err := cl.HeadObject(testwait.Context(t, patience.Limit), &s3.HeadObjectInput{Bucket: &n.bucket, Key: &key})
		must.Succeed(t, err)
		if head.VersionId == nil {
			head.VersionId = new(nullVersion)
		}
		n.versions = append(n.versions, storedVersion{key, *head.VersionId, digestBytes(body)})
	}
	put("overwritten", false)
	_, err := cl.PutBucketVersioning(testwait.Context(t, patience.Limit), &s3.PutBucketVersioningInput{Bucket: &n.bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	must.Succeed(t, err)
	put("overwritten", false)
	put("overwritten", true)
	must.Succeed(t, putObject(t, cl, n.bucket, "overwritten", []byte("inline")))
	put("deleted", false)
	_, err = cl.DeleteObject(testwait.Context(t, patience.Limit), &s3.DeleteObjectInput{Bucket: &n.bucket, Key: new("deleted")})
	must.Succeed(t, err)
	c.waitRepaired()
	return n
}

func (n *noncurrent) readAll(via node) {
	n.t.Helper()
	for _, v := range n.versions {
		out, err := n.c.sdk(via, 5).GetObject(testwait.Context(n.t, patience.Limit), &s3.GetObjectInput{Bucket: &n.bucket, Key: &v.key, VersionId: &v.id})
		must.Succeed(n.t, err)
		got, err := digestOf(out.Body)
		if err := errors.Join(err, out.Body.Close()); err != nil || got != v.digest {
			n.t.Fatalf("version %s of %s: read %s, expected %s: %v", v.id, v.key, got, v.digest, err)
		}
	}
}

// shards runs admin object on a version until every drive answers.
func (n *noncurrent) shards(v storedVersion) []shardInfo {
	n.t.Helper()
	var report struct{ Shards []shardInfo }
	testwait.Await(n.t, "the shards of version "+v.id, func() error {
		err := n.c.tryJSON(&report, "admin", "object", n.bucket+"/"+v.key, "--version-id", v.id, "--dir", n.c.dir)
		if err == nil && slices.ContainsFunc(report.Shards, func(s shardInfo) bool { return s.State == admin.ShardUnknown }) {
			err = fmt.Errorf("%+v", report.Shards)
		}
		return err
	})
	return report.Shards
}

// goodShards expects each blob to have this many shards, all intact, and returns them.
func (n *noncurrent) goodShards(each int) (all []shardInfo) {
	n.t.Helper()
	for _, v := range n.versions {
		all = append(all, n.shards(v)...)
	}
	if len(all) != each*n.blobs || slices.ContainsFunc(all, func(s shardInfo) bool { return s.State != admin.ShardOK }) {
		n.t.Fatalf("expected %d good shards of noncurrent versions: %+v", each*n.blobs, all)
	}
	return all
}

// damage removes shard 0 of each blob and corrupts shard 3. The function that it returns removes the other two, so it can
// read the versions only if both were repaired.
func (n *noncurrent) damage() (expectRepaired func()) {
	apply := func(shards []shardInfo, byIndex map[int]string) {
		for _, s := range shards {
			if name, ok := byIndex[s.Index]; ok {
				must.Succeed(n.t, damages()[name].do(s))
			}
		}
	}
	apply(n.goodShards(4), map[int]string{0: "deleted", 3: "cell"})
	return func() {
		apply(n.goodShards(4), map[int]string{1: "deleted", 2: "deleted"})
		n.readAll(n.c.Nodes[0])
	}
}

// expectLostUntilDeleted destroys a version and follows the operator's procedure. Nothing else may be lost.
func (n *noncurrent) expectLostUntilDeleted() {
	t := n.t
	c := n.c
	v := n.versions[len(n.versions)-1]
	for _, s := range n.shards(v)[:3] {
		must.Succeed(t, os.Remove(s.Path))
	}
	n.shards(v)
	testwait.Await(t, "the lost version", func() error {
		out, err := c.try("admin", "lost", "--dir", c.dir)
		if err == nil && !bytes.Contains(out, []byte(v.id+", noncurrent")) {
			err = fmt.Errorf("got %s", out)
		}
		return err
	})
	for flag, want := range map[string]string{"--json": "is a delete marker", "--version-id=" + n.versions[1].id: "has no version"} {
		_, err := c.try("admin", "object", n.bucket+"/"+v.key, flag, "--dir", c.dir)
		if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || !strings.Contains(err.Error(), want) {
			t.Errorf("admin object %s: got %v, want exit status 3 and %q", flag, err, want)
		}
	}
	_, err := c.sdk(c.Nodes[0], 5).DeleteObject(testwait.Context(t, patience.Limit), &s3.DeleteObjectInput{Bucket: &n.bucket, Key: &v.key, VersionId: &v.id})
	must.Succeed(t, err)
	c.waitLost(time.Time{})
}

// lockedBucket has object lock, tags and a null version, and is restored from a backup.
type lockedBucket struct {
	*noncurrent
	unsaved string // the ID of a version that was written after the backup
}

func storeLocked(t *testing.T, c *cluster) *lockedBucket {
	b := &lockedBucket{noncurrent: storeNoncurrent(t, c, smallVersion)}
	cl := c.sdk(c.Nodes[0], 5)
	ctx := testwait.Context(t, patience.Limit)
	_, err := cl.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{Bucket: &b.bucket,
		ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled}})
	must.Succeed(t, err)
	_, err = cl.PutObjectLegalHold(ctx, &s3.PutObjectLegalHoldInput{Bucket: &b.bucket, Key: &b.versions[0].key, VersionId: &b.versions[0].id,
		LegalHold: &types.ObjectLockLegalHold{Status: types.ObjectLockLegalHoldStatusOn}})
	must.Succeed(t, err)
	_, err = cl.PutBucketTagging(ctx, &s3.PutBucketTaggingInput{Bucket: &b.bucket, Tagging: &types.Tagging{TagSet: []types.Tag{{Key: new("team"), Value: new("a")}}}})
	must.Succeed(t, err)
	return b
}

func (b *lockedBucket) putInline() (id string) {
	out, err := b.c.sdk(b.c.Nodes[0], 5).PutObject(testwait.Context(b.t, patience.Limit), &s3.PutObjectInput{Bucket: &b.bucket, Key: new("late"), Body: strings.NewReader("inline")})
	must.Succeed(b.t, err)
	return *out.VersionId
}

func (b *lockedBucket) expectRestored() {
	t := b.t
	cl := b.c.sdk(b.c.Nodes[0], 5)
	ctx := testwait.Context(b.t, patience.Limit)
	expectStatus := func(what string, err error, status int) {
		if a, _ := answered(err); a.status != status {
			t.Errorf("%s: got %v, want status %d", what, err, status)
		}
	}
	b.readAll(b.c.Nodes[0])
	_, err := cl.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: &b.versions[0].key, VersionId: &b.versions[0].id})
	expectStatus("deleting the version under a legal hold", err, http.StatusForbidden)
	if tags, err := cl.GetBucketTagging(ctx, &s3.GetBucketTaggingInput{Bucket: &b.bucket}); err != nil || len(tags.TagSet) != 1 {
		t.Errorf("the bucket's tags: %+v, %v", tags, err)
	}
	// The next version gets the lost one's sequence number. The lost one's ID must not lead to it.
	id := b.putInline()
	_, err = cl.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: new("late"), VersionId: &b.unsaved})
	must.Succeed(t, err)
	_, err = cl.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.bucket, Key: new("late"), VersionId: &b.unsaved})
	expectStatus("reading the lost version", err, http.StatusNotFound)
	_, err = cl.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.bucket, Key: new("late"), VersionId: &id})
	must.Succeed(t, err)
}
