package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"objstore/blob"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/test/ssetest"
	metarouter "objstore/metadata/router"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// fixedBuckets refuses to change the one bucket that objecttest provides.
type fixedBuckets struct{}

func (fixedBuckets) Create(context.Context, string, string) error       { return errors.ErrUnsupported }
func (fixedBuckets) CreateLocked(context.Context, string, string) error { return errors.ErrUnsupported }
func (fixedBuckets) Delete(context.Context, string) error               { return errors.ErrUnsupported }

// startEngine serves the real object engine and metadata state machine, with shards in memory and one bucket, "bucket".
func startEngine(t *testing.T) *testServer {
	t.Helper()
	profile := erasure.Profile{K: 2, M: 1}
	source := objecttest.NewSource(profile, profile.N())
	engine := newEngine(t, source, objecttest.NewRouter(source), shardtest.NewCluster(profile.N()))
	return serveEngine(t, engine)
}

func newEngine(t testing.TB, source *objecttest.Source, routes metarouter.API, shards shard.Dialer) *object.Engine {
	t.Helper()
	return newEngineWithKMS(t, source, routes, shards, &ssetest.KMS{})
}

func newEngineWithKMS(t testing.TB, source *objecttest.Source, routes metarouter.API, shards shard.Dialer, kms sse.KMS) *object.Engine {
	t.Helper()
	pool := shard.NewPool(192 << 20)
	const wait = time.Minute // no healthy shard times out on an overloaded machine
	engine, err := object.New(object.Config{Node: 1, StartID: ident.New(), GraceMin: wait, GraceCold: wait, GraceMax: wait, Laggard: wait,
		WriteIdle: 2 * wait, LateMax: wait, HedgeMin: wait, HedgeCold: wait, HedgeMax: wait, ReadTimeout: 2 * wait, MetadataTimeout: wait, AdmitTimeout: 2 * wait},
		object.Deps{Router: routes, Cluster: source, Dialer: shards, Pool: pool, Buckets: fixedBuckets{}, KMS: kms,
			Alive:      func(ident.Node) bool { return true },
			CountShard: func(string, string, int, time.Duration) {}, OnEvent: func(blob.Event) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		engine.Close()
		pool.Close()
	})
	return engine
}

func serveEngine(t *testing.T, engine Engine) *testServer {
	t.Helper()
	handler, err := New(Config{}, rootDeps(t, engine))
	if err != nil {
		t.Fatal(err)
	}
	ts := &testServer{Server: httptest.NewServer(handler)}
	t.Cleanup(ts.Close)
	return ts
}

// expectCode sends a signed request and requires an S3 error code, or a status in parentheses.
func (ts *testServer) expectCode(t *testing.T, code, method, target, body string, headers ...string) answer {
	t.Helper()
	a := ts.do(t, method, target, []byte(body), headers...)
	if a.code() != code {
		t.Fatalf("%s %s with %q: %d %s, expected %s", method, target, headers, a.StatusCode, a.body, code)
	}
	return a
}

func (ts *testServer) expectOK(t *testing.T, method, target, body string, headers ...string) answer {
	t.Helper()
	return ts.expectCode(t, "(200)", method, target, body, headers...)
}

func (ts *testServer) expectContent(t *testing.T, target, want string) {
	t.Helper()
	if got := ts.expectOK(t, "GET", target, "").body; string(got) != want {
		t.Fatalf("%s holds %q, expected %q", target, got, want)
	}
}

// element returns the text of the first XML element with this name.
func (a answer) element(name string) string {
	_, rest, _ := strings.Cut(string(a.body), "<"+name+">")
	text, _, _ := strings.Cut(rest, "</"+name+">")
	return text
}

// uploadParts stores a multipart object whose parts bring no checksum. It skips every second part number.
func (ts *testServer) uploadParts(t *testing.T, target, algorithm string, parts ...[]byte) answer {
	t.Helper()
	target += "?uploadId=" + ts.expectOK(t, "POST", target+"?uploads", "", "x-amz-checksum-algorithm", algorithm).element("UploadId")
	var list string
	for i, part := range parts {
		a := ts.expectOK(t, "PUT", fmt.Sprintf("%s&partNumber=%d", target, 2*i+1), string(part))
		list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", 2*i+1, a.Header.Get("ETag"))
	}
	return ts.expectOK(t, "POST", target, "<CompleteMultipartUpload>"+list+"</CompleteMultipartUpload>")
}
