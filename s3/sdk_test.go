package s3

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/minio/crc64nvme"
	"github.com/minio/minio-go/v7"
	miniocreds "github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/test/testrand"
	"objstore/metadata"
)

func awsClient(t *testing.T, ts *testServer) *awss3.Client {
	t.Setenv("AWS_CA_BUNDLE", "")
	return awss3.New(awss3.Options{Region: "us-east-1", BaseEndpoint: aws.String(ts.URL), UsePathStyle: true, HTTPClient: ts.Client(),
		Credentials: credentials.NewStaticCredentialsProvider(testKey, testSecret, ""), RetryMaxAttempts: 1,
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenSupported, ResponseChecksumValidation: aws.ResponseChecksumValidationWhenSupported})
}

func random(n int) []byte {
	return testrand.Bytes(n)
}

func apiCode(err error) string {
	var ae smithy.APIError
	if errors.As(err, &ae) {
		return ae.ErrorCode()
	}
	return fmt.Sprint(err)
}

// oddKeys are names that other stores have broken.
var oddKeys = []string{"a", "dir/", "a//b", "/leading", "..", "a/../b", ".", "sp ace", "plus+plus", "per%cent", "a%2Fb", "ü/ñ/日本語/🙂", "q?x=1&y", "h#ash", "semi;colon",
	"quote'\"<>&", "back\\slash", "tilde~", "(paren)", "star*", "col:on@", "$d,e=f!", strings.Repeat("k", 1024)}

func TestAWSSDKStoresAndReadsOddKeys(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	ctx := context.Background()
	for i, key := range oddKeys {
		body := random(i * 100)
		if _, err := c.PutObject(ctx, &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: &key, Body: bytes.NewReader(body)}); err != nil {
			t.Fatalf("put %q: %v", key, err)
		}
		if _, err := ts.engine.get("bucket", key); err != nil {
			t.Fatalf("%q is not stored under its name: %v", key, err)
		}
		out, err := c.GetObject(ctx, &awss3.GetObjectInput{Bucket: aws.String("bucket"), Key: &key, ChecksumMode: types.ChecksumModeEnabled})
		if err != nil {
			t.Fatalf("get %q: %v", key, err)
		}
		got, err := io.ReadAll(out.Body)
		if err != nil || !bytes.Equal(got, body) {
			t.Errorf("get %q: %d bytes, %v", key, len(got), err)
		}
		if out.ChecksumCRC32 == nil {
			t.Errorf("get %q: the SDK's default checksum did not come back", key)
		}
		dst := "copy/" + key
		if len(dst) > metadata.MaxKeyLen {
			dst = "copy-of-long"
		}
		src := "bucket/" + strings.ReplaceAll(awsEscape(key), "+", "%2B")
		if _, err := c.CopyObject(ctx, &awss3.CopyObjectInput{Bucket: aws.String("bucket"), Key: &dst, CopySource: &src}); err != nil {
			t.Fatalf("copy %q: %v", key, err)
		}
		o, err := ts.engine.get("bucket", dst)
		if err != nil || !bytes.Equal(o.body, body) {
			t.Errorf("copy of %q: %v", key, err)
		}
	}
	var listed []string
	pg := awss3.NewListObjectsV2Paginator(c, &awss3.ListObjectsV2Input{Bucket: aws.String("bucket"), MaxKeys: aws.Int32(3), EncodingType: types.EncodingTypeUrl})
	for pg.HasMorePages() {
		page, err := pg.NextPage(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range page.Contents {
			listed = append(listed, aws.ToString(o.Key))
		}
	}
	if len(listed) != len(ts.engine.buckets["bucket"].objects) {
		t.Errorf("listed %d of %d", len(listed), len(ts.engine.buckets["bucket"].objects))
	}
	var ids []types.ObjectIdentifier
	for key := range ts.engine.buckets["bucket"].objects {
		ids = append(ids, types.ObjectIdentifier{Key: aws.String(key)})
	}
	del, err := c.DeleteObjects(ctx, &awss3.DeleteObjectsInput{Bucket: aws.String("bucket"), Delete: &types.Delete{Objects: ids}})
	if err != nil || len(del.Errors) != 0 || len(del.Deleted) != len(ids) {
		t.Errorf("delete: %v %+v", err, del)
	}
	if n := len(ts.engine.buckets["bucket"].objects); n != 0 {
		t.Errorf("%d objects are left", n)
	}
}

