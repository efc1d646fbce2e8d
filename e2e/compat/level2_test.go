package compat

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/internal/test/must"
)

const (
	historyBucket = "history" // has versioning, tags, CORS rules, a policy and a quota
	lockedBucket  = "locked"
	dueKey        = "due/object" // in bucket 1, whose lifecycle rules have long expired it
	quotaBytes    = 1 << 30
	taggedKey     = "old/changed"
)

// farFuture is when the frozen locks and keys expire.
func farFuture() time.Time { return time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC) }

// level2 is what a cluster has acknowledged beyond its manifest, using the features of format level 2. Bucket settings
// are not recorded, because they are the same in every run.
type level2 struct {
	Identities admin.Identities
	Keys       map[string]admin.Key // with their secrets, by purpose
	Versions   []objectVersion      // of historyBucket, oldest first
	Locked     map[string]string    // version IDs by key
}

type objectVersion struct {
	Key, ID string
	SHA256  string // empty for a delete marker
}

func (c *testCluster) writeLevel2(m manifest, via *node) *level2 {
	f := &level2{Keys: map[string]admin.Key{}, Locked: map[string]string{}}
	w := m.writer(c.t, via, historyBucket)
	w.put("null", segmentSize)
	f.Versions = append(f.Versions, objectVersion{"null", nullVersion, w.Objects["null"].SHA256})
	must.Succeed(c.t, w.enableVersioning())
	f.putVersion(w, "null", inlineSize)
	f.addVersions(w, "old/")
	f.putVersion(w, "public", 1)
	writeSettings(w, m.writer(c.t, via, bucketName(1)))
	must.Succeed(c.t, via.admin.SetQuota(c.t.Context(), historyBucket, quotaBytes))
	f.writeLocks(m.writer(c.t, via, lockedBucket))
	f.writeIdentities(c.t, via)
	return f
}

func (f *level2) verify(t *testing.T, via *node) {
	t.Helper()
	f.verifyVersions(t, via)
	f.verifyLocks(t, via)
	f.verifyIdentities(t, via)
	verifySettings(t, via)
}

// wantJSON compares two values by their JSON form.
func wantJSON(t *testing.T, what string, got, want any) {
	t.Helper()
	a, errA := json.Marshal(got)
	b, errB := json.Marshal(want)
	must.Succeed(t, errors.Join(errA, errB))
	if !bytes.Equal(a, b) {
		t.Fatalf("%s:\n%s, want\n%s", what, a, b)
	}
}

func (w writer) currentVersion(key string) string {
	out, err := w.s3.HeadObject(w.t.Context(), &s3.HeadObjectInput{Bucket: w.bucket, Key: &key})
	must.Succeed(w.t, err)
	return *out.VersionId
}

func (f *level2) putVersion(w writer, key string, size int) {
	w.put(key, size)
	f.Versions = append(f.Versions, objectVersion{key, w.currentVersion(key), w.Objects[key].SHA256})
}

// addVersions writes a key with several versions, one of which is deleted again, and a key behind a delete marker.
func (f *level2) addVersions(w writer, prefix string) {
	ctx := w.t.Context()
	changed := prefix + "changed"
	hidden := prefix + "hidden"
	f.putVersion(w, changed, fileSize)
	w.put(changed, 1)
	_, err := w.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: w.bucket, Key: &changed, VersionId: new(w.currentVersion(changed))})
	must.Succeed(w.t, err)
	f.putVersion(w, changed, inlineSize)
	f.putVersion(w, hidden, segmentSize)
	marker, err := w.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: w.bucket, Key: &hidden})
	must.Succeed(w.t, err)
	f.Versions = append(f.Versions, objectVersion{Key: hidden, ID: *marker.VersionId})
	delete(w.Objects, hidden)
	w.Deleted = append(w.Deleted, hidden)
}

