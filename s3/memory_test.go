package s3

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/fair"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// manyBuckets claims to have as many buckets as a cluster can.
type manyBuckets struct{ Engine }

func (manyBuckets) BucketCount() int { return 100_000 }

func deletionOf(count int) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, "<Object><Key>absent%d</Key></Object>", i)
	}
	return "<Delete>" + b.String() + "</Delete>"
}

//test:race-soak
func TestOnlyLargeRequestsNeedTheBudget(t *testing.T) {
	t.Parallel() // it spends queueWait idle
	s := startTeam(t)
	s.restart(Config{MemoryBytes: 2 << 20}, func(d *Deps) {
		d.Engine = manyBuckets{&smallParts{Engine: s.store.Engine}}
	})
	upload := func(key string, parts int) (target, list string) {
		target = key + "?uploadId=" + s.expect(s.root, "(200)", "POST "+key+"?uploads", "").element("UploadId")
		for i := range parts {
			etag := s.expect(s.root, "(200)", fmt.Sprint("PUT ", target, "&partNumber=", i+1), "").Header.Get("ETag")
			list += fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
		}
		return target, "<CompleteMultipartUpload>" + list + "</CompleteMultipartUpload>"
	}
	completed, list := upload("/bucket/parts", fewParts+1)
	s.expect(s.root, "(200)", "POST "+completed, list)
	open, _ := upload("/bucket/open", shortPage+1)
	for i := range shortPage {
		s.expect(s.root, "(200)", fmt.Sprint("PUT /bucket/page/", i), "")
		upload(fmt.Sprint("/bucket/page/", i), 0)
	}
	large := [][]string{ // the answer, the request, its body and headers
		{"(200)", "GET /", ""},
		{"(200)", "GET /bucket", ""},
		{"(200)", "GET /bucket?versions", ""},
		{"(200)", "GET /bucket?uploads", ""},
		{"(200)", "GET /bucket?prefix=page/&list-type=2&metadata=true", ""},
		{"(200)", "GET " + open, ""},
		{"(200)", "GET /bucket/parts", ""},
		{"(200)", "GET /bucket/parts?attributes", "", "X-Amz-Object-Attributes", "ObjectParts"},
		{"(200)", "PUT /bucket/copy", "", "X-Amz-Copy-Source", "bucket/parts"},
		{"(200)", "POST " + completed, list},
		{"(200)", "POST /bucket?delete", deletionOf(MaxDeleteKeys)},
		{"(200)", postBatch, s.encode(batchOf("key")) + strings.Repeat(" ", slotBytes)},
		{"MalformedPolicy", "PUT /bucket?policy", strings.Repeat(" ", 20<<10)},
		{"NoSuchLifecycleConfiguration", "GET /bucket?lifecycle", ""},
	}

	holding, resume := make(chan struct{}), make(chan struct{})
	s.router.AfterQuery(func(q *metadata.Query) {
		if q.Prefix == "hold" {
			close(holding)
			<-resume
		}
	})
	var holder, others sync.WaitGroup
	holder.Go(func() { s.expect(s.root, "(200)", "GET /bucket?prefix=hold", "") }) // takes root's whole share
	<-holding
	for _, r := range large {
		others.Go(func() { s.expect(s.root, "SlowDown", r[1], r[2], r[3:]...) })
	}
	for _, line := range slices.Repeat([]string{"GET /bucket?prefix=page/", "GET /bucket?prefix=page/&versions",
		"GET /bucket?prefix=page/&uploads", "HEAD /bucket/parts", "GET /bucket/parts?partNumber=2", "GET /bucket/key"}, 50) {
		others.Go(func() { s.expect(s.root, "(200)", line, "") })
	}
	s.expect(s.root, "(200)", "POST /bucket?delete", deletionOf(100))
	s.expect(s.user(allowing("s3:*", "*")), "(200)", "GET /bucket/parts", "")
	others.Wait()
	close(resume)
	holder.Wait()
	for _, r := range large {
		s.expect(s.root, r[0], r[1], r[2], r[3:]...)
	}
}

func TestARequestWaitsForMemoryOnlyWhileItHoldsNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Handler{memory: fair.New(4 * slotBytes)}
		holding := func(bytes int64) *request {
			q := &request{h: h, w: new(responseWriter), r: httptest.NewRequest(http.MethodGet, "/", nil)}
			q.pins.Context = t.Context()
			if err := q.hold(connectionBytes + bytes); err != nil {
				t.Fatal(err)
			}
			return q
		}
		first := holding(slotBytes * 3 / 2)
		second := holding(slotBytes * 3 / 2)
		start := time.Now()
		if err := second.hold(connectionBytes + 2*slotBytes); err == nil || apierr.From(err).Code != apierr.SlowDown || time.Since(start) > 0 {
			t.Errorf("growing ended with %v after %v", err, time.Since(start))
		}
		time.AfterFunc(time.Second, func() { first.shrink(connectionBytes + slotBytes) })
		holding(2 * slotBytes)
		if used := h.memory.Used(); used != 3*slotBytes {
			t.Errorf("%d bytes are in use", used)
		}
	})
}

func TestALongListingIsSentInPieces(t *testing.T) {
	s := startTeam(t)
	var want []string
	for i := range 40 {
		want = append(want, fmt.Sprintf("a%02d", i)+strings.Repeat("&", 1000))
		s.expect(s.root, "(200)", "PUT /bucket/"+escape(want[i]), "")
	}
	a := s.expect(s.root, "(200)", "GET /bucket?prefix=a", "")
	var page struct {
		Keys []string `xml:"Contents>Key"`
	}
	s.check(nil, xml.Unmarshal(a.body, &page))
	if !slices.Equal(page.Keys, want) || a.ContentLength >= 0 || a.Header.Get("Content-Type") != "application/xml" {
		t.Errorf("got %d keys with %v", len(page.Keys), a.Header)
	}
}

func TestAnObjectOfManyPartsIsReadWhole(t *testing.T) {
	s, body := startSmallParts(t), random(fewParts+10)
	s.uploadParts(t, "/bucket/key", "CRC32", slices.Collect(slices.Chunk(body, 1))...)
	s.expectContent(t, "/bucket/key", string(body))
	a := s.expectOK(t, "GET", "/bucket/key?attributes", "", "X-Amz-Object-Attributes", "ObjectParts")
	if n := bytes.Count(a.body, []byte("<Part>")); n != len(body) {
		t.Errorf("the attributes list %d of %d parts", n, len(body))
	}
}

func TestNoKeyIsDecidedAfterTheClientHasLeft(t *testing.T) {
	s := startTeam(t)
	who := s.user()
	for line, body := range map[string]string{"POST /bucket?delete": deletionOf(100), postBatch: s.encode(batchOf("a", "b"))} {
		ctx, leave := context.WithCancel(t.Context())
		r := s.build(who, line, body).WithContext(ctx)
		r.Body = leavingBody{strings.NewReader(body), leave}
		w := httptest.NewRecorder()
		s.Config.Handler.ServeHTTP(w, r)
		if events := s.takeEvents(); ctx.Err() == nil || w.Body.Len() > 0 || len(events) > 0 {
			t.Errorf("%s: answered %.200s after %v", line, w.Body, events)
		}
	}
}

// leavingBody cancels its request when it is read.
type leavingBody struct {
	text  *strings.Reader
	leave func()
}

func (b leavingBody) Read(p []byte) (int, error) {
	b.leave()
	return b.text.Read(p)
}

func (leavingBody) Close() error { return nil }
