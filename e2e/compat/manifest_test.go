package compat

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"testing"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"objstore/admin"
	"objstore/internal/test/must"
)

// manifest is everything that a cluster has acknowledged, by bucket. Each frozen archive has one as JSON.
type manifest map[string]*contents

type contents struct {
	Objects map[string]object
	Uploads map[string]upload // open ones, by key
	Deleted []string
}

func newContents() *contents {
	return &contents{Objects: map[string]object{}, Uploads: map[string]upload{}}
}

type object struct {
	SHA256  string
	Headers map[string]string
	Lost    bool `json:",omitempty"` // too few shards are left
}

type upload struct {
	ID    string
	Parts []part
}

type part struct {
	Seed         string // with Size, the arguments of body
	Size         int
	ETag, CRC32C string
}

var objectHeader = regexp.MustCompile(`^(Etag|Last-Modified|Cache-Control|Content-|X-Amz-Meta-|X-Amz-Checksum-|X-Amz-Server-Side-Encryption)`)

// objectHeaders returns the headers of a response that describe the object.
func objectHeaders(result middleware.Metadata) map[string]string {
	headers := map[string]string{}
	for name, values := range awsmiddleware.GetRawResponse(result).(*smithyhttp.Response).Header {
		if objectHeader.MatchString(name) {
			headers[name] = values[0]
		}
	}
	return headers
}

// verify lists and reads everything through one node.
func (m manifest) verify(t *testing.T, via *node) {
	t.Helper()
	out, err := via.s3.ListBuckets(t.Context(), nil)
	must.Succeed(t, err)
	want := slices.Sorted(maps.Keys(m))
	if !slices.EqualFunc(out.Buckets, want, func(b types.Bucket, name string) bool { return *b.Name == name }) {
		t.Fatalf("%s lists %d buckets, want %v", via.Name, len(out.Buckets), want)
	}
	for bucket, c := range m {
		c.verifyListings(t, via, bucket)
		for key, o := range c.Objects {
			if err := o.verify(t, via, bucket, key); err != nil {
				t.Fatalf("%s/%s through %s (%s): %v", bucket, key, via.Name, via.version, err)
			}
		}
		for _, key := range c.Deleted {
			_, err := via.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
			wantCode(t, err, "NoSuchKey")
		}
	}
}

func (c *contents) verifyListings(t *testing.T, via *node, bucket string) {
	objects, err := via.s3.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket})
	must.Succeed(t, err)
	listed, want := map[string]string{}, map[string]string{}
	for _, o := range objects.Contents {
		listed[*o.Key] = fmt.Sprint(*o.ETag, *o.Size)
	}
	for key, o := range c.Objects {
		want[key] = o.Headers["Etag"] + o.Headers["Content-Length"]
	}
	if !maps.Equal(listed, want) {
		t.Fatalf("%s lists %s as\n%v, want\n%v", via.Name, bucket, listed, want)
	}
	uploads, err := via.s3.ListMultipartUploads(t.Context(), &s3.ListMultipartUploadsInput{Bucket: &bucket})
	must.Succeed(t, err)
	for key, u := range c.Uploads {
		if !slices.ContainsFunc(uploads.Uploads, func(l types.MultipartUpload) bool { return *l.UploadId == u.ID }) {
			t.Fatalf("%s does not list the upload of %s/%s", via.Name, bucket, key)
		}
		parts, err := via.s3.ListParts(t.Context(), &s3.ListPartsInput{Bucket: &bucket, Key: &key, UploadId: &u.ID})
		must.Succeed(t, err)
		if !slices.EqualFunc(parts.Parts, u.Parts, func(l types.Part, p part) bool { return *l.ETag == p.ETag && *l.Size == int64(p.Size) }) {
			t.Fatalf("%s lists other parts of %s/%s than %v", via.Name, bucket, key, u.Parts)
		}
	}
}

func (o object) verify(t *testing.T, via *node, bucket, key string) error {
	in := &s3.GetObjectInput{Bucket: &bucket, Key: &key, ChecksumMode: types.ChecksumModeEnabled}
	if o.Lost {
		_, err := via.s3.GetObject(t.Context(), in, func(o *s3.Options) { o.RetryMaxAttempts = 1 })
		if code := errorCode(err); code == "" || code == "NoSuchKey" {
			return fmt.Errorf("got error code %q for a lost object, want a server error", code)
		}
		return nil
	}
	out, err := via.s3.GetObject(t.Context(), in)
	if err != nil {
		return err
	}
	defer out.Body.Close()
	data, err := io.ReadAll(out.Body)
	if err != nil {
		return err
	}
	if got := digest(data); got != o.SHA256 {
		return fmt.Errorf("the body has SHA-256 %s, want %s", got, o.SHA256)
	}
	if got := objectHeaders(out.ResultMetadata); !maps.Equal(got, o.Headers) {
		return fmt.Errorf("the headers are %v, want %v", got, o.Headers)
	}
	return nil
}

// verifyShards checks every shard, parity included. It does not wait for repair, which would hide a shard that one version
// cannot read.
func (c *testCluster) verifyShards(m manifest) {
	for bucket, contents := range m {
		for key, o := range contents.Objects {
			if o.Lost {
				continue
			}
			c.poll("all nodes to report on "+key, func() error {
				report, err := c.nodes[0].admin.Object(c.t.Context(), bucket, key)
				for _, s := range report.Shards {
					if s.State == admin.ShardUnknown {
						return fmt.Errorf("%+v", s)
					}
					if s.State != admin.ShardOK {
						c.t.Fatalf("%s/%s: %+v", bucket, key, s)
					}
				}
				return err
			})
		}
	}
}
