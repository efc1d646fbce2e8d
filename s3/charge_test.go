package s3

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/iam"
	"objstore/internal/edge/forwarded"
	"objstore/internal/edge/top"
	"objstore/internal/test/testwait"
	"objstore/s3/auth/authtest"
)

func usageIn(r *top.Recorder, list top.List) map[string]top.Usage {
	usage := map[string]top.Usage{}
	for _, c := range r.Report().Lists[list].Names {
		usage[c.Name] = c.Usage
	}
	return usage
}

// meteredTeam calls the handler directly, so a request has been recorded when its call returns.
type meteredTeam struct {
	*teamServer
	handler  http.Handler
	recorder *top.Recorder
	stepped  time.Duration // how long each request takes by the handler's clock
}

func startMetered(t *testing.T) *meteredTeam {
	s := &meteredTeam{teamServer: startTeam(t)}
	s.reset()
	return s
}

func (s *meteredTeam) reset() {
	s.recorder = top.NewRecorder(strings.Clone)
	deps := s.deps()
	deps.Top = s.recorder
	var ahead time.Duration
	deps.ObserveStart = func() { ahead += s.stepped }
	deps.Now = func() time.Time { return time.Now().Add(ahead) }
	h, err := New(Config{}, deps)
	s.check(h, err)
	s.handler = forwarded.New([]netip.Prefix{netip.MustParsePrefix("10.0.0.1/32")}).Handler(h)
}

// from sends a request that a trusted proxy has passed on for a client.
func (s *meteredTeam) from(client string, status int, r *http.Request) *httptest.ResponseRecorder {
	s.t.Helper()
	r.RemoteAddr = "10.0.0.1:1"
	r.Header.Set("X-Forwarded-For", client)
	r.Header.Set("Content-Length", fmt.Sprint(r.ContentLength))
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, r)
	if w.Code != status {
		s.t.Fatalf("%s %s: %d %.300s", r.Method, r.URL, w.Code, w.Body)
	}
	return w
}

func (s *meteredTeam) expectRequests(list top.List, want map[string]uint64) {
	s.t.Helper()
	got := map[string]uint64{}
	for name, u := range usageIn(s.recorder, list) {
		got[name] = u.Requests
	}
	if !maps.Equal(got, want) {
		s.t.Errorf("list %d has the requests %v, want %v", list, got, want)
	}
}

func TestRequestsAreChargedToTheirUserBucketAndClient(t *testing.T) {
	s := startMetered(t)
	user := s.user(allowing("s3:*", "bucket/*"))
	const size = 2*chargeBytes + 5
	batch := s.encode(batchOf("key", "big", "key"))
	s.from("192.0.2.7", 200, s.build(user, "PUT /bucket/big", strings.Repeat("x", size)))
	sent := s.from("192.0.2.7", 200, s.build(user, "GET /bucket/big", "")).Body.Len()
	sent += s.from("192.0.2.7", 200, s.build(user, postBatch, batch)).Body.Len()
	sent += s.from("192.0.2.7", 200, s.build(user, "PUT /bucket/copy", "", "X-Amz-Copy-Source", "bucket/big")).Body.Len()
	want := top.Usage{Requests: 6, Received: uint64(size + len(batch)), Sent: uint64(sent), Copied: size}
	for list, name := range map[top.List]string{top.Users: user.Name, top.Buckets: "bucket", top.Clients: "192.0.2.7"} {
		if got := usageIn(s.recorder, list); len(got) != 1 || got[name] != want {
			t.Errorf("list %d is %+v, want %s with %+v", list, got, name, want)
		}
	}
}

func TestStrangersAreChargedToNobodyWhomTheyName(t *testing.T) {
	s := startMetered(t)
	s.stepped = time.Second
	victim := s.user(allowing("s3:*", "*"))
	s.setBucketPolicy(allowing("s3:GetObject", "bucket/public", toEveryone))
	s.expect(s.root, "(200)", "PUT /bucket/public", "data")
	impostor := &iam.Identity{AccessKey: victim.AccessKey, Secret: "a guess"}
	s.from("192.0.2.1", 403, s.build(impostor, "GET /bucket/key", ""))
	s.from("2001:db8::1", 403, s.build(nil, "GET /bucket/key", ""))
	s.from("2001:db8::2", 200, s.build(nil, postBatch, s.encode(batchOf("key", "other"))))
	s.expectRequests(top.Users, map[string]uint64{unverifiedCaller: 1, anonymousCaller: 2})
	s.expectRequests(top.AnonymousClients, map[string]uint64{"192.0.2.1": 1, "2001:db8::/64": 2})
	s.expectRequests(top.Buckets, nil)
	s.expectRequests(top.Clients, nil)
	if slow := s.recorder.Report().Slowest; len(slow) > 0 {
		t.Errorf("strangers are listed as slow: %+v", slow)
	}

	// What a policy lets in is the bucket's load, and so is a verified user's refused request.
	s.reset()
	s.from("192.0.2.1", 200, s.build(nil, "GET /bucket/public", ""))
	s.from("192.0.2.2", 403, s.build(s.user(), "GET /bucket/key", ""))
	s.from("192.0.2.2", 404, s.build(victim, "GET /made-up/key", ""))
	s.expectRequests(top.Buckets, map[string]uint64{"bucket": 2})
	s.expectRequests(top.Clients, map[string]uint64{"192.0.2.2": 2})
	named := map[string]bool{}
	for _, r := range s.recorder.Report().Slowest {
		named[r.Bucket+"/"+r.Key] = true
	}
	if !maps.Equal(named, map[string]bool{"bucket/public": true, "bucket/key": true, "/": true}) {
		t.Errorf("the slow requests name %v", named)
	}
}

