package s3

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/iam"
	"objstore/s3/auth/authtest"
)

func (s *teamServer) minioGo(who *iam.Identity) *minio.Client {
	s.t.Helper()
	c, err := minio.New(s.Listener.Addr().String(), &minio.Options{Region: DefaultRegion, MaxRetries: 1,
		Transport: s.Client().Transport, Creds: credentials.NewStaticV4(who.AccessKey, string(who.Secret), "")})
	s.check(c, err)
	return c
}

func TestMinIOExtensionsGetNoFalseSuccess(t *testing.T) {
	s := startTeam(t)
	c, ctx := s.minioGo(s.root), t.Context()
	put := func(options minio.PutObjectOptions) error {
		_, err := c.PutObject(ctx, "bucket", "key", strings.NewReader("new"), 3, options)
		return err
	}
	files := make(chan minio.SnowballObject, 1)
	files <- minio.SnowballObject{Key: "snow/a", Size: 1, Content: strings.NewReader("a")}
	close(files)
	before := s.router.Commands.Load()
	//nolint:staticcheck // deprecated, but applications still call it
	_, fanOut := c.PutObjectFanOut(ctx, "bucket", strings.NewReader("a"),
		minio.PutObjectFanOutRequest{Entries: []minio.PutObjectFanOutEntry{{Key: "a"}}})
	if fanOut == nil {
		t.Error("a fan-out upload succeeded")
	}
	for name, err := range map[string]error{
		"snowball": c.PutObjectsSnowball(ctx, "bucket", minio.SnowballOptions{InMemory: true}, files),
		"purge":    c.RemoveObject(ctx, "bucket", "key", minio.RemoveObjectOptions{ForceDelete: true}),
		"mtime":    put(minio.PutObjectOptions{Internal: minio.AdvancedPutOptions{SourceMTime: time.Unix(1, 0)}}),
	} {
		if minio.ToErrorResponse(err).Code != "NotImplemented" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := formHeaders(map[string]string{"x-minio-fanout-list": "{}"}); err == nil {
		t.Error("a form's fan-out list is ignored")
	}
	s.expect(s.root, "NotImplemented", "GET /bucket?list-type=2&prefix=a.zip/", "", "x-minio-extract", "true")
	s.expect(s.root, "NotImplemented", "PUT /bucket/key", "", "x-minio-meta-a", "b")
	if s.router.Commands.Load() != before {
		t.Error("a refused request changed the bucket")
	}
	s.check(nil, put(minio.PutObjectOptions{StorageClass: "REDUCED_REDUNDANCY", UserMetadata: map[string]string{snowballHeader: "false"}}))
}

func TestAListingShowsOnlyTheMetadataThatItsCallerMayRead(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/key", "data", "x-amz-tagging", "a=b%2B%20c", "x-amz-meta-note", "<käse>",
		"x-amz-meta-no&name", "1", "x-amz-meta-no-text", "\xff", "Content-Type", "text/plain")
	list := allowing("s3:ListBucket s3:ListBucketVersions", "*")
	headers := minio.StringMap{"content-type": "text/plain", "X-Amz-Meta-Note": "<käse>"}
	tags := minio.URLMap{"a": "b+ c"}
	for i, c := range []struct {
		who      *iam.Identity
		versions bool
		headers  minio.StringMap
		tags     minio.URLMap
	}{
		{s.root, false, headers, tags},
		{s.root, true, headers, tags},
		{s.user(list), false, nil, nil},
		{s.user(list, allowing("s3:GetObject", "*")), false, headers, nil},
		{s.user(list, allowing("s3:GetObjectTagging", "*")), false, nil, tags},
		{s.user(list, allowing("s3:GetObject s3:GetObjectTagging", "*")), true, nil, nil},
		{s.user(list, allowing("s3:Get*", "bucket/other")), false, nil, nil},
		{s.user(allowing("s3:*", "*"), denying("s3:GetObject*", "*", onCondition("StringLike", "s3:ExistingObjectTag/a", "b*"))), false, nil, nil},
	} {
		var got minio.ObjectInfo
		for got = range s.minioGo(c.who).ListObjectsIter(t.Context(), "bucket", minio.ListObjectsOptions{WithMetadata: true, WithVersions: c.versions}) {
			s.check(got, got.Err)
		}
		if got.Key != "key" || !maps.Equal(got.UserMetadata, c.headers) || !maps.Equal(got.UserTags, c.tags) {
			t.Errorf("case %d: %q has %v and %v", i, got.Key, got.UserMetadata, got.UserTags)
		}
	}
}

func TestLargeMetadataShortensPagesAndLosesNoKey(t *testing.T) {
	s := startTeam(t)
	const count = 30
	value := strings.Repeat("&", 2000)
	for i := range count {
		s.expect(s.root, "(200)", fmt.Sprint("PUT /bucket/large", i), "", "x-amz-meta-a", value)
	}
	if a := s.expect(s.root, "(200)", "GET /bucket?list-type=2&metadata=true", ""); len(a.body) > maxDescribedBytes {
		t.Errorf("a page has %d bytes", len(a.body))
	}
	for _, versions := range []bool{false, true} {
		found := 0
		for o := range s.minioGo(s.root).ListObjectsIter(t.Context(), "bucket", minio.ListObjectsOptions{WithMetadata: true, WithVersions: versions}) {
			s.check(o, o.Err)
			if o.UserMetadata["X-Amz-Meta-A"] == value {
				found++
			}
		}
		if found != count {
			t.Errorf("found %d of %d keys", found, count)
		}
	}
}

func TestMinIOAdminPathsAreKeysOnlyForS3Clients(t *testing.T) {
	s := startTeam(t)
	const path = " /minio/admin/v3/add-user"
	if a := s.expect(s.root, "NotImplemented", "PUT"+path, "data"); !strings.Contains(a.element("Message"), "objstore admin") {
		t.Errorf("%s", a.body)
	}
	s.expect(s.root, "NoSuchBucket", "GET /minio/admin/notes", "")
	s.expect(s.root, "(200)", "PUT /minio", "")
	s.expect(s.root, "NotImplemented", "PUT"+path, "data", "User-Agent", "madmin-go/3")
	s.expect(s.root, "NoSuchKey", "GET"+path, "")
	s.expect(s.root, "(200)", "PUT"+path, "data")
	s.expect(s.root, "(200)", "GET"+path, "")
}

func TestMinIOUsageCoversOnlyTheCallersBuckets(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /hidden", "")
	usage := func(who *iam.Identity, code string) string {
		return string(s.expect(who, code, "GET /minio/admin/v3/datausageinfo", "", "User-Agent", "madmin-go/3").body)
	}
	usage(nil, "AccessDenied")
	usage(s.user(), "AccessDenied")
	got := usage(s.user(allowing("s3:ListAllMyBuckets", "*"), allowing("s3:ListBucket", "bucket")), "(200)")
	if !strings.Contains(got, `"bucket":{"size":4,"objectsCount":1,`) || strings.Contains(got, "hidden") {
		t.Error(got)
	}
}

func TestALockedUploadNeedsADigestOrASignedPayload(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /locked", "", lockEnabledHeader, "true")
	for payload, code := range map[string]string{authtest.Hash([]byte("data")): "(200)",
		authtest.Hash(nil): "XAmzContentSHA256Mismatch", "UNSIGNED-PAYLOAD": "InvalidRequest"} {
		r := s.request(t, "PUT", "/locked/key", []byte("data"), "x-amz-object-lock-legal-hold", "ON")
		signerOf(s.root).Sign(r, payload)
		s.expectOf(code, r)
	}
}
