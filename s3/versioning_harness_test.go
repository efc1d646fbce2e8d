package s3

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/erasure"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard/shardtest"
)

// versionedServer serves the real engine with one bucket, "bucket", to the AWS SDK.
type versionedServer struct {
	*testServer
	t      *testing.T
	client *awss3.Client
	store  *object.Engine
	source *objecttest.Source
	router *objecttest.Router
}

func startSDKServer(t *testing.T) *versionedServer {
	t.Helper()
	profile := erasure.Profile{K: 2, M: 1}
	s := &versionedServer{t: t, source: objecttest.NewSource(profile, profile.N())}
	s.router = objecttest.NewRouter(s.source)
	s.store = newEngine(t, s.source, s.router, shardtest.NewCluster(profile.N()))
	s.testServer = serveEngine(t, s.store)
	s.client = awsClient(t, s.testServer)
	return s
}

func startVersioned(t *testing.T) *versionedServer {
	t.Helper()
	s := startSDKServer(t)
	s.setVersioning(types.BucketVersioningStatusEnabled)
	return s
}

func (s *versionedServer) check(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *versionedServer) setVersioning(status types.BucketVersioningStatus) {
	s.t.Helper()
	s.check(s.client.PutBucketVersioning(s.t.Context(), &awss3.PutBucketVersioningInput{Bucket: new("bucket"),
		VersioningConfiguration: &types.VersioningConfiguration{Status: status}}))
}

// call sends a request with Content-MD5, and requires an S3 error code or a status in parentheses.
func (s *versionedServer) call(code, method, target, body string, headers ...string) answer {
	s.t.Helper()
	return s.expectCode(s.t, code, method, target, body, append(headers, "Content-MD5", md5B64([]byte(body)))...)
}

// put stores an object and returns x-amz-version-id.
func (s *versionedServer) put(key, body string, headers ...string) string {
	s.t.Helper()
	return s.call("(200)", "PUT", "/bucket/"+awsEscape(key), body, headers...).Header.Get("X-Amz-Version-Id")
}

// remove deletes a key and returns the ID of the delete marker.
func (s *versionedServer) remove(key string) string {
	s.t.Helper()
	a := s.call("(204)", "DELETE", "/bucket/"+awsEscape(key), "")
	s.expectHeaders(a, "X-Amz-Delete-Marker", "true")
	return a.Header.Get("X-Amz-Version-Id")
}

// expectHeaders takes names and values. An empty value requires the header to be absent.
func (s *versionedServer) expectHeaders(a answer, headers ...string) {
	s.t.Helper()
	for i := 0; i < len(headers); i += 2 {
		if got := a.Header.Get(headers[i]); got != headers[i+1] {
			s.t.Errorf("%s %s: %s is %q, expected %q", a.Request.Method, a.Request.URL.RequestURI(), headers[i], got, headers[i+1])
		}
	}
}

// multipart uploads an object in one part. It returns the completion's target and body without sending it.
func (s *versionedServer) multipart(key, body string, headers ...string) (target, list string) {
	s.t.Helper()
	target = "/bucket/" + key + "?uploadId=" + s.call("(200)", "POST", "/bucket/"+key+"?uploads", "", headers...).element("UploadId")
	etag := s.call("(200)", "PUT", target+"&partNumber=1", body, headers...).Header.Get("ETag")
	return target, "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag></Part></CompleteMultipartUpload>"
}

// history lists the bucket with one entry on each page. An entry is "key id", then " marker" and " latest" if they apply.
func (s *versionedServer) history(prefix, delimiter string) string {
	s.t.Helper()
	decode := func(name *string) *string {
		text, err := url.QueryUnescape(*name)
		s.check(text, err)
		return &text
	}
	var entries []string
	add := func(key, id *string, marker string, latest *bool, owner *types.Owner) {
		if owner == nil || owner.ID == nil {
			s.t.Errorf("version %s has no owner", *id)
		}
		entries = append(entries, fmt.Sprint(*decode(key), " ", *id, marker, map[bool]string{true: " latest"}[*latest]))
	}
	in := &awss3.ListObjectVersionsInput{Bucket: new("bucket"), Prefix: &prefix, Delimiter: &delimiter, MaxKeys: new(int32(1)), EncodingType: types.EncodingTypeUrl}
	for range 100 {
		page, err := s.client.ListObjectVersions(s.t.Context(), in)
		s.check(page, err)
		for _, v := range page.Versions {
			add(v.Key, v.VersionId, "", v.IsLatest, v.Owner)
		}
		for _, m := range page.DeleteMarkers {
			add(m.Key, m.VersionId, " marker", m.IsLatest, m.Owner)
		}
		for _, p := range page.CommonPrefixes {
			entries = append(entries, *decode(p.Prefix))
		}
		if !*page.IsTruncated {
			break
		}
		in.KeyMarker, in.VersionIdMarker = decode(page.NextKeyMarker), page.NextVersionIdMarker
	}
	return strings.Join(entries, "\n")
}

func (s *versionedServer) expectHistory(want ...string) {
	s.t.Helper()
	if got := s.history("", ""); got != strings.Join(want, "\n") {
		s.t.Fatalf("the bucket holds\n%s\nexpected\n%s", got, strings.Join(want, "\n"))
	}
}
