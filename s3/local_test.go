package s3

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/ident"
	"objstore/object"
)

func (s *teamServer) localReader(who *iam.Identity) *LocalReader {
	return &LocalReader{Handler: s.Config.Handler, UserID: who.ID, Bucket: "bucket",
		BucketID: s.cluster.Source.View().Buckets["bucket"].ID}
}

func expectLocal(t *testing.T, l *LocalReader, status int, method, path string) string {
	t.Helper()
	resp, err := l.RoundTrip(httptest.NewRequest(method, path, nil))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status {
		t.Fatalf("%s %s: %s, %v, expected %d: %.300s", method, path, resp.Status, err, status, body)
	}
	return string(body)
}

func TestALocalReaderHasTheRightsOfItsUser(t *testing.T) {
	s := startTeam(t)
	large := strings.Repeat("0123456789", 50_000)
	s.expect(s.root, "(200)", "PUT /bucket/open/large", large)
	who := s.user(allowing("s3:GetObject", "bucket/open/*"))
	l := s.localReader(who)
	s.check(nil, s.cluster.Authority.DeleteKey(t.Context(), who.AccessKey))
	if expectLocal(t, l, 200, "GET", "/bucket/open/large") != large {
		t.Error("the body differs")
	}
	expectLocal(t, l, 403, "GET", "/bucket/key")
	s.check(s.cluster.Authority.UpdateUser(t.Context(), who.Name, iam.Change{Disabled: new(true)}))
	expectLocal(t, l, 403, "HEAD", "/bucket/open/large")
	s.check(s.cluster.Authority.UpdateUser(t.Context(), who.Name, iam.Change{Disabled: new(false)}))
	expectLocal(t, l, 200, "HEAD", "/bucket/open/large")
	s.check(nil, s.cluster.Authority.DeleteUser(t.Context(), who.Name))
	expectLocal(t, l, 403, "HEAD", "/bucket/open/large")
	l.UserID = ""
	expectLocal(t, l, 403, "HEAD", "/bucket/open/large")
}

func TestOnlyALocalReaderWhoMaySeeTagsIsToldThatThereAreNone(t *testing.T) {
	s := startTeam(t)
	for who, want := range map[*iam.Identity]string{s.root: "0", s.user(allowing("s3:GetObject", "*")): ""} {
		resp, err := s.localReader(who).RoundTrip(httptest.NewRequest(http.MethodHead, "/bucket/key", nil))
		s.check(resp, err)
		resp.Body.Close()
		client := s.expect(who, "(200)", "GET /bucket/key", "").Header.Get("X-Amz-Tagging-Count")
		if got := resp.Header.Get("X-Amz-Tagging-Count"); got != want || client != "" {
			t.Errorf("%s: count %q, expected %q; a client gets %q", who.Name, got, want, client)
		}
	}
}

func TestALocalReaderOnlyReadsItsBucket(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /other", "")
	l := s.localReader(s.root)
	expectLocal(t, l, 200, "GET", "/bucket?versions")
	expectLocal(t, l, 403, "GET", "/other?versions")
	expectLocal(t, l, 403, "GET", "/")
	expectLocal(t, l, 403, "DELETE", "/bucket/key")
}

// pinCheckingObjects checks a bucket's ID as the real router does.
type pinCheckingObjects struct {
	Engine
	id ident.ID
}

func (o pinCheckingObjects) List(ctx context.Context, req *object.ListRequest) (object.ListResult, error) {
	return object.ListResult{}, bucketpin.Check(ctx, req.Bucket, o.id)
}

func TestALocalReaderIgnoresANewBucketOfTheSameName(t *testing.T) {
	s := startTeam(t)
	s.serve(Config{}, func(d *Deps) { d.Engine = pinCheckingObjects{d.Engine, s.localReader(s.root).BucketID} })
	l := s.localReader(s.root)
	expectLocal(t, l, 200, "GET", "/bucket")
	l.BucketID = ident.New()
	expectLocal(t, l, 503, "GET", "/bucket")
}

func TestALocalReaderHasNoAddressAndTheSchemeOfItsTarget(t *testing.T) {
	s := startTeam(t)
	all := allowing("s3:*", "*")
	for operator, status := range map[string]int{"IpAddress": 200, "NotIpAddress": 403} {
		who := s.user(all, denying("s3:*", "*", onCondition(operator, policy.KeySourceIP, "127.0.0.0/8")))
		expectLocal(t, s.localReader(who), status, "GET", "/bucket/key")
	}
	l := s.localReader(s.user(all, denying("s3:*", "*", onCondition("Bool", policy.KeySecureTransport, "false"))))
	expectLocal(t, l, 403, "GET", "/bucket/key")
	l.Secure = true
	expectLocal(t, l, 200, "GET", "/bucket/key")
}

func TestAnAbortedLocalResponseIsAnError(t *testing.T) {
	l := &LocalReader{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "half")
		panic(http.ErrAbortHandler)
	})}
	resp, err := l.RoundTrip(httptest.NewRequest(http.MethodGet, "/bucket/key", nil))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err == nil {
		t.Errorf("%q passed for the whole body", body)
	}
}

func TestAStalledLocalReaderDoesNotBlockTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pipe := newLocalPipe(context.WithCancel(t.Context()))
		d := &download{w: newResponseWriter(pipe, httptest.NewRequest(http.MethodGet, "/", nil), time.Minute), status: http.StatusOK}
		for range 2 {
			if n, err := d.Offer(make([]byte, 1<<20), time.Now().Add(time.Second)); n != localPipeBytes || err != nil {
				t.Fatalf("Offer took %d bytes: %v", n, err)
			}
			time.AfterFunc(time.Hour, func() { _, _ = io.CopyN(io.Discard, pipe, localPipeBytes) })
			if err := d.Wait(t.Context()); err != nil || pipe.buffered() > 0 {
				t.Fatalf("Wait left %d bytes: %v", pipe.buffered(), err)
			}
		}
	})
}
