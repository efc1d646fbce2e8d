package s3

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"

	"objstore/erasure"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard/shardtest"
)

// smallParts lifts the minimum part size and counts the parts that reads look up.
type smallParts struct {
	*object.Engine
	opened atomic.Int64
}

func (e *smallParts) Complete(ctx context.Context, req *object.CompleteRequest) (metadata.Version, error) {
	req.MinPartSize = 0
	return e.Engine.Complete(ctx, req)
}

func (e *smallParts) OpenVersion(ctx context.Context, bucket, key string, id metadata.VersionID, withBody bool, parts metadata.PartSelection) (*object.Object, error) {
	obj, err := e.Engine.OpenVersion(ctx, bucket, key, id, withBody, parts)
	if err == nil {
		e.opened.Add(int64(len(obj.Parts)))
	}
	return obj, err
}

// smallPartsServer is an S3 server over smallParts.
type smallPartsServer struct {
	*testServer
	objects *smallParts
	router  *objecttest.Router
}

func startSmallParts(t *testing.T) *smallPartsServer {
	source := objecttest.NewSource(erasure.Profile{K: 2, M: 1}, 3)
	s := &smallPartsServer{router: objecttest.NewRouter(source)}
	s.objects = &smallParts{Engine: newEngine(t, source, s.router, shardtest.NewCluster(3))}
	s.testServer = serveEngine(t, s.objects)
	return s
}

// readRequest is a request that reads the object /bucket/key.
type readRequest struct {
	method, query string
	headers       []string
}

func randomRead(r *rand.Rand, parts [][]byte, etag string) readRequest {
	edge := func() int { return max(0, len(slices.Concat(parts[:r.IntN(len(parts)+1)]...))+r.IntN(3)-1) }
	from, to := edge(), edge()
	ranges := []string{fmt.Sprintf("bytes=%d-%d", min(from, to), max(from, to)), fmt.Sprintf("bytes=%d-%d", from, from+r.IntN(9)),
		fmt.Sprintf("bytes=%d-", from), fmt.Sprintf("bytes=-%d", to), fmt.Sprintf("bytes=%d-99999999999999999999", from), "bytes=0-0,2-3"}
	span := ranges[r.IntN(len(ranges))]
	req := readRequest{method: []string{"GET", "GET", "HEAD"}[r.IntN(3)], headers: []string{"X-Amz-Checksum-Mode", "ENABLED"}}
	switch r.IntN(10) {
	case 0:
	case 1, 2:
		req.query = fmt.Sprint("?partNumber=", 1+r.IntN(len(parts)+1))
	case 3:
		return readRequest{"GET", "?attributes", []string{"X-Amz-Object-Attributes", []string{"ObjectParts,Checksum", "ETag,ObjectSize"}[r.IntN(2)],
			"X-Amz-Max-Parts", fmt.Sprint(r.IntN(40)), "X-Amz-Part-Number-Marker", fmt.Sprint(r.IntN(len(parts) + 2))}}
	case 4:
		req.headers = append(req.headers, "Range", span, "If-Range", []string{etag, `"stale"`}[r.IntN(2)])
	case 5:
		return readRequest{"COPY", "", []string{"X-Amz-Copy-Source", "bucket/key", "X-Amz-Copy-Source-Range", ranges[r.IntN(3)]}}
	default:
		req.headers = append(req.headers, "Range", span)
	}
	return req
}

// outcome is a response without the fields that differ between servers.
type outcome struct {
	code   string
	header http.Header
	body   string
}

func (s *smallPartsServer) run(t *testing.T, req readRequest) outcome {
	t.Helper()
	if req.method == "COPY" { // the ETag is the MD5 of the copied bytes
		id := s.expectOK(t, "POST", "/bucket/copy?uploads", "").element("UploadId")
		a := s.do(t, "PUT", "/bucket/copy?partNumber=1&uploadId="+id, nil, req.headers...)
		return outcome{code: a.code(), body: a.element("ETag")}
	}
	before := s.router.Queries.Load()
	a := s.do(t, req.method, "/bucket/key"+req.query, nil, req.headers...)
	if n := s.router.Queries.Load() - before; a.err != nil || (n != 1 && !slices.Contains(req.headers, `"stale"`)) {
		t.Fatalf("%+v: %d queries, %v", req, n, a.err)
	}
	for _, name := range []string{"Date", "Last-Modified", "X-Amz-Request-Id"} {
		a.Header.Del(name)
	}
	if a.StatusCode >= http.StatusBadRequest {
		a.Header.Del("Content-Length")
		return outcome{a.code(), a.Header, a.element("ActualPartCount") + a.element("ActualObjectSize")}
	}
	return outcome{a.code(), a.Header, string(a.body)}
}

