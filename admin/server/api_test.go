package server

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/iam/audit"
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// fakeNode answers from fields.
type fakeNode struct {
	partialNode
	drive admin.DriveRequest
	err   error
	block chan struct{} // Info waits for it
	in    chan struct{} // tells that Info is in
	ttl   time.Duration
	key   string
	asked fabric.Question
	of    uint32
}

func (f *fakeNode) Info(ctx context.Context) (admin.Info, error) {
	if f.block != nil {
		f.in <- struct{}{}
		<-f.block
	}
	return admin.Info{ClusterID: "c1", Formed: true, Profile: "2+2", Nodes: []admin.NodeInfo{{ID: 1, Name: "n1", State: admin.StateAlive}},
		Drives: []admin.DriveInfo{{ID: 1, Node: 1, State: "active", CapacityBytes: 3 << 30}}, Repair: admin.RepairInfo{Pending: 7}}, f.err
}

func (f *fakeNode) Object(_ context.Context, bucket, key string) (admin.ObjectReport, error) {
	f.key = key
	return admin.ObjectReport{Bucket: bucket, Key: key, Shards: []admin.ShardReport{{Index: 1, State: admin.ShardCorrupt, Path: "/d/x"}}}, f.err
}

func (f *fakeNode) Drive(_ context.Context, req admin.DriveRequest) (admin.DriveTask, error) {
	f.drive = req
	return admin.DriveTask{Drive: req.Drive, Op: req.Op, State: "fenced", Checked: 3}, f.err
}

func (f *fakeNode) Token(_ context.Context, ttl time.Duration, replaces string) (admin.Token, error) {
	f.ttl = ttl
	return admin.Token{Token: "t" + replaces}, f.err
}

func (f *fakeNode) Speed(_ context.Context, r admin.SpeedRequest) (admin.SpeedResult, error) {
	return admin.SpeedResult{SpeedRequest: r, Shards: 3, Bytes: 3 * r.Size, Seconds: 1, BytesPerSecond: 3 * float64(r.Size), Carried: map[string]uint64{"tcp": r.Size, "rdma": 2 * r.Size}}, f.err
}

func (f *fakeNode) Check(_ context.Context, node uint32, q fabric.Question) (fabric.Answer, error) {
	f.asked, f.of = q, node
	return fabric.Answer{Done: true, Body: q.Body}, f.err
}

func serve(t *testing.T, node any) (*httptest.Server, *admin.Client) {
	t.Helper()
	reg := prometheus.NewRegistry()
	m, err := metrics.New(reg, false)
	if err != nil {
		t.Fatal(err)
	}
	m.CountShard("tcp", "put", 100, time.Millisecond)
	h, err := New(Config{Metrics: reg, Settings: config.Default(), Pprof: true, Audit: func(audit.Event) {},
		Authorize: func(r *http.Request, _ string) (Caller, error) {
			if !strings.Contains(r.Header.Get("Authorization"), "Credential=root/") {
				return Caller{}, oerr.Errorf("test", oerr.PermissionDenied, "not root")
			}
			return Caller{Permit: lastingPermit{}}, nil
		}}, depsOf(node))
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	c, err := admin.NewClient([]string{s.URL}, "root", "secret", "us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	return s, c
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := c.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b)
}

func TestTheClientGetsWhatTheNodeSays(t *testing.T) {
	f := &fakeNode{}
	_, c := serve(t, f)
	ctx := context.Background()
	if v, err := c.Info(ctx); err != nil || v.ClusterID != "c1" || v.Repair.Pending != 7 || v.Nodes[0].State != "alive" {
		t.Errorf("info %+v, %v", v, err)
	}
	key := "a b/ü&x=1/%2F+"
	if v, err := c.Object(ctx, "buck", key); err != nil || v.Shards[0].State != "corrupt" || f.key != key {
		t.Errorf("object %+v (key %q), %v", v, f.key, err)
	}
	if v, err := c.Token(ctx, 0, ""); err != nil || v.Token != "t" || f.ttl != time.Hour {
		t.Errorf("token %+v for %s, %v", v, f.ttl, err)
	}
	if v, err := c.Token(ctx, 5*time.Minute, "n 3"); err != nil || v.Token != "tn 3" || f.ttl != 5*time.Minute {
		t.Errorf("token for %s, %v", f.ttl, err)
	}
	if _, err := c.Token(ctx, time.Second, ""); !oerr.Is(err, oerr.InvalidArgument) {
		t.Errorf("token for a second: %v", err)
	}
	if rows, err := c.Settings(ctx); err != nil || len(rows) != len(config.Default().Rows()) {
		t.Errorf("%d settings, %v", len(rows), err)
	}
}

