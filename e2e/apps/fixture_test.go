package apps

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testsdk"
)

// fixture is one application's test, with its own bucket name, directory and environment.
type fixture struct {
	*testing.T
	cluster  *devcluster.State
	endpoint string
	bucket   string
	dir      string     // the application's working and home directory
	env      []string   // inherits only PATH, so no proxy, profile or region applies
	verifier *s3.Client // uses a different node than the application
}

func newFixture(t *testing.T, cluster *devcluster.State, bucket string) *fixture {
	f := &fixture{T: t, cluster: cluster, endpoint: cluster.Nodes[0].S3, bucket: bucket, dir: t.TempDir()}
	f.env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + f.dir, "LC_ALL=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_ACCESS_KEY_ID=" + cluster.AccessKey, "AWS_SECRET_ACCESS_KEY=" + cluster.SecretKey,
	}
	f.verifier = testsdk.S3(cluster.Nodes[1].S3, "us-east-1", cluster.AccessKey, cluster.SecretKey)
	return f
}

func (f *fixture) check(err error) {
	f.Helper()
	must.Succeed(f, err)
}

// tree maps relative paths or object keys to their contents.
type tree map[string][]byte

// escapedKey has characters that clients escape in different ways.
const escapedKey = "folder/käse + brot & 100%=.txt"

// sampleTree returns files with distinct contents. The file "large" is just over largeMiB.
func sampleTree(largeMiB int) tree {
	files := tree{}
	for name, size := range map[string]int{"empty": 0, "a b": 100, "a+b": 100, escapedKey: 300_000, "large": largeMiB<<20 + 1} {
		files[name] = testrand.Bytes(size, name)
	}
	return files
}

func (files tree) rename(from, to string) {
	files[to] = files[from]
	delete(files, from)
}

func (f *fixture) writeTree(dir string, files tree) {
	f.Helper()
	for name, data := range files {
		path := filepath.Join(f.dir, dir, name)
		f.check(os.MkdirAll(filepath.Dir(path), 0o700))
		f.check(os.WriteFile(path, data, 0o600))
	}
}

func (f *fixture) readTree(dir string) tree {
	f.Helper()
	files, root := tree{}, os.DirFS(filepath.Join(f.dir, dir))
	f.check(fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[path], err = fs.ReadFile(root, path)
		}
		return err
	}))
	return files
}

func (f *fixture) createBucket() {
	f.Helper()
	_, err := f.verifier.CreateBucket(f.Context(), &s3.CreateBucketInput{Bucket: &f.bucket})
	f.check(err)
}

// readObjects downloads the objects under prefix, except directory markers. The returned keys omit the prefix.
func (f *fixture) readObjects(prefix string) tree {
	f.Helper()
	list, err := f.verifier.ListObjectsV2(f.Context(), &s3.ListObjectsV2Input{Bucket: &f.bucket, Prefix: &prefix})
	f.check(err)
	objects := tree{}
	for _, entry := range list.Contents {
		if strings.HasSuffix(*entry.Key, "/") {
			continue
		}
		object, err := f.verifier.GetObject(f.Context(), &s3.GetObjectInput{Bucket: &f.bucket, Key: entry.Key})
		f.check(err)
		data, err := io.ReadAll(object.Body)
		object.Body.Close()
		f.check(err)
		objects[strings.TrimPrefix(*entry.Key, prefix)] = data
	}
	return objects
}

func (f *fixture) head(key string) *s3.HeadObjectOutput {
	f.Helper()
	head, err := f.verifier.HeadObject(f.Context(), &s3.HeadObjectInput{Bucket: &f.bucket, Key: &key})
	f.check(err)
	return head
}

// requireMultipart confirms that the test's file exceeded the application's multipart threshold.
func (f *fixture) requireMultipart(key string) {
	f.Helper()
	if etag := aws.ToString(f.head(key).ETag); !strings.Contains(etag, "-") {
		f.Fatalf("%q has ETag %s, want a multipart ETag", key, etag)
	}
}

func (f *fixture) requireBucketDeleted() {
	f.Helper()
	list, err := f.verifier.ListBuckets(f.Context(), &s3.ListBucketsInput{})
	f.check(err)
	for _, bucket := range list.Buckets {
		if *bucket.Name == f.bucket {
			f.Fatal("the bucket still exists")
		}
	}
}

func (f *fixture) requireTree(got, want tree) {
	f.Helper()
	gotNames, wantNames := slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want))
	if !slices.Equal(gotNames, wantNames) {
		f.Fatalf("got %q, want %q", gotNames, wantNames)
	}
	for _, name := range wantNames {
		f.requireBytes(name, got[name], want[name])
	}
}

func (f *fixture) requireBytes(name string, got, want []byte) {
	f.Helper()
	if !bytes.Equal(got, want) {
		f.Fatalf("%q: got %d bytes starting with %.8x, want %d bytes starting with %.8x", name, len(got), got, len(want), want)
	}
}