//test:race-soak
func TestReadsAreTheSameWithAndWithoutAPartIndex(t *testing.T) {
	seen := map[string]bool{}
	for seed, count := range []int{1, 3, 32, 33, 100} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		parts := make([][]byte, count)
		for i := range parts {
			parts[i] = random(r.IntN(4) * r.IntN(300)) // a quarter are empty
		}
		whole := slices.Concat(parts...)
		old, indexed := startSmallParts(t), startSmallParts(t)
		old.router.OnCommand(func(c *metadata.Command) error {
			c.IndexParts = false // as objects were stored at format level 1
			return nil
		})
		for _, s := range []*smallPartsServer{old, indexed} {
			s.uploadParts(t, "/bucket/key", []string{"SHA256", "CRC64NVME"}[seed%2], parts...)
		}
		etag := old.expectOK(t, "HEAD", "/bucket/key", "").Header.Get("ETag")
		for range 120 {
			req := randomRead(r, parts, etag)
			want := old.run(t, req)
			seen[req.method+" "+want.code] = true
			var from, to int
			if n, _ := fmt.Sscanf(want.header.Get("Content-Range"), "bytes %d-%d/", &from, &to); n == 2 && req.method == "GET" && want.body != string(whole[from:to+1]) {
				t.Fatalf("seed %d, %+v: wrong bytes", seed, req)
			}
			if got := indexed.run(t, req); !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, %+v:\ngot  %q\nwant %q", seed, req, got, want)
			}
		}
		indexed.expectOK(t, "PUT", "/bucket/copy", "", "X-Amz-Copy-Source", "bucket/key")
		indexed.expectContent(t, "/bucket/copy", string(whole))
	}
	for _, want := range []string{"GET (200)", "GET (206)", "HEAD (206)", "GET InvalidRange", "GET InvalidPartNumber", "COPY (200)", "COPY InvalidArgument"} {
		if !seen[want] {
			t.Errorf("no request ended with %s", want)
		}
	}
}

func TestReadsLookUpOnlyThePartsTheyNeed(t *testing.T) {
	s := startSmallParts(t)
	s.uploadParts(t, "/bucket/key", "CRC32", slices.Repeat([][]byte{[]byte("0123456789")}, 70)...)
	for _, c := range []struct {
		req   readRequest
		parts int64
	}{
		{readRequest{"HEAD", "", nil}, 0},
		{readRequest{"HEAD", "", []string{"Range", "bytes=5-"}}, 0},
		{readRequest{"GET", "?tagging", nil}, 0},
		{readRequest{"HEAD", "?partNumber=70", nil}, 1},
		{readRequest{"GET", "", []string{"Range", "bytes=319-320"}}, 2},
		{readRequest{"GET", "", []string{"Range", "bytes=-10"}}, 1},
		{readRequest{"GET", "?attributes", []string{"X-Amz-Object-Attributes", "ObjectParts", "X-Amz-Max-Parts", "5"}}, 5},
	} {
		s.objects.opened.Store(0)
		if got := s.run(t, c.req); got.code[:2] != "(2" || s.objects.opened.Load() != c.parts {
			t.Errorf("%+v: %s after looking up %d parts, want %d", c.req, got.code, s.objects.opened.Load(), c.parts)
		}
	}
	var selection atomic.Value
	s.router.AfterQuery(func(q *metadata.Query) {
		if q.Key == "key" {
			selection.Store(q.Select)
		}
	})
	s.run(t, readRequest{"COPY", "", []string{"X-Amz-Copy-Source", "bucket/key", "X-Amz-Copy-Source-Range", "bytes=20-24"}})
	if got := selection.Load(); got != (metadata.PartSelection{By: metadata.SelectBytes, Start: 20, Count: 5}) {
		t.Errorf("UploadPartCopy selected %+v", got)
	}
}

func TestAFailedIfRangeAnswersFromOneVersion(t *testing.T) {
	s := startSmallParts(t)
	s.uploadParts(t, "/bucket/key", "CRC32", []byte("old"), []byte("body"))
	var overwritten atomic.Bool
	s.router.AfterQuery(func(*metadata.Query) {
		if !overwritten.Swap(true) {
			_, err := s.objects.Put(t.Context(), &object.PutRequest{Bucket: "bucket", Key: "key", Body: object.Body{
				Reader: bytes.NewReader([]byte("new")), Length: 3, Seal: func() (object.Sealed, error) { return object.Sealed{ETag: "new"}, nil }}})
			if err != nil {
				t.Error(err)
			}
		}
	})
	a := s.expectOK(t, "GET", "/bucket/key", "", "Range", "bytes=0-0", "If-Range", `"stale"`)
	if string(a.body) != "new" || a.Header.Get("ETag") != `"new"` {
		t.Errorf("got %q with ETag %s", a.body, a.Header.Get("ETag"))
	}
}