func TestOnlyMetricsAndHealthAreOpenToEverybody(t *testing.T) {
	s, _ := serve(t, &fakeNode{})
	for path, want := range map[string]int{"/metrics": 200, "/-/live": 200, "/v1/info": 403, "/v1/object?bucket=a&key=b": 403, "/v1/config": 403,
		"/debug/pprof/": 403, "/debug/pprof/heap": 403, "/debug/pprof/profile?seconds=1": 403, "/debug/pprof/cmdline": 403,
		"/debug/pprof/trace": 403, "/debug/pprof/symbol": 403, "/nothing": 501} {
		if got, body := get(t, s.URL+path); got != want {
			t.Errorf("%s: %d, want %d: %.100s", path, got, want, body)
		}
	}
	if _, body := get(t, s.URL+"/metrics"); !strings.Contains(body, `objstore_shard_bytes_total{op="put",transport="tcp"} 100`) {
		t.Errorf("metrics: %s", body)
	}
	if resp, err := http.Post(s.URL+"/v1/token", "", nil); err != nil || resp.StatusCode != 403 {
		t.Errorf("token: %v, %v", resp, err)
	} else {
		resp.Body.Close()
		http.DefaultClient.CloseIdleConnections()
	}
}

func TestKindsCrossTheWire(t *testing.T) {
	for _, kind := range []oerr.Kind{oerr.NoSuchKey, oerr.NoSuchBucket, oerr.Unavailable, oerr.Corrupt, oerr.InvalidArgument} {
		_, c := serve(t, &fakeNode{err: oerr.Errorf("x", kind, "because")})
		if _, err := c.Object(context.Background(), "b", "k"); !oerr.Is(err, kind) || !strings.Contains(err.Error(), "because") {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

func TestTheClientGoesOnToANodeThatCanAnswer(t *testing.T) {
	down, _ := serve(t, &fakeNode{err: oerr.E("x", oerr.Unavailable, nil)})
	up, _ := serve(t, &fakeNode{})
	c, err := admin.NewClient([]string{"http://127.0.0.1:1", down.URL, up.URL}, "root", "s", "r")
	if err != nil {
		t.Fatal(err)
	}
	if v, err := c.Info(context.Background()); err != nil || v.ClusterID != "c1" {
		t.Errorf("%+v, %v", v, err)
	}
	why, _ := serve(t, &fakeNode{err: oerr.Errorf("x", oerr.Unavailable, "no majority")})
	c, _ = admin.NewClient([]string{"http://127.0.0.1:1", why.URL, "http://127.0.0.1:1"}, "root", "s", "r")
	if _, err := c.Info(context.Background()); err == nil || !strings.Contains(err.Error(), "no majority") {
		t.Errorf("between nodes that are down one said why; told is %v", err)
	}
	absent, _ := serve(t, &fakeNode{err: oerr.E("x", oerr.NoSuchKey, nil)})
	c, _ = admin.NewClient([]string{absent.URL, up.URL}, "root", "s", "r")
	if _, err := c.Object(context.Background(), "b", "k"); !oerr.Is(err, oerr.NoSuchKey) {
		t.Errorf("an authoritative answer was not taken: %v", err)
	}
	c, _ = admin.NewClient([]string{up.URL}, "other", "s", "r")
	if _, err := c.Info(context.Background()); !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("wrong credentials: %v", err)
	}
}

func TestRequestsBeyondTheLimitAreRefusedAtOnce(t *testing.T) {
	f := &fakeNode{block: make(chan struct{}), in: make(chan struct{})}
	_, c := serve(t, f)
	done := make(chan error, maxConcurrent)
	for range maxConcurrent {
		go func() { _, err := c.Info(context.Background()); done <- err }()
		<-f.in
	}
	if _, err := c.Info(context.Background()); !oerr.Is(err, oerr.Busy) {
		t.Errorf("one too many: %v", err)
	}
	close(f.block)
	for range maxConcurrent {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestAnswersThatAreNotOursAreErrors(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "<html>") }))
	defer s.Close()
	c, _ := admin.NewClient([]string{s.URL}, "root", "s", "r")
	if _, err := c.Info(context.Background()); err == nil || !strings.Contains(err.Error(), "no JSON") {
		t.Errorf("error %v", err)
	}
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(400)
		io.WriteString(w, `<?xml version="1.0"?><Error><Code>InvalidBucketName</Code></Error>`)
	}))
	defer edge.Close()
	c, _ = admin.NewClient([]string{edge.URL}, "root", "s", "r")
	if _, err := c.Info(context.Background()); err == nil || !strings.Contains(err.Error(), "S3 port") {
		t.Errorf("an S3 port: %v", err)
	}
	if _, err := admin.NewClient([]string{"ftp://x"}, "", "", ""); err == nil || !strings.Contains(err.Error(), "ftp") || !strings.Contains(err.Error(), "credentials") {
		t.Errorf("error %v", err)
	}
	if err := (&Config{}).Validate(); err == nil || strings.Count(err.Error(), "nil") != 4 {
		t.Errorf("error %v", err)
	}
}

