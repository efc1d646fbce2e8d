package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/iam/audit"
	"objstore/internal/config"
)

// pipePort is an admin port on unbuffered connections, for synctest. A header names the caller.
type pipePort struct {
	net.Listener
	IdentityManager
	t       *testing.T
	handler http.Handler
	conns   chan net.Conn
	built   atomic.Int32 // directories
}

func (p *pipePort) Accept() (net.Conn, error) {
	if conn, ok := <-p.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p *pipePort) Close() error {
	close(p.conns)
	return nil
}
func (p *pipePort) DirectoryBytes() int                              { return 2 * answerBytes }
func (p *pipePort) DeleteKey(context.Context, string) error          { return nil }
func (p *pipePort) KeyOwner(context.Context, string) (string, error) { return "alice", nil }

func (p *pipePort) Directory(context.Context) (admin.Identities, error) {
	p.built.Add(1)
	return admin.Identities{Users: make([]admin.User, 1000)}, nil
}

func withPipePort(t *testing.T, test func(p *pipePort)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipePort{t: t, conns: make(chan net.Conn)}
		metrics := prometheus.NewRegistry()
		metrics.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "long", Help: strings.Repeat("h", 64<<10)}))
		deps := depsOf(streamingNode{backup: func(_ context.Context, _ admin.BackupRequest, w io.Writer) error {
			_, err := io.WriteString(w, "backup")
			return err
		}})
		deps.IdentityManager = p
		var err error
		p.handler, err = New(Config{Metrics: metrics, Settings: config.Default(), Audit: func(audit.Event) {}, Pprof: true,
			Authorize: func(r *http.Request, _ string) (Caller, error) {
				return Caller{User: r.Header.Get("User"), Root: r.Header.Get("User") == "root", Permit: lastingPermit{}}, nil
			}}, deps)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: p.handler}
		go func() { _ = server.Serve(p) }()
		test(p)
		server.Close()
		<-time.After(time.Minute) // net/http lingers on connections with unread data
	})
}

// stall sends the heads of requests, and then neither sends a body nor reads.
func (p *pipePort) stall(count int, user, line string, bodyBytes int) (conns []net.Conn) {
	for range count {
		client, server := net.Pipe()
		p.conns <- server
		fmt.Fprintf(client, "%s HTTP/1.1\r\nHost: h\r\nUser: %s\r\nContent-Length: %d\r\n\r\n", line, user, bodyBytes)
		conns = append(conns, client)
		synctest.Wait()
	}
	return conns
}

// expect sends a request from another address, and requires its status and how long it waits.
func (p *pipePort) expect(user, line string, status int, wait time.Duration) {
	p.t.Helper()
	method, target, _ := strings.Cut(line, " ")
	r := httptest.NewRequest(method, target, nil)
	w := httptest.NewRecorder()
	began := time.Now()
	r.Header.Set("User", user)
	p.handler.ServeHTTP(w, r)
	if w.Code != status || time.Since(began) != wait {
		p.t.Errorf("%s of %s: %d after %s, want %d after %s", line, user, w.Code, time.Since(began), status, wait)
	}
}

func TestStalledBodiesLeaveSlotsForOthersAndAlwaysForRoot(t *testing.T) {
	withPipePort(t, func(p *pipePort) {
		p.stall(100, "alice", "PATCH /v1/user", 1)
		p.expect("alice", "GET /v1/config", 503, 0)
		p.expect("bob", "GET /v1/config", 200, 0)
		for i := range 50 {
			p.stall(1, fmt.Sprint("user", i), "GET /v1/config", 1)
		}
		p.stall(100, "root", "GET /v1/identities", 0)
		p.expect("bob", "GET /v1/config", 503, 0)
		p.expect("root", "DELETE /v1/key", 200, 0)
		<-time.After(stallTimeout + time.Second)
		p.expect("alice", "GET /v1/config", 200, 0)
	})
}

func TestLargeAnswersWaitForMemory(t *testing.T) {
	withPipePort(t, func(p *pipePort) {
		const list = "GET /v1/identities"
		for _, waiting := range p.stall(10, "alice", list, 0)[1:] {
			waiting.Close()
		}
		p.expect("root", list, 200, 0)
		p.expect("bob", list, 200, stallTimeout)
		synctest.Wait()
		if p.built.Load() != 3 {
			p.t.Errorf("%d directories were built, want none for the clients that left", p.built.Load())
		}
		p.stall(100, "alice", list, 0)
		p.expect("bob", list, 200, 2*stallTimeout)
	})
}

func TestStalledStreamsAndScrapesLeaveRoom(t *testing.T) {
	withPipePort(t, func(p *pipePort) {
		p.stall(10, "alice", "GET /v1/backup?rate=0", 0)
		p.expect("alice", "GET /debug/pprof/cmdline", 503, 0)
		p.expect("bob", "GET /debug/pprof/cmdline", 200, 0)
		scrapes := p.stall(maxScrapes+1, "", "GET /metrics", 0)
		p.expect("", "GET /metrics", 200, 0)
		began := time.Now()
		if _, err := scrapes[maxScrapes].Read(make([]byte, 1)); err != nil || time.Since(began) != stallTimeout {
			p.t.Errorf("the scrape beyond the limit began after %s: %v", time.Since(began), err)
		}
	})
}

