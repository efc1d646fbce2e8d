package s3

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"objstore/internal/oerr"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

func expectSlowDown(t *testing.T, a answer, reason string) {
	t.Helper()
	r := a.rdma()
	if r.status != 503 || r.xml != "SlowDown" || r.reply != "501" || r.etag != "" || a.Header.Get("Retry-After") != "1" || a.Header.Get(rdma.HeaderReason) != reason {
		t.Errorf("%+v %v, expected 503 SlowDown with Retry-After, reply 501 and reason %s", r, a.Header, reason)
	}
}

func TestRDMAOverloadIsSlowDownInBothDeclineModes(t *testing.T) {
	busy := &rdma.Refusal{Reason: "busy", Overload: true}
	for _, cfg := range []rdma.Config{{}, {DeclineOK: true}} {
		for _, c := range []struct {
			method, reason string
			mem            *memory
			engine         error
		}{
			{"PUT", "busy", &memory{refuse: busy}, nil},
			{"GET", "busy", &memory{refuse: busy}, nil},
			{"GET", "busy", &memory{late: busy}, nil},
			{"PUT", "busy", &memory{}, oerr.E("object.put", oerr.Internal, busy)},
			{"PUT", "buffers", &memory{}, oerr.Errorf("object.admit", oerr.Busy, "no memory")},
			{"GET", "buffers", &memory{}, oerr.Errorf("object.admit", oerr.Busy, "no memory")},
		} {
			ts, v := startRDMA(t, cfg, c.mem)
			ts.do(t, "PUT", "/bucket/key", []byte("x"))
			ts.engine.set(func() { ts.engine.failWith = c.engine })
			expectSlowDown(t, ts.rdmaDo(t, c.method, "/bucket/key", rdma.HeaderToken, rdmaToken), c.reason)
			if got := v.take(); !strings.HasSuffix(got, " declined "+c.reason) || strings.Contains(got, "\n") {
				t.Errorf("%s: counted %q, expected one decline for %s", c.method, got, c.reason)
			}
		}
		ts, _ := startRDMA(t, cfg, &connecting{refuse: busy})
		expectSlowDown(t, ts.do(t, "POST", rdma.ConnectPath, []byte(rdmaOffer)), "busy")
	}
}

func TestTheRequestLimitDeclinesRDMARequests(t *testing.T) {
	synctest.Test(t, declineAtTheRequestLimit)
}

func declineAtTheRequestLimit(t *testing.T) {
	ts := startOn(t, Config{MaxRequests: 1, RDMA: rdma.Config{DeclineOK: true}}, newPipes())
	entered, release := make(chan struct{}), make(chan struct{})
	ts.engine.set(func() {
		ts.engine.onOpen = func(context.Context) error {
			close(entered)
			<-release
			return nil
		}
	})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(release)
	wg.Go(func() { ts.do(t, "GET", "/bucket/key", nil) })
	<-entered
	expectSlowDown(t, ts.rdmaDo(t, "PUT", "/bucket/key", rdma.HeaderToken, rdmaToken), "requests")
	expectSlowDown(t, ts.rdmaDo(t, "GET", "/bucket/key", rdma.HeaderInfo, rdmaToken), "requests")
	expectSlowDown(t, ts.rdmaDo(t, "GET", "/bucket/key?X-Amz-Rdma-Token="+authtest.Escape(rdmaToken)), "requests")
	expectSlowDown(t, ts.do(t, "POST", rdma.ConnectPath, []byte(rdmaOffer)), "requests")
	if r := ts.do(t, "GET", "/bucket/key", nil).rdma(); r.status != 503 || r.reply != "" {
		t.Errorf("a plain request: %+v", r)
	}
}

// infoDo sends a request as NIXL's Dell engine does through the AWS SDK for C++.
func (ts *testServer) infoDo(t *testing.T, method, token string, headers ...string) answer {
	t.Helper()
	r := ts.request(t, method, "/bucket/key", nil, append(headers, "x-rdma-info", token, "x-amz-api-version", "2006-03-01")...)
	signer().Sign(r, authtest.Hash(nil), "x-rdma-info")
	return ts.send(t, r)
}