func TestRequestsAreCountedByOperationAndStatus(t *testing.T) {
	reg := prometheus.NewRegistry()
	m, err := metrics.New(reg, true)
	if err != nil {
		t.Fatal(err)
	}
	m.S3Begin()
	m.S3("PutObject", 200, 10, 0, time.Millisecond)
	m.S3("PutObject", 200, 10, 0, time.Millisecond)
	m.S3("GetObject", 503, 0, 5, time.Second)
	m.S3End()
	m.ConnectionRefused("magic")
	m.Event("x")
	cfg := refusing(nil)
	cfg.Metrics = reg
	h, _ := New(cfg, depsOf(&fakeNode{}))
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, line := range []string{`objstore_s3_requests_total{code="200",op="PutObject"} 2`, `objstore_s3_received_bytes_total{op="PutObject"} 20`,
		`objstore_s3_requests_total{code="503",op="GetObject"} 1`, `objstore_s3_request_seconds_count{op="PutObject"} 2`, `objstore_s3_requests_in_flight 0`,
		`objstore_cluster_events_total{event="x"} 1`, `objstore_cluster_connections_refused_total{reason="magic"} 1`, "go_goroutines"} {
		if !strings.Contains(w.Body.String(), line) {
			t.Errorf("no line %q", line)
		}
	}
}

func TestTasksOnDrivesReachTheNode(t *testing.T) {
	f := &fakeNode{}
	url, c := serve(t, f)
	for _, want := range []admin.DriveRequest{{Op: admin.DriveStatus, Drive: 3}, {Op: admin.DriveLift, Drive: 3}, {Op: admin.DriveReplace, Drive: 4, Path: "/mnt/a b&c"}} {
		if task, err := c.Drive(context.Background(), want); err != nil || f.drive != want || task.Drive != want.Drive || task.Checked != 3 {
			t.Errorf("%+v arrived as %+v: %+v, %v", want, f.drive, task, err)
		}
	}
	f.drive = admin.DriveRequest{}
	for _, bad := range []admin.DriveRequest{{Op: admin.DriveLift}, {Op: "eject", Drive: 3}} {
		if _, err := c.Drive(context.Background(), bad); !oerr.Is(err, oerr.InvalidArgument) || f.drive != (admin.DriveRequest{}) {
			t.Errorf("%+v: %v, and the node saw %+v", bad, err, f.drive)
		}
	}
	if status, _ := get(t, url.URL+"/v1/drive?drive=3"); status != http.StatusForbidden {
		t.Errorf("without a credential: status %d", status)
	}
}

func TestASpeedMeasurementIsAskedForAsItWasMeant(t *testing.T) {
	srv, c := serve(t, &fakeNode{})
	want := admin.SpeedRequest{From: 1, To: 2, Op: "write", Transport: "rdma", Size: 4 << 20, Duration: 1500 * time.Millisecond}
	res, err := c.Speed(t.Context(), want)
	if err != nil || res.SpeedRequest != want || res.Bytes != 12<<20 {
		t.Errorf("read %+v and %v, expected an answer to %+v", res, err, want)
	}
	for _, bad := range []admin.SpeedRequest{{From: 1, To: 2, Op: "write", Size: 4096}, {From: 1, To: 2, Op: "write", Size: 4096, Duration: maxSpeedTime + 1}} {
		if _, err := c.Speed(t.Context(), bad); !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), "duration") {
			t.Errorf("%+v: read %v, expected its duration to be refused", bad, err)
		}
	}
	resp, err := http.Post(srv.URL+"/v1/speedtest/net?from=1&to=2", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("without a signature: read status %d, expected 403", resp.StatusCode)
	}
}

// statusFor sends a request that the client would not make, with the credential that serve accepts.
func statusFor(t *testing.T, srv *httptest.Server, method, target string) int {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), method, target, nil)
	r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=root/")
	w := httptest.NewRecorder()
	srv.Config.Handler.ServeHTTP(w, r)
	return w.Code
}