func (f *level2) verifyVersions(t *testing.T, via *node) {
	bucket := new(historyBucket)
	list, err := via.s3.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: bucket})
	must.Succeed(t, err)
	var got []objectVersion
	for _, marker := range list.DeleteMarkers { // each is the newest of its key
		got = append(got, objectVersion{Key: *marker.Key, ID: *marker.VersionId})
	}
	for _, v := range list.Versions {
		out, err := via.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: bucket, Key: v.Key, VersionId: v.VersionId})
		must.Succeed(t, err)
		data, err := io.ReadAll(out.Body)
		must.Succeed(t, errors.Join(err, out.Body.Close()))
		got = append(got, objectVersion{*v.Key, *v.VersionId, digest(data)})
	}
	want := slices.Clone(f.Versions)
	slices.Reverse(want)
	for _, versions := range [][]objectVersion{got, want} {
		slices.SortStableFunc(versions, func(a, b objectVersion) int { return cmp.Compare(a.Key, b.Key) })
	}
	wantJSON(t, "the versions", got, want)
}

func lockConfiguration() *types.ObjectLockConfiguration {
	return &types.ObjectLockConfiguration{ObjectLockEnabled: types.ObjectLockEnabledEnabled,
		Rule: &types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Years: new(int32(70))}}}
}

// writeLocks protects three objects, each in another way.
func (f *level2) writeLocks(w writer) {
	t, ctx := w.t, w.t.Context()
	must.Succeed(t, w.enableVersioning())
	w.put("compliance", segmentSize)
	w.put("hold", inlineSize)
	_, err := w.s3.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{Bucket: w.bucket, ObjectLockConfiguration: lockConfiguration()})
	must.Succeed(t, err)
	w.put("governance", 1)
	_, err = w.s3.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{Bucket: w.bucket, Key: new("compliance"),
		Retention: &types.ObjectLockRetention{Mode: types.ObjectLockRetentionModeCompliance, RetainUntilDate: new(farFuture())}})
	must.Succeed(t, err)
	_, err = w.s3.PutObjectLegalHold(ctx, &s3.PutObjectLegalHoldInput{Bucket: w.bucket, Key: new("hold"),
		LegalHold: &types.ObjectLockLegalHold{Status: types.ObjectLockLegalHoldStatusOn}})
	must.Succeed(t, err)
	for key := range w.Objects {
		f.Locked[key] = w.currentVersion(key)
	}
}

func (f *level2) verifyLocks(t *testing.T, via *node) {
	ctx, bucket := t.Context(), new(lockedBucket)
	for _, key := range []string{"compliance", "hold", "governance"} {
		_, err := via.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: &key, VersionId: new(f.Locked[key]),
			BypassGovernanceRetention: new(key != "governance")})
		wantCode(t, err, "AccessDenied")
	}
	retention, err := via.s3.GetObjectRetention(ctx, &s3.GetObjectRetentionInput{Bucket: bucket, Key: new("compliance")})
	must.Succeed(t, err)
	wantJSON(t, "the end of the retention", retention.Retention.RetainUntilDate, farFuture())
	lock, err := via.s3.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: bucket})
	must.Succeed(t, err)
	wantJSON(t, "the lock configuration", lock.ObjectLockConfiguration, lockConfiguration())
}

func someTags() []types.Tag { return []types.Tag{{Key: new("team"), Value: new("storage")}} }

func corsRules() []types.CORSRule {
	return []types.CORSRule{{AllowedMethods: []string{"GET"}, AllowedOrigins: []string{"https://example.com"}}}
}

func accessBlock() *types.PublicAccessBlockConfiguration {
	return &types.PublicAccessBlockConfiguration{BlockPublicAcls: new(true), IgnorePublicAcls: new(true),
		BlockPublicPolicy: new(false), RestrictPublicBuckets: new(false)}
}

func lifecycleRules() []types.LifecycleRule {
	return []types.LifecycleRule{
		{ID: new("due"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: new("due/")},
			Expiration: &types.LifecycleExpiration{Date: new(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC))}},
		{ID: new("later"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: new("old/")},
			Expiration: &types.LifecycleExpiration{Date: new(farFuture())}},
	}
}