func awsEscape(s string) string {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if c := s[i]; c == '/' || 'a' <= c && c <= 'z' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

func TestAWSSDKBucketLife(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	ctx := context.Background()
	if _, err := c.CreateBucket(ctx, &awss3.CreateBucketInput{Bucket: aws.String("second")}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CreateBucket(ctx, &awss3.CreateBucketInput{Bucket: aws.String("second")}); err != nil {
		t.Errorf("a second CreateBucket: %v", err)
	}
	if _, err := c.CreateBucket(ctx, &awss3.CreateBucketInput{Bucket: aws.String("third"), CreateBucketConfiguration: &types.CreateBucketConfiguration{LocationConstraint: "eu-west-1"}}); apiCode(err) != "IllegalLocationConstraintException" {
		t.Errorf("another region: %v", err)
	}
	out, err := c.ListBuckets(ctx, &awss3.ListBucketsInput{MaxBuckets: aws.Int32(1)})
	if err != nil || len(out.Buckets) != 1 || *out.Buckets[0].Name != "bucket" || out.ContinuationToken == nil {
		t.Fatalf("ListBuckets: %v %+v", err, out)
	}
	out, err = c.ListBuckets(ctx, &awss3.ListBucketsInput{MaxBuckets: aws.Int32(1), ContinuationToken: out.ContinuationToken})
	if err != nil || len(out.Buckets) != 1 || *out.Buckets[0].Name != "second" || out.ContinuationToken != nil {
		t.Fatalf("ListBuckets, second page: %v %+v", err, out)
	}
	if _, err := c.HeadBucket(ctx, &awss3.HeadBucketInput{Bucket: aws.String("second")}); err != nil {
		t.Error(err)
	}
	var nf *types.NotFound
	if _, err := c.HeadBucket(ctx, &awss3.HeadBucketInput{Bucket: aws.String("none")}); !errors.As(err, &nf) {
		t.Errorf("HeadBucket of none: %v", err)
	}
	if loc, err := c.GetBucketLocation(ctx, &awss3.GetBucketLocationInput{Bucket: aws.String("second")}); err != nil || loc.LocationConstraint != "" {
		t.Errorf("location %v %v", loc, err)
	}
	if v, err := c.GetBucketVersioning(ctx, &awss3.GetBucketVersioningInput{Bucket: aws.String("second")}); err != nil || v.Status != "" {
		t.Errorf("versioning %v %v", v, err)
	}
	if a, err := c.GetBucketAcl(ctx, &awss3.GetBucketAclInput{Bucket: aws.String("second")}); err != nil || len(a.Grants) != 1 {
		t.Errorf("acl %v %v", a, err)
	}
	if _, err := c.PutObject(ctx, &awss3.PutObjectInput{Bucket: aws.String("second"), Key: aws.String("k"), ACL: types.ObjectCannedACLPrivate, StorageClass: types.StorageClassStandard}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.DeleteBucket(ctx, &awss3.DeleteBucketInput{Bucket: aws.String("second")}); apiCode(err) != "BucketNotEmpty" {
		t.Errorf("delete of a full bucket: %v", err)
	}
	if tg, err := c.GetObjectTagging(ctx, &awss3.GetObjectTaggingInput{Bucket: aws.String("second"), Key: aws.String("k")}); err != nil || len(tg.TagSet) != 0 {
		t.Errorf("tagging %v %v", tg, err)
	}
	if _, err := c.DeleteObject(ctx, &awss3.DeleteObjectInput{Bucket: aws.String("second"), Key: aws.String("k")}); err != nil {
		t.Error(err)
	}
	if _, err := c.DeleteBucket(ctx, &awss3.DeleteBucketInput{Bucket: aws.String("second")}); err != nil {
		t.Error(err)
	}
	if _, err := c.GetObjectTorrent(ctx, &awss3.GetObjectTorrentInput{Key: aws.String("key"), Bucket: aws.String("bucket")}); apiCode(err) != "NotImplemented" || !strings.Contains(err.Error(), "GetObjectTorrent") {
		t.Errorf("an operation that is not built: %v", err)
	}
}

func TestAWSSDKKeepsMetadataAndConditions(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	ctx := context.Background()
	in := &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String("k"), Body: strings.NewReader("hello"), ContentType: aws.String("text/plain; charset=utf-8"),
		CacheControl: aws.String("max-age=3"), ContentDisposition: aws.String(`attachment; filename="x"`), ContentEncoding: aws.String("gzip"), ContentLanguage: aws.String("de"),
		Metadata: map[string]string{"Color": "blue", "empty-ish": " x  y "}}
	put, err := c.PutObject(ctx, in)
	if err != nil {
		t.Fatal(err)
	}
	h, err := c.HeadObject(ctx, &awss3.HeadObjectInput{Bucket: in.Bucket, Key: in.Key})
	if err != nil {
		t.Fatal(err)
	}
	if *h.ContentType != *in.ContentType || *h.CacheControl != *in.CacheControl || *h.ContentDisposition != *in.ContentDisposition || *h.ContentEncoding != "gzip" || *h.ContentLanguage != "de" ||
		h.Metadata["color"] != "blue" || *h.ContentLength != 5 || *h.ETag != *put.ETag || *h.ETag != `"5d41402abc4b2a76b9719d911017c592"` {
		t.Errorf("HeadObject: %+v", h)
	}
	in.Body = strings.NewReader("again")
	in.IfNoneMatch = aws.String("*")
	if _, err := c.PutObject(ctx, in); apiCode(err) != "PreconditionFailed" {
		t.Errorf("If-None-Match: *: %v", err)
	}
	in.IfNoneMatch, in.IfMatch = nil, aws.String(`"0"`)
	in.Body = strings.NewReader("again")
	if _, err := c.PutObject(ctx, in); apiCode(err) != "PreconditionFailed" {
		t.Errorf("If-Match: %v", err)
	}
	in.IfMatch = put.ETag
	in.Body = strings.NewReader("again")
	if _, err := c.PutObject(ctx, in); err != nil {
		t.Error(err)
	}
	if _, err := c.DeleteObject(ctx, &awss3.DeleteObjectInput{Bucket: in.Bucket, Key: in.Key, IfMatch: put.ETag}); apiCode(err) != "PreconditionFailed" {
		t.Errorf("DeleteObject If-Match: %v", err)
	}
	var nf *types.NotFound
	if _, err := c.HeadObject(ctx, &awss3.HeadObjectInput{Bucket: in.Bucket, Key: aws.String("none")}); !errors.As(err, &nf) {
		t.Errorf("HeadObject of none: %v", err)
	}
	var nsk *types.NoSuchKey
	if _, err := c.GetObject(ctx, &awss3.GetObjectInput{Bucket: in.Bucket, Key: aws.String("none")}); !errors.As(err, &nsk) {
		t.Errorf("GetObject of none: %v", err)
	}
	if _, err := c.PutObject(ctx, &awss3.PutObjectInput{Bucket: in.Bucket, Key: in.Key, ServerSideEncryption: types.ServerSideEncryptionAwsKmsDsse}); apiCode(err) != "NotImplemented" {
		t.Errorf("SSE: %v", err)
	}
}

func TestAWSSDKChecksumsOfEveryAlgorithm(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	ctx := context.Background()
	body := random(100_000)
	for _, alg := range []types.ChecksumAlgorithm{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"} {
		for how, r := range map[string]io.Reader{"header or trailer": bytes.NewReader(body), "unseekable": io.MultiReader(bytes.NewReader(body))} {
			in := &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String(string(alg)), Body: r, ChecksumAlgorithm: alg, ContentLength: aws.Int64(int64(len(body)))}
			var opts []func(*awss3.Options)
			if how == "unseekable" {
				continue // the SDK sends these only over TLS; the raw tests cover the mode
			}
			if _, err := c.PutObject(ctx, in, opts...); err != nil {
				t.Errorf("%s, %s: %v", alg, how, err)
				continue
			}
			out, err := c.GetObject(ctx, &awss3.GetObjectInput{Bucket: in.Bucket, Key: in.Key, ChecksumMode: types.ChecksumModeEnabled})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(out.Body); err != nil || !bytes.Equal(got, body) {
				t.Errorf("%s: %v", alg, err)
			}
			if out.ChecksumType != types.ChecksumTypeFullObject {
				t.Errorf("%s: type %q", alg, out.ChecksumType)
			}
		}
	}
}

//test:race-soak
func TestAWSSDKMultipartWithEveryChecksum(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	ctx := context.Background()
	parts := [][]byte{random(MinPartSize), random(MinPartSize + 12345), random(77)}
	whole := bytes.Join(parts, nil)
	for _, tc := range []struct {
		alg  types.ChecksumAlgorithm
		kind types.ChecksumType
	}{{"", ""}, {"CRC32", ""}, {"CRC32", "FULL_OBJECT"}, {"CRC32C", "FULL_OBJECT"}, {"CRC32C", "COMPOSITE"}, {"CRC64NVME", ""}, {"SHA1", ""}, {"SHA256", "COMPOSITE"}} {
		t.Run(string(tc.alg+types.ChecksumAlgorithm(tc.kind)), func(t *testing.T) {
			key := aws.String("mp")
			up, err := c.CreateMultipartUpload(ctx, &awss3.CreateMultipartUploadInput{Bucket: aws.String("bucket"), Key: key, ChecksumAlgorithm: tc.alg, ChecksumType: tc.kind, ContentType: aws.String("a/b")})
			if err != nil {
				t.Fatal(err)
			}
			var done types.CompletedMultipartUpload
			for i, p := range parts {
				n := int32(i + 1)
				o, err := c.UploadPart(ctx, &awss3.UploadPartInput{Bucket: aws.String("bucket"), Key: key, UploadId: up.UploadId, PartNumber: &n, Body: bytes.NewReader(p), ChecksumAlgorithm: tc.alg})
				if err != nil {
					t.Fatal(err)
				}
				cp := types.CompletedPart{ETag: o.ETag, PartNumber: &n}
				if tc.alg != "" {
					cp.ChecksumCRC32, cp.ChecksumCRC32C, cp.ChecksumCRC64NVME, cp.ChecksumSHA1, cp.ChecksumSHA256 = o.ChecksumCRC32, o.ChecksumCRC32C, o.ChecksumCRC64NVME, o.ChecksumSHA1, o.ChecksumSHA256
				}
				done.Parts = append(done.Parts, cp)
			}
			lp, err := c.ListParts(ctx, &awss3.ListPartsInput{Bucket: aws.String("bucket"), Key: key, UploadId: up.UploadId, MaxParts: aws.Int32(2)})
			if err != nil || len(lp.Parts) != 2 || !*lp.IsTruncated || *lp.NextPartNumberMarker != "2" {
				t.Errorf("ListParts: %v %+v", err, lp)
			}
			lu, err := c.ListMultipartUploads(ctx, &awss3.ListMultipartUploadsInput{Bucket: aws.String("bucket")})
			if err != nil || len(lu.Uploads) != 1 || *lu.Uploads[0].UploadId != *up.UploadId {
				t.Errorf("ListMultipartUploads: %v %+v", err, lu)
			}
			in := &awss3.CompleteMultipartUploadInput{Bucket: aws.String("bucket"), Key: key, UploadId: up.UploadId, MultipartUpload: &done, MpuObjectSize: aws.Int64(int64(len(whole)))}
			if tc.alg == "CRC64NVME" {
				in.ChecksumCRC64NVME = aws.String("AAAAAAAAAAA=")
				if _, err := c.CompleteMultipartUpload(ctx, in); apiCode(err) != "BadDigest" {
					t.Errorf("a wrong full-object checksum: %v", err)
				}
				h := crc64nvme.New()
				h.Write(whole)
				in.ChecksumCRC64NVME = aws.String(base64.StdEncoding.EncodeToString(h.Sum(nil)))
			}
			out, err := c.CompleteMultipartUpload(ctx, in)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.HasSuffix(*out.ETag, `-3"`) {
				t.Errorf("ETag %s", *out.ETag)
			}
			if tc.alg == "CRC32" && tc.kind == "FULL_OBJECT" {
				h := crc32.NewIEEE()
				h.Write(whole)
				if want := base64.StdEncoding.EncodeToString(h.Sum(nil)); aws.ToString(out.ChecksumCRC32) != want {
					t.Errorf("CRC32 %s, expected %s", aws.ToString(out.ChecksumCRC32), want)
				}
			}
			if tc.alg == "SHA256" {
				h := sha256.New()
				for _, p := range parts {
					s := sha256.Sum256(p)
					h.Write(s[:])
				}
				if want := base64.StdEncoding.EncodeToString(h.Sum(nil)) + "-3"; aws.ToString(out.ChecksumSHA256) != want {
					t.Errorf("SHA256 %s, expected %s", aws.ToString(out.ChecksumSHA256), want)
				}
			}
			get, err := c.GetObject(ctx, &awss3.GetObjectInput{Bucket: aws.String("bucket"), Key: key, ChecksumMode: types.ChecksumModeEnabled})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(get.Body); err != nil || !bytes.Equal(got, whole) || *get.ContentType != "a/b" {
				t.Errorf("read back: %d bytes, %v", len(got), err)
			}
			one, err := c.GetObject(ctx, &awss3.GetObjectInput{Bucket: aws.String("bucket"), Key: key, PartNumber: aws.Int32(2), ChecksumMode: types.ChecksumModeEnabled})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(one.Body); err != nil || !bytes.Equal(got, parts[1]) || *one.PartsCount != 3 {
				t.Errorf("part 2: %d bytes, %v, %v", len(got), err, one.PartsCount)
			}
		})
	}
}

func TestAWSSDKCopiesPartsAndAborts(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	ctx := context.Background()
	src := random(6 << 20)
	if _, err := c.PutObject(ctx, &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String("src"), Body: bytes.NewReader(src)}); err != nil {
		t.Fatal(err)
	}
	up, err := c.CreateMultipartUpload(ctx, &awss3.CreateMultipartUploadInput{Bucket: aws.String("bucket"), Key: aws.String("dst"), ChecksumAlgorithm: "CRC32C"})
	if err != nil {
		t.Fatal(err)
	}
	var done types.CompletedMultipartUpload
	for i, rng := range []string{fmt.Sprintf("bytes=0-%d", MinPartSize-1), fmt.Sprintf("bytes=%d-%d", MinPartSize, len(src)-1)} {
		n := int32(i + 1)
		o, err := c.UploadPartCopy(ctx, &awss3.UploadPartCopyInput{Bucket: aws.String("bucket"), Key: aws.String("dst"), UploadId: up.UploadId, PartNumber: &n, CopySource: aws.String("bucket/src"), CopySourceRange: &rng})
		if err != nil {
			t.Fatal(err)
		}
		done.Parts = append(done.Parts, types.CompletedPart{PartNumber: &n, ETag: o.CopyPartResult.ETag, ChecksumCRC32C: o.CopyPartResult.ChecksumCRC32C})
	}
	beyond := fmt.Sprintf("bytes=0-%d", len(src))
	if _, err := c.UploadPartCopy(ctx, &awss3.UploadPartCopyInput{Bucket: aws.String("bucket"), Key: aws.String("dst"), UploadId: up.UploadId, PartNumber: aws.Int32(3), CopySource: aws.String("bucket/src"), CopySourceRange: &beyond}); apiCode(err) != "InvalidArgument" {
		t.Errorf("a range beyond the source: %v", err)
	}
	if _, err := c.CompleteMultipartUpload(ctx, &awss3.CompleteMultipartUploadInput{Bucket: aws.String("bucket"), Key: aws.String("dst"), UploadId: up.UploadId, MultipartUpload: &done}); err != nil {
		t.Fatal(err)
	}
	if o, err := ts.engine.get("bucket", "dst"); err != nil || !bytes.Equal(o.body, src) {
		t.Errorf("the copy differs: %v", err)
	}
	up, err = c.CreateMultipartUpload(ctx, &awss3.CreateMultipartUploadInput{Bucket: aws.String("bucket"), Key: aws.String("dst")})
	if err != nil {
		t.Fatal(err)
	}
	abort := &awss3.AbortMultipartUploadInput{Bucket: aws.String("bucket"), Key: aws.String("dst"), UploadId: up.UploadId}
	if _, err := c.AbortMultipartUpload(ctx, abort); err != nil {
		t.Error(err)
	}
	if _, err := c.AbortMultipartUpload(ctx, abort); apiCode(err) != "NoSuchUpload" {
		t.Errorf("a second abort: %v", err)
	}
}