func TestAWatchIsNeverSlow(t *testing.T) {
	s := startMetered(t)
	s.stepped = time.Minute
	s.from("192.0.2.1", 400, s.build(s.root, "GET /bucket?events=nonsense", ""))
	id := s.from("192.0.2.1", 200, s.build(s.root, "GET /bucket?location", "")).Header().Get("X-Amz-Request-Id")
	if slow := s.recorder.Report().Slowest; len(slow) != 1 || slow[0].ID != id {
		t.Errorf("the slow requests are %+v, want only %s", slow, id)
	}
}

func TestRDMABytesAreCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorder := top.NewRecorder(strings.Clone)
		ts, lines := startLogging(t, func(d *Deps) { d.RDMA, d.Top = &memory{b: make([]byte, 1000)}, recorder })
		before := usageIn(recorder, top.Users)[iam.RootName]
		ts.do(t, "GET", "/bucket/k", nil, "Range", "bytes=0-999", withToken[0], withToken[1])
		lines.expect(t, "transport=rdma", "status=206")
		before.Add(top.Usage{Requests: 1, Sent: 1000, RDMA: 1000})
		if got := usageIn(recorder, top.Users)[iam.RootName]; got != before {
			t.Errorf("got %+v, want %+v", got, before)
		}
	})
}

func TestARunningTransferIsChargedAlready(t *testing.T) {
	recorder := top.NewRecorder(strings.Clone)
	s := startTeam(t)
	s.expect(s.root, "(200)", "PUT /bucket/big", string(make([]byte, 40<<20)))
	s.serve(Config{}, func(d *Deps) { d.Top = recorder })
	res, err := s.Client().Do(s.build(s.root, "GET /bucket/big", ""))
	s.check(res, err)
	defer res.Body.Close()
	s.check(io.CopyN(io.Discard, res.Body, chargeBytes))
	testwait.Until(t, "the first charge", func() bool { return usageIn(recorder, top.Buckets)["bucket"].Sent >= chargeBytes })
	if u := usageIn(recorder, top.Buckets)["bucket"]; u.Requests != 0 {
		t.Errorf("the download has ended: %+v", u)
	}
}

func TestASlowRequestSaysWhereItsTimeWent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorder, lines := top.NewRecorder(strings.Clone), make(logLines, 16)
		ts := startOn(t, Config{}, newPipes())
		ts.expectOK(t, "PUT", "/bucket/k", "data")
		deps := ts.deps()
		deps.Top, deps.Logger = recorder, lines.logger()
		h, err := New(Config{MaxRequests: 1}, deps)
		if err != nil {
			t.Fatal(err)
		}
		serve := func(method string, body io.Reader) {
			r := httptest.NewRequest(method, "http://h.example/bucket/k", body)
			if body != nil {
				r.ContentLength = 4
			}
			signer().Sign(r, "UNSIGNED-PAYLOAD")
			h.ServeHTTP(httptest.NewRecorder(), r)
		}
		ts.engine.set(func() {
			ts.engine.onOpen = func(context.Context) error {
				<-time.After(4 * time.Second)
				return nil
			}
		})
		go serve("GET", nil)
		synctest.Wait() // it has the only slot
		serve("GET", nil)
		lines.expect(t, "level=INFO", "msg=request", "duration_ms=4000")
		lines.expect(t, "level=WARN", `msg="slow request"`, "request_id=", "duration_ms=8000", "slot_wait_ms=4000", "client_wait_ms=0")

		body, client := io.Pipe()
		time.AfterFunc(19*time.Second, func() {
			_, _ = io.WriteString(client, "data")
			_ = client.Close()
		})
		serve("PUT", body)
		lines.expect(t, "level=WARN", "status=200", "slot_wait_ms=0", "client_wait_ms=19000", "key_hash=c3d31922c50b1b63")

		var got []string
		for _, r := range recorder.Report().Slowest {
			got = append(got, fmt.Sprint(r.Op, " ", r.Slot, r.Client, r.Cluster()))
		}
		if want := "[GetObject 4s 0s 4s GetObject 0s 0s 4s PutObject 0s 19s 0s]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	})
}

func TestAStalledListingIsRecordedAsATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, lines := startLogging(t, func(*Deps) {})
		for i := range 20 { // more than net/http buffers
			ts.expectOK(t, "PUT", fmt.Sprint("/bucket/", i, strings.Repeat("k", 1000)), "data")
			lines.expect(t, "status=200")
		}
		dial(t, ts, wireHead(t, ts, "GET", "/bucket?list-type=2", authtest.Hash(nil))+"\r\n")
		lines.expect(t, "level=WARN", "op=ListObjectsV2", "status=408", "code=RequestTimeout", "client_wait_ms=75000")
	})
}