// writeSettings configures historyBucket, and gives another bucket lifecycle rules. The nodes must not run lifecycle scans.
func writeSettings(w, expiring writer) {
	t, ctx := w.t, w.t.Context()
	_, err := w.s3.PutObjectTagging(ctx, &s3.PutObjectTaggingInput{Bucket: w.bucket, Key: new(taggedKey), Tagging: &types.Tagging{TagSet: someTags()}})
	must.Succeed(t, err)
	_, err = w.s3.PutBucketTagging(ctx, &s3.PutBucketTaggingInput{Bucket: w.bucket, Tagging: &types.Tagging{TagSet: someTags()}})
	must.Succeed(t, err)
	_, err = w.s3.PutBucketCors(ctx, &s3.PutBucketCorsInput{Bucket: w.bucket, CORSConfiguration: &types.CORSConfiguration{CORSRules: corsRules()}})
	must.Succeed(t, err)
	_, err = w.s3.PutPublicAccessBlock(ctx, &s3.PutPublicAccessBlockInput{Bucket: w.bucket, PublicAccessBlockConfiguration: accessBlock()})
	must.Succeed(t, err)
	_, err = w.s3.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: w.bucket, Policy: new(allowGet(`"Principal":"*",`, "public"))})
	must.Succeed(t, err)
	expiring.put(dueKey, segmentSize)
	_, err = w.s3.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: expiring.bucket,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: lifecycleRules()}})
	must.Succeed(t, err)
}

func verifySettings(t *testing.T, via *node) {
	ctx, bucket := t.Context(), new(historyBucket)
	objectTags, err := via.s3.GetObjectTagging(ctx, &s3.GetObjectTaggingInput{Bucket: bucket, Key: new(taggedKey)})
	must.Succeed(t, err)
	wantJSON(t, "the object's tags", objectTags.TagSet, someTags())
	bucketTags, err := via.s3.GetBucketTagging(ctx, &s3.GetBucketTaggingInput{Bucket: bucket})
	must.Succeed(t, err)
	wantJSON(t, "the bucket's tags", bucketTags.TagSet, someTags())
	cors, err := via.s3.GetBucketCors(ctx, &s3.GetBucketCorsInput{Bucket: bucket})
	must.Succeed(t, err)
	wantJSON(t, "the CORS rules", cors.CORSRules, corsRules())
	block, err := via.s3.GetPublicAccessBlock(ctx, &s3.GetPublicAccessBlockInput{Bucket: bucket})
	must.Succeed(t, err)
	wantJSON(t, "the public access block", block.PublicAccessBlockConfiguration, accessBlock())
	lifecycle, err := via.s3.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: new(bucketName(1))})
	must.Succeed(t, err)
	wantJSON(t, "the lifecycle rules", lifecycle.Rules, lifecycleRules())
	status, err := via.admin.Bucket(ctx, historyBucket)
	must.Succeed(t, err)
	if s := status.Status; s == nil || s.QuotaBytes != quotaBytes || s.Versioning != "enabled" {
		t.Fatalf("%s has the status %+v, want versioning and a quota of %d", historyBucket, s, quotaBytes)
	}
}

// awaitExpiry waits until a lifecycle scan has removed dueKey, and notes that in the manifest.
func (c *testCluster) awaitExpiry(m manifest) {
	w := m.writer(c.t, c.nodes[0], bucketName(1))
	if _, ok := w.Objects[dueKey]; !ok {
		c.t.Fatalf("the manifest has no %s", dueKey)
	}
	c.poll(dueKey+" to expire", func() error {
		_, err := w.s3.HeadObject(c.t.Context(), &s3.HeadObjectInput{Bucket: w.bucket, Key: new(dueKey)})
		if errorCode(err) != "NotFound" {
			return errors.Join(fmt.Errorf("%s is still there", dueKey), err)
		}
		return nil
	})
	delete(w.Objects, dueKey)
}