func TestRDMAInfoIsServedOnlyWhenSigned(t *testing.T) {
	mem := &memory{b: []byte("0123456789")}
	ts, _ := startRDMA(t, rdma.Config{DeclineOK: true}, mem)
	for _, a := range []answer{
		ts.rdmaDo(t, "PUT", "/bucket/key", "x-rdma-info", tokenOf(10)),
		ts.rdmaDo(t, "GET", "/bucket/key", "x-rdma-info", tokenOf(10)),
		ts.rdmaDo(t, "PUT", "/bucket/key?x-rdma-info="+authtest.Escape(tokenOf(10))),
	} {
		if a.StatusCode != http.StatusNotImplemented || !bytes.Contains(a.body, []byte("x-rdma-info")) || mem.seen.Direction != 0 {
			t.Errorf("not a signed header: %d %s", a.StatusCode, a.body)
		}
	}
	if a := ts.infoDo(t, "PUT", "junk"); a.StatusCode != http.StatusBadRequest || !bytes.Contains(a.body, []byte("x-rdma-info")) {
		t.Errorf("malformed: %d %s", a.StatusCode, a.body)
	}
	ts.absent(t, "key")
	if a := ts.infoDo(t, "PUT", tokenOf(10)); a.StatusCode != http.StatusOK || a.rdma().bytes() != 10 {
		t.Fatalf("PUT: %d %s", a.StatusCode, a.body)
	}
	if a := ts.infoDo(t, "GET", tokenOf(4), "Range", "bytes=6-9"); a.StatusCode != http.StatusPartialContent || len(a.body) != 0 || string(mem.b) != "6789456789" {
		t.Errorf("GET: %d %s, memory %q", a.StatusCode, a.body, mem.b)
	}
}

func TestForeignClientsNeverGetTheOKDecline(t *testing.T) {
	for _, cfg := range []rdma.Config{{DeclineOK: true}, {DeclineOK: true, Off: true}} {
		ts, _ := startRDMA(t, cfg, nil)
		ts.do(t, "PUT", "/bucket/key", []byte("x"))
		for _, method := range []string{"GET", "PUT"} {
			for i, a := range []answer{
				ts.infoDo(t, method, rdmaToken),
				ts.rdmaDo(t, method, "/bucket/key", "X-Amz-Rc-Rdma-Token", "token"),
				ts.rdmaDo(t, method, "/bucket/key", "X-CuObj-RDMA-Descr", rdmaToken),
				ts.rdmaDo(t, method, "/bucket/key", rdma.HeaderToken, strings.Repeat("a", 88)),
			} {
				if r := a.rdma(); r.status != 501 || r.reply != "501" {
					t.Errorf("%+v, %s %d: %+v", cfg, method, i, r)
				}
			}
		}
	}
}

func TestADenialShowsItsAdviceButNotItsCause(t *testing.T) {
	no := &rdma.Refusal{Reason: "address", Denied: true, Advice: "set X=<y>", Err: io.ErrClosedPipe}
	tokens, _ := startRDMA(t, rdma.Config{}, &memory{refuse: no})
	connections, _ := startRDMA(t, rdma.Config{}, &connecting{refuse: no})
	for _, a := range []answer{tokens.rdmaDo(t, "PUT", "/bucket/key", rdma.HeaderToken, rdmaToken), connections.do(t, "POST", rdma.ConnectPath, []byte(rdmaOffer))} {
		if a.StatusCode != http.StatusForbidden || !bytes.Contains(a.body, []byte("set X=&lt;y&gt;")) || bytes.Contains(a.body, []byte("pipe")) {
			t.Errorf("%d %s", a.StatusCode, a.body)
		}
	}
}