func TestAWSSDKPresignedRequests(t *testing.T) {
	ts := start(t, Config{})
	c := awsClient(t, ts)
	p := awss3.NewPresignClient(c)
	ctx := context.Background()
	put, err := p.PresignPutObject(ctx, &awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String("a b+c"), ContentType: aws.String("x/y"), Metadata: map[string]string{"a": "1"}})
	if err != nil {
		t.Fatal(err)
	}
	r, _ := http.NewRequest(put.Method, put.URL, strings.NewReader("hello"))
	for k, v := range put.SignedHeader {
		if k != "Host" && k != "Content-Length" {
			r.Header[k] = v
		}
	}
	if a := ts.send(t, r); a.StatusCode != 200 {
		t.Fatalf("presigned PUT (%s): %s", put.URL, a.body)
	}
	get, err := p.PresignGetObject(ctx, &awss3.GetObjectInput{Bucket: aws.String("bucket"), Key: aws.String("a b+c"), ResponseContentType: aws.String("text/html; x=1"), ResponseContentDisposition: aws.String("inline")})
	if err != nil {
		t.Fatal(err)
	}
	a := ts.send(t, func() *http.Request { r, _ := http.NewRequest("GET", get.URL, nil); return r }())
	if a.StatusCode != 200 || string(a.body) != "hello" || a.Header.Get("Content-Type") != "text/html; x=1" || a.Header.Get("Content-Disposition") != "inline" || a.Header.Get("X-Amz-Meta-A") != "1" {
		t.Errorf("presigned GET: %d %s %v", a.StatusCode, a.body, a.Header)
	}
}