func TestAnswersInPartsEqualTheirJSON(t *testing.T) {
	policies := []admin.Policy{{Document: "\n  ]<\n  \"keys\": ["}, {Name: "b"}}
	for _, v := range []any{nil, done{}, policies, admin.Identities{}, &admin.Identities{Policies: policies},
		admin.Identities{Users: make([]admin.User, 2000), Keys: make([]admin.Key, 1), Policies: policies, NeedsUpgrade: true},
		admin.SpeedResult{SpeedRequest: admin.SpeedRequest{Duration: time.Second}, Carried: map[string]uint64{"tcp": 1, "rdma": 2, "\xff": 3}},
		admin.BucketList{Buckets: []admin.Bucket{{}, {Status: &admin.BucketStatus{}}}},
		admin.Info{Nodes: make([]admin.NodeInfo, 3), Drives: make([]admin.DriveInfo, 2), Warnings: []string{"a", "b"}},
	} {
		w := httptest.NewRecorder()
		writeJSON(w, http.StatusOK, v)
		if want, err := json.MarshalIndent(v, "", "  "); err != nil || w.Body.String() != string(want)+"\n" {
			t.Errorf("%T: got %.600s, want %.600s, %v", v, w.Body, want, err)
		}
	}
}

// goneClient fails every write.
type goneClient struct{ http.ResponseWriter }

func (goneClient) Write([]byte) (int, error) { return 0, net.ErrClosed }

func TestALongListIsNotEncodedAheadOfItsClient(t *testing.T) {
	list := admin.BucketList{Buckets: make([]admin.Bucket, 100_000)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	writeJSON(goneClient{httptest.NewRecorder()}, http.StatusOK, list)
	runtime.ReadMemStats(&after)
	if after.TotalAlloc-before.TotalAlloc > 1<<20 {
		t.Errorf("allocated %d bytes", after.TotalAlloc-before.TotalAlloc)
	}
}

// patientClient discards what it gets.
type patientClient struct{ http.ResponseWriter }

func (patientClient) Write(p []byte) (int, error) { return len(p), nil }

func TestALongListIsNeverHeldWhole(t *testing.T) {
	list := admin.BucketList{Buckets: slices.Repeat([]admin.Bucket{{Name: "photos", Status: &admin.BucketStatus{}}}, 20_000)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	writeJSON(patientClient{httptest.NewRecorder()}, http.StatusOK, list)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
		t.Errorf("allocated %d bytes for a document of 7 MB", allocated)
	}
}

func TestAnAnswerWithoutAJSONFormIsAnInternalError(t *testing.T) {
	w := httptest.NewRecorder()
	writeJSON(w, http.StatusOK, admin.SpeedResult{Seconds: math.NaN()})
	var answer admin.Error
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != http.StatusInternalServerError || answer.Kind != "internal" {
		t.Errorf("status %d, %v: %s", w.Code, err, w.Body)
	}
}

func TestRequestBodiesAreStrictJSONWithinTheLimits(t *testing.T) {
	list := func(item string, n int) string {
		return "[" + strings.Join(slices.Repeat([]string{item}, n), ",") + "]"
	}
	for body, want := range map[string]string{
		`{"attach":` + list(`"p"`, 20) + `,"grant":` + list(`{"join":[]}`, 100) + `}`: "",
		`{"Attach":` + list(`"p"`, 21) + `}`:                                          `too many items in "Attach": the limit is 20`,
		`{"grant":` + list(`{"join":[]}`, 101) + `}`:                                  `too many items in "grant": the limit is 100`,
		`{"join":[` + list(`1`, 17) + `]}`:                                            `too many items in "join": the limit is 16`,
		`[[[[[[[[]]]]]]]]`:                                                            "",
		`[[[[[[[[[]]]]]]]]]`:                                                          "nested too deeply",
		`{"disabled":true,"disabled":false}`:                                          "duplicate",
		"{\"attach\":[\"\xff\"]}":                                                     "invalid UTF-8",
		`{} {}`:                                                                       "more text follows",
		``:                                                                            "must be one JSON object",
	} {
		if err := checkJSON([]byte(body)); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.60q: got %v, want %q", body, err, want)
		}
	}
}

func FuzzCheckJSON(f *testing.F) {
	for _, seed := range []string{`{"grant":[{"bucket":"b"}]}`, `{} {}`, `{"a":}`, `[1,]`, `]`, ``, `{"a"}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if checkJSON(body) == nil && !json.Valid(body) {
			t.Errorf("accepted %q", body)
		}
	})
}
