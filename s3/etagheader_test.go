package s3

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"objstore/client"
)

func withETag(kind string) func(*awss3.Options) {
	return awss3.WithAPIOptions(smithyhttp.SetHeaderValue(etagHeader, kind))
}

func checkETag(t *testing.T, what, etag string, body []byte, opaque bool) {
	t.Helper()
	if (opaque && !opaqueETag.MatchString(etag)) || (!opaque && etag != quotedMD5(body)) {
		t.Errorf("%s: ETag %s, expected an opaque one: %v", what, etag, opaque)
	}
}

func TestTheETagHeaderOverridesTheSetting(t *testing.T) {
	body := random(md5Always + 1)
	for _, setting := range []bool{false, true} {
		ts := start(t, Config{FastETag: setting})
		put := func(body []byte, headers ...string) string {
			return ts.expectOK(t, "PUT", "/bucket/key", string(body), headers...).Header.Get("Etag")
		}
		copied := func(kind string) string {
			return etagOfXML(ts.expectOK(t, "PUT", "/bucket/copy", "", "x-amz-copy-source", "/bucket/key", etagHeader, kind).body)
		}
		checkETag(t, "no header", put(body), body, setting)
		checkETag(t, "small", put(body[1:], etagHeader, "fast"), body[1:], false)
		checkETag(t, "Content-MD5", put(body, etagHeader, "fast", "Content-MD5", md5B64(body)), body, false)
		checkETag(t, "md5", put(body, etagHeader, "md5"), body, false)
		checkETag(t, "fast copy of an MD5", copied("fast"), body, false)
		checkETag(t, "fast", put(body, etagHeader, "Fast"), body, true)
		checkETag(t, "fast copy", copied("fast"), body, true)
		checkETag(t, "md5 copy", copied("md5"), body, false)
		ts.expectCode(t, "BadDigest", "PUT", "/bucket/key", string(body), etagHeader, "fast", "Content-MD5", md5B64(nil))
	}
}

func TestABadETagHeaderIsRefusedByName(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/source", "body")
	for _, target := range []string{"/bucket/key", "/bucket/key?partNumber=1&uploadId=" + startUpload(t, ts, "key")} {
		for _, source := range [][]string{nil, {"x-amz-copy-source", "/bucket/source"}} {
			for _, bad := range [][]string{{etagHeader, "none"}, {etagHeader, ""}, {etagHeader, "fast", etagHeader, "md5"}} {
				a := ts.expectCode(t, "InvalidArgument", "PUT", target, "", slices.Concat(source, bad)...)
				if !strings.Contains(a.element("Message"), "x-amz-objstore-etag") {
					t.Errorf("%s with %q: %s", target, bad, a.body)
				}
			}
		}
	}
}

func TestOnlyASignedETagHeaderCounts(t *testing.T) {
	s, body := startTeam(t), random(md5Always+1)
	user := s.user(allowing("s3:PutObject", "bucket/*"))
	r := s.build(user, "PUT /bucket/key", string(body))
	r.Header.Set(etagHeader, "fast")
	s.expectOf(accessDenied, r)

	signed, err := awss3.NewPresignClient(s.sdk(user)).PresignPutObject(t.Context(),
		&awss3.PutObjectInput{Bucket: aws.String("bucket"), Key: aws.String("key")}, awss3.WithPresignClientFromClientOptions(withETag("fast")))
	s.check(nil, err)
	r, err = http.NewRequestWithContext(t.Context(), http.MethodPut, signed.URL, bytes.NewReader(body))
	s.check(nil, err)
	checkETag(t, "presigned", s.expectOf("(200)", r).Header.Get("Etag"), body, true)

	s.setBucketPolicy(allowing("s3:PutObject", "bucket/*", toEveryone))
	r = s.request(t, "PUT", "/bucket/key", body, etagHeader, "fast") // build would add Content-MD5
	checkETag(t, "anonymous", s.expectOf("(200)", r).Header.Get("Etag"), body, false)
}

func TestTheSDKCompletesAnUploadWithBothKindsOfETag(t *testing.T) {
	ts := startEngine(t)
	c := awsClient(t, ts)
	body := random(MinPartSize)
	tail := random(md5Always + 1)
	bucket := aws.String("bucket")
	key := aws.String("key")
	id := aws.String(startUpload(t, ts, "key"))
	var parts []types.CompletedPart
	for i, kind := range []string{"fast", "md5"} {
		number := aws.Int32(int32(i + 1))
		out, err := c.UploadPart(t.Context(), &awss3.UploadPartInput{Bucket: bucket, Key: key, UploadId: id, PartNumber: number, Body: bytes.NewReader(body)}, withETag(kind))
		if err != nil {
			t.Fatal(err)
		}
		checkETag(t, kind, *out.ETag, body, kind == "fast")
		parts = append(parts, types.CompletedPart{PartNumber: number, ETag: out.ETag})
	}
	ts.expectOK(t, "PUT", "/bucket/tail", string(tail))
	copied, err := c.UploadPartCopy(t.Context(), &awss3.UploadPartCopyInput{Bucket: bucket, Key: key, UploadId: id, PartNumber: aws.Int32(3), CopySource: aws.String("bucket/tail")}, withETag("fast"))
	if err != nil {
		t.Fatal(err)
	}
	checkETag(t, "copied part", *copied.CopyPartResult.ETag, tail, true)
	parts = append(parts, types.CompletedPart{PartNumber: aws.Int32(3), ETag: copied.CopyPartResult.ETag})
	done, err := c.CompleteMultipartUpload(t.Context(), &awss3.CompleteMultipartUploadInput{Bucket: bucket, Key: key, UploadId: id,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}}, withETag("fast"))
	if err != nil || !strings.HasSuffix(*done.ETag, `-3"`) {
		t.Fatalf("completion: %+v, %v", done, err)
	}
	ts.expectContent(t, "/bucket/key", string(slices.Concat(body, body, tail)))
}

func TestTheGoClientCanWaiveMD5(t *testing.T) {
	ts := start(t, Config{})
	for _, fast := range []bool{false, true} {
		c, err := client.New(client.Config{Endpoint: ts.URL, AccessKey: testKey, SecretKey: testSecret, HTTPOnly: true, FastETag: fast})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		b, err := c.Alloc(md5Always + 1)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		res, err := c.Put(t.Context(), "bucket", "key", b, len(b.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		checkETag(t, "Put", `"`+res.ETag+`"`, b.Bytes(), fast)
	}
}