// wireResponse returns a response's bytes before net/http canonicalizes header names.
func (ts *testServer) wireResponse(t *testing.T, r *http.Request) string {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", ts.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	signer().Sign(r, "UNSIGNED-PAYLOAD")
	r.Close = true
	if err := r.Write(conn); err != nil {
		t.Fatal(err)
	}
	raw, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func TestHeaderNamesAreSpelledAsClientsCompareThem(t *testing.T) {
	ts, _ := startRDMA(t, rdma.Config{DeclineOK: true}, &memory{b: make([]byte, 10)})
	token := []string{rdma.HeaderToken, tokenOf(10)}
	served := []string{"ETag", "x-amz-rdma-reply", "x-amz-rdma-bytes-transferred"}
	for _, c := range []struct {
		method, query string
		headers, want []string
	}{
		{"PUT", "", token, served},
		{"PUT", "?partNumber=1&uploadId=" + startUpload(t, ts, "key"), token, served},
		{"GET", "", token, served},
		{"HEAD", "", nil, []string{"ETag"}},
		{"GET", "", []string{"If-None-Match", "*"}, []string{"ETag"}},
		{"GET", "", []string{rdma.HeaderToken, tokenOf(1)}, []string{"ETag", "x-amz-rdma-reply", "x-amz-rdma-reason"}},
		{"PUT", "", []string{rdma.HeaderProtocol, "hipobj-rc-v2"}, []string{"x-amz-rdma-reply", "x-amz-rdma-protocol-status"}},
	} {
		raw := ts.wireResponse(t, ts.request(t, c.method, "/bucket/key"+c.query, nil, c.headers...))
		for _, name := range c.want {
			if !strings.Contains(raw, "\r\n"+name+": ") || strings.Contains(raw, http.CanonicalHeaderKey(name)) {
				t.Errorf("%s with %v: expected the spelling %s in\n%s", c.method, c.headers, name, raw)
			}
		}
	}
}

func TestAFailedTransferCarriesReply500AndItsCause(t *testing.T) {
	broken := &rdma.Failure{Reason: "no_answer", Advice: "check the route", Err: io.ErrClosedPipe}
	for _, cfg := range []rdma.Config{{}, {DeclineOK: true}} {
		for _, c := range []struct {
			reason, message string
			mem             *memory
		}{
			{"no_answer", "check the route", &memory{late: broken}},
			{"mtu", "set the MTU", &memory{fail: true}}, // only Close knows the cause
			{"internal", "internal error", &memory{late: io.ErrClosedPipe}},
		} {
			ts, v := startRDMA(t, cfg, c.mem)
			ts.do(t, "PUT", "/bucket/key", []byte("x"))
			part := "?partNumber=1&uploadId=" + startUpload(t, ts, "key")
			for _, r := range [][2]string{{"GET", ""}, {"PUT", ""}, {"PUT", part}} {
				a := ts.rdmaDo(t, r[0], "/bucket/key"+r[1], rdma.HeaderToken, tokenOf(1))
				got, body := a.rdma(), string(a.body)
				if got.status != 500 || got.reply != "500" || got.etag != "" || a.Header.Get(rdma.HeaderReason) != c.reason ||
					!strings.Contains(body, "<Reason>"+c.reason+"<") || !strings.Contains(body, c.message) || strings.Contains(body, "pipe") {
					t.Errorf("%v, expected 500 for %s: %v %s", r, c.reason, a.Header, body)
				}
				if counted := v.take(); !strings.HasSuffix(counted, " failed ") {
					t.Errorf("%v: counted %q", r, counted)
				}
			}
		}
	}
}

func TestOrdinaryS3ErrorsAreNotFailedTransfers(t *testing.T) {
	ts, v := startRDMA(t, rdma.Config{}, &memory{b: []byte("y")})
	ts.do(t, "PUT", "/bucket/key", []byte("x"))
	for _, c := range []struct {
		method, key string
		headers     []string
		engine      error
		status      int
	}{
		{"GET", "none", nil, nil, 404},
		{"GET", "key", []string{"If-None-Match", "*"}, nil, 304},
		{"GET", "key", []string{"If-Match", `"other"`}, nil, 412},
		{"GET", "key", []string{"Range", "bytes=5-"}, nil, 416},
		{"PUT", "key", []string{"X-Amz-Checksum-Crc32", crcB64([]byte("z"))}, nil, 400},
		{"PUT", "key", nil, oerr.Errorf("object.put", oerr.Unavailable, "no quorum"), 503},
	} {
		ts.engine.set(func() { ts.engine.failWith = c.engine })
		a := ts.rdmaDo(t, c.method, "/bucket/"+c.key, append(c.headers, rdma.HeaderToken, tokenOf(1))...)
		if counted := v.take(); a.StatusCode != c.status || a.rdma().reply != "" || !strings.HasSuffix(counted, "Object s3_error ") {
			t.Errorf("%+v: %+v, counted %q", c, a.rdma(), counted)
		}
	}
}

func TestAnUploadByAnUnknownRDMAProtocolIsCountedOnce(t *testing.T) {
	ts, v := startRDMA(t, rdma.Config{}, nil)
	a := ts.rdmaDo(t, "PUT", "/bucket/key", "X-Vendor-Rdma-Buffer", "1", "X-Vendor-Rdma-Key", "2")
	if counted := v.take(); a.rdma().reply != "501" || counted != "PutObject declined foreign_headers" {
		t.Errorf("%+v, counted %q", a.rdma(), counted)
	}
}