//test:race-soak
func TestMinioGoAllOperations(t *testing.T) {
	t.Setenv("AWS_CA_BUNDLE", "")
	ts := start(t, Config{})
	c, err := minio.New(strings.TrimPrefix(ts.URL, "http://"), &minio.Options{Creds: miniocreds.NewStaticV4(testKey, testSecret, ""), Transport: ts.Client().Transport, MaxRetries: 1, TrailingHeaders: true})
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	if err := c.MakeBucket(ctx, "minio", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	if ok, err := c.BucketExists(ctx, "minio"); err != nil || !ok {
		t.Error(ok, err)
	}
	if loc, err := c.GetBucketLocation(ctx, "minio"); err != nil || loc != "us-east-1" {
		t.Error(loc, err)
	}
	for _, n := range []int{0, 1, 4096, 200_000, 6 << 20} { // the last one goes up in parts
		body := random(n)
		key := fmt.Sprintf("dir/ö %d", n)
		for _, opts := range []minio.PutObjectOptions{
			{UserMetadata: map[string]string{"a": "b"}, ContentType: "x/y"}, {SendContentMd5: true}, {DisableContentSha256: true}, {Checksum: minio.ChecksumCRC32C},
			{Checksum: minio.ChecksumFullObjectCRC32}, {AutoChecksum: minio.ChecksumSHA256},
		} {
			opts.PartSize = MinPartSize
			if _, err := c.PutObject(ctx, "minio", key, bytes.NewReader(body), int64(n), opts); err != nil {
				t.Fatalf("put %d bytes, %+v: %v", n, opts, err)
			}
			o, err := c.GetObject(ctx, "minio", key, minio.GetObjectOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(o); err != nil || !bytes.Equal(got, body) {
				t.Errorf("get %d bytes, %+v: %d, %v", n, opts, len(got), err)
			}
			o.Close()
		}
	}
	for _, v1 := range []bool{true, false} {
		n := 0
		for o := range c.ListObjects(ctx, "minio", minio.ListObjectsOptions{Prefix: "dir/", Recursive: true, UseV1: v1, MaxKeys: 2}) {
			if o.Err != nil {
				t.Fatal(o.Err)
			}
			n++
		}
		if n != 5 {
			t.Errorf("listed %d of 5 (v1 %v)", n, v1)
		}
	}
	if _, err := c.CopyObject(ctx, minio.CopyDestOptions{Bucket: "minio", Object: "copy", ReplaceMetadata: true, UserMetadata: map[string]string{"c": "d"}}, minio.CopySrcOptions{Bucket: "minio", Object: "dir/ö 4096"}); err != nil {
		t.Error(err)
	}
	if _, err := c.ComposeObject(ctx, minio.CopyDestOptions{Bucket: "minio", Object: "composed"}, minio.CopySrcOptions{Bucket: "minio", Object: "dir/ö 6291456"}, minio.CopySrcOptions{Bucket: "minio", Object: "copy"}); err != nil {
		t.Error(err)
	}
	st, err := c.StatObject(ctx, "minio", "copy", minio.StatObjectOptions{})
	if err != nil || st.UserMetadata["C"] != "d" || st.Size != 4096 {
		t.Errorf("stat: %+v %v", st, err)
	}
	u, err := c.PresignedGetObject(ctx, "minio", "copy", time.Minute, nil)
	if err != nil {
		t.Fatal(err)
	}
	if a := ts.send(t, func() *http.Request { r, _ := http.NewRequest("GET", u.String(), nil); return r }()); a.StatusCode != 200 || len(a.body) != 4096 {
		t.Errorf("presigned: %d %s", a.StatusCode, a.code())
	}
	ch := make(chan minio.ObjectInfo, 10)
	for o := range c.ListObjects(ctx, "minio", minio.ListObjectsOptions{Recursive: true}) {
		ch <- o
	}
	close(ch)
	for e := range c.RemoveObjects(ctx, "minio", ch, minio.RemoveObjectsOptions{}) {
		t.Errorf("remove: %+v", e)
	}
	if err := c.RemoveBucket(ctx, "minio"); err != nil {
		t.Error(err)
	}
}
