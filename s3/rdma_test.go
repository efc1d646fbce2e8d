package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
	"objstore/shard"
)

const rdmaToken = "00007f1234560000:00400000:01f2e973:0000:007a03:1:00000000000000000000ffff0a000002"

// rdmaAnswer is what a client looks at.
type rdmaAnswer struct {
	status            int
	reply, count      string
	etag              string
	body              int
	contentRange, xml string
}

func (a answer) rdma() rdmaAnswer {
	h := a.Header
	return rdmaAnswer{a.StatusCode, h.Get("x-amz-rdma-reply"), h.Get("x-amz-rdma-bytes-transferred"), h.Get("Etag"), len(a.body), h.Get("Content-Range"), a.code()}
}

func among(s string, list ...string) bool {
	for _, l := range list {
		if s == l {
			return true
		}
	}
	return false
}

func (a rdmaAnswer) bytes() int {
	n, err := strconv.Atoi(a.count)
	if err != nil {
		return -1
	}
	return n
}

// rdmaClient says when a known client takes a PUT or a GET for done over RDMA.
type rdmaClient struct {
	name     string
	put, get func(a rdmaAnswer, size int) bool
}

func rdmaClients() []rdmaClient {
	get := func(a rdmaAnswer, _ int) bool { return among(a.reply, "200", "206") && a.count != "0" }
	put := func(a rdmaAnswer, _ int) bool {
		return a.status == 200 && a.etag != "" || a.etag == "" && among(a.reply, "200", "204")
	}
	return []rdmaClient{
		{"minio-cpp, minio-go, minio-py, minio-rs", put, get},
		{"elbencho, NIXL", func(a rdmaAnswer, _ int) bool { return a.status == 200 && a.etag != "" }, get},
		{"NVIDIA multi-storage-client",
			func(a rdmaAnswer, _ int) bool {
				return a.status == 200 && a.etag != "" && among(a.reply, "", "200", "204")
			},
			func(a rdmaAnswer, n int) bool {
				return (a.status == 200 && a.reply == "200" || a.status == 206 && a.reply == "206") && a.bytes() == n
			}},
		{"aws-c-s3 with NVIDIA's changes",
			func(a rdmaAnswer, _ int) bool {
				return a.status/100 == 2 && among(a.reply, "200", "204", "206") && a.body == 0
			},
			func(a rdmaAnswer, _ int) bool {
				return a.status/100 == 2 && among(a.reply, "200", "204", "206") && a.body == 0
			}},
		{"Cloudian's aws-sdk-cpp", func(a rdmaAnswer, _ int) bool { return a.reply == "200" },
			func(a rdmaAnswer, n int) bool {
				return among(a.reply, "200", "204", "206") && (a.status != 206 || a.contentRange != "") && a.bytes() == n
			}},
		{"NooBaa's s3perf", func(a rdmaAnswer, n int) bool { return strings.HasPrefix(a.reply, "2") && a.bytes() == n },
			func(a rdmaAnswer, n int) bool { return strings.HasPrefix(a.reply, "2") && a.bytes() == n }},
		{"versitygw's cuobjtest", func(a rdmaAnswer, n int) bool { return among(a.reply, "200", "204") && a.bytes() == n },
			func(a rdmaAnswer, n int) bool { return among(a.reply, "200", "204", "206") && a.bytes() == n }},
	}
}

// verdicts collects what the gate counted.
type verdicts struct {
	mu  sync.Mutex
	all []string
}

func (v *verdicts) observe(op, outcome, reason string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.all = append(v.all, op+" "+outcome+" "+reason)
}

func (v *verdicts) take() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := strings.Join(v.all, "\n")
	v.all = nil
	return out
}

func startRDMA(t *testing.T, cfg rdma.Config, server rdma.Server) (*testServer, *verdicts) {
	t.Helper()
	ts := &testServer{engine: newFake(t), metrics: &fakeMetrics{}, health: &fakeHealth{}}
	ts.engine.readAll = true
	v := &verdicts{}
	d := ts.deps()
	d.RDMA, d.ObserveRDMA = server, v.observe
	h, err := New(Config{RDMA: cfg}, d)
	if err != nil {
		t.Fatal(err)
	}
	ts.Server = httptest.NewServer(h)
	t.Cleanup(ts.Close)
	if err := ts.engine.CreateBucket(context.Background(), "bucket", ""); err != nil {
		t.Fatal(err)
	}
	return ts, v
}

// rdmaDo sends what an RDMA client sends: no body, UNSIGNED-PAYLOAD, the token among the signed headers.
func (ts *testServer) rdmaDo(t *testing.T, method, path string, headers ...string) answer {
	t.Helper()
	r := ts.request(t, method, path, nil, headers...)
	signer().Sign(r, "UNSIGNED-PAYLOAD")
	return ts.send(t, r)
}

func (ts *testServer) absent(t *testing.T, key string) {
	t.Helper()
	if a := ts.do(t, "GET", "/bucket/"+key, nil); a.StatusCode != 404 {
		t.Errorf("GET %s after a PUT that was not done: %d with %d bytes, expected 404", key, a.StatusCode, len(a.body))
	}
}

func TestAPutThatAsksForRDMAStoresNothingWithoutADevice(t *testing.T) {
	foreign := [][]string{
		{"X-CuObj-Remote-Buf-Start", "4096", "X-CuObj-Content-Length", "4194304"},
		{"X-Rdma-Info", rdmaToken, "X-Amz-Rdma-Token", rdmaToken},
		{"X-Amz-Rdma-Protocol", "hipobj-rc-v2", "X-Amz-Rdma-Op", "put"},
		{"X-Amz-Meta-Rdma-Token", rdmaToken},
		{"X-Amz-Rc-Rdma-Token", "00000000000000000000ffff0a000002:4705:01f2e973:00007f1234560000:0000000000400000"},
		{"X-Amz-Rdma-Token", "rc:000102030405060708090a0b0c0d0e0f:7f12:4096:77"},
	}
	own := [][]string{
		{"X-Amz-Rdma-Token", rdmaToken},
		{"X-Amz-Rdma-Token", rdmaToken + ":00007f1234560000:0000000000400000"},
		{"X-Amz-Rdma-Token", rdmaToken + ";", "X-Amz-Rdma-Agent", "cuobj"},
		{"X-Amz-Rdma-Token", "objrc1:00000003:000102030405060708090a0b0c0d0e0f:00007f1234560000:00400000:01f2e973"},
	}
	for _, ok := range []bool{false, true} {
		ts, v := startRDMA(t, rdma.Config{DeclineOK: ok}, nil)
		up := startUpload(t, ts, "parts")
		for _, target := range []string{"/bucket/key", "/bucket/parts?partNumber=1&uploadId=" + up} {
			for i, h := range append(own, foreign...) {
				want := 501
				if ok && i < len(own) {
					want = 200
				}
				a := ts.rdmaDo(t, "PUT", target, h...)
				if r := a.rdma(); r.status != want || r.reply != "501" || r.etag != "" || r.xml != "NotImplemented" {
					t.Errorf("decline ok %v: PUT %s with %v: %+v, expected %d, reply 501, no ETag, NotImplemented", ok, target, h, r, want)
				}
				for _, c := range rdmaClients() {
					if c.put(a.rdma(), 4<<20) {
						t.Errorf("decline ok %v: %s takes a declined PUT for done: %+v", ok, c.name, a.rdma())
					}
				}
				reason := "no_device"
				if i >= len(own) {
					reason = "foreign_headers"
				}
				if i == len(own)+len(foreign)-1 {
					reason = "foreign_token"
				}
				if got := v.take(); !strings.HasSuffix(got, " declined "+reason) || strings.Contains(got, "\n") {
					t.Errorf("PUT %s with %v was counted as %q, expected declined %s once", target, h, got, reason)
				}
				if got := a.Header.Get("X-Amz-Rdma-Protocol-Status"); (got == "unsupported") != (h[0] == "X-Amz-Rdma-Protocol") {
					t.Errorf("PUT with %v: X-Amz-Rdma-Protocol-Status is %q", h, got)
				}
			}
		}
		ts.absent(t, "key")
		if parts := ts.do(t, "GET", "/bucket/parts?uploadId="+up, nil); strings.Contains(string(parts.body), "<Part>") {
			t.Errorf("a declined UploadPart left a part: %s", parts.body)
		}
	}
}

func startUpload(t *testing.T, ts *testServer, key string) string {
	t.Helper()
	a := ts.do(t, "POST", "/bucket/"+key+"?uploads", nil)
	_, rest, _ := strings.Cut(string(a.body), "<UploadId>")
	id, _, ok := strings.Cut(rest, "</UploadId>")
	if !ok {
		t.Fatalf("no upload: %s", a.body)
	}
	return id
}

func TestADeclinedGetIsAnErrorOrTheOrdinaryAnswer(t *testing.T) {
	for _, ok := range []bool{false, true} {
		ts, _ := startRDMA(t, rdma.Config{DeclineOK: ok}, nil)
		ts.do(t, "PUT", "/bucket/key", []byte("0123456789"))
		for _, rng := range []string{"", "bytes=2-5"} {
			h := []string{"X-Amz-Rdma-Token", rdmaToken}
			if rng != "" {
				h = append(h, "Range", rng)
			}
			a := ts.rdmaDo(t, "GET", "/bucket/key", h...)
			r := a.rdma()
			switch {
			case r.reply != "501":
				t.Errorf("decline ok %v, range %q: %+v, expected reply 501", ok, rng, r)
			case !ok && (r.status != 501 || r.etag != "" || r.xml != "NotImplemented"):
				t.Errorf("range %q: %+v, expected 501 NotImplemented without an ETag", rng, r)
			case ok && rng == "" && (r.status != 200 || r.etag == "" || string(a.body) != "0123456789"):
				t.Errorf("%+v %q, expected the whole object over HTTP", r, a.body)
			case ok && rng != "" && (r.status != 206 || string(a.body) != "2345" || r.contentRange == ""):
				t.Errorf("%+v %q, expected the range over HTTP", r, a.body)
			}
			for _, c := range rdmaClients() {
				if c.get(r, 10) {
					t.Errorf("%s takes a declined GET for done: %+v", c.name, r)
				}
			}
		}
		if a := ts.rdmaDo(t, "GET", "/bucket/none", "X-Amz-Rdma-Token", rdmaToken); ok && a.code() != "NoSuchKey" {
			t.Errorf("GET of a key that is not there: %s, expected NoSuchKey", a.code())
		}
	}
}

func TestRDMARequestsAreJudgedInTheirOrder(t *testing.T) {
	zero := strings.Replace(rdmaToken, ":00400000:", ":00000000:", 1)
	ts, v := startRDMA(t, rdma.Config{Off: true}, nil)
	ts.do(t, "PUT", "/bucket/there", []byte("x"))
	for _, c := range []struct {
		name, method, path, token string
		sign                      bool
		status                    int
		reply, counted            string
	}{
		{"not signed, and malformed", "PUT", "/bucket/key", "junk", false, 403, "", ""},
		{"malformed, and off", "PUT", "/bucket/key", "junk", true, 400, "", "PutObject malformed token"},
		{"a PUT of nothing", "PUT", "/bucket/key", zero, true, 400, "", "PutObject malformed size"},
		{"well-formed, and off", "PUT", "/bucket/key", rdmaToken, true, 501, "501", "PutObject declined off"},
		{"a GET into no memory, and off", "GET", "/bucket/there", zero, true, 501, "501", "GetObject declined off"},
		{"HEAD does not care", "HEAD", "/bucket/there", rdmaToken, true, 200, "", ""},
		{"an operation that moves no body", "DELETE", "/bucket/there", rdmaToken, true, 501, "501", "DeleteObject declined off"},
	} {
		r := ts.request(t, c.method, c.path, nil)
		if c.sign {
			r.Header.Set("X-Amz-Rdma-Token", c.token)
		}
		signer().Sign(r, "UNSIGNED-PAYLOAD")
		r.Header.Set("X-Amz-Rdma-Token", c.token)
		a := ts.send(t, r)
		if got := a.rdma(); got.status != c.status || got.reply != c.reply {
			t.Errorf("%s: %+v %s, expected %d and reply %q", c.name, got, a.body, c.status, c.reply)
		}
		if got := v.take(); got != c.counted {
			t.Errorf("%s: counted %q, expected %q", c.name, got, c.counted)
		}
	}
	ts.absent(t, "key")
	if a := ts.do(t, "GET", "/bucket/there", nil); string(a.body) != "x" {
		t.Errorf("the object that a declined DELETE named is %q", a.body)
	}
}

// memory is a client's memory with a server that reaches it.
type memory struct {
	noDevice
	mu     sync.Mutex
	b      []byte
	refuse error
	fail   bool  // the transfer breaks when it is closed
	late   error // of the first read or write
	packs  bool  // it takes a batch, whose destinations must follow each other
	closed int
	seen   rdma.Transfer
}

func (m *memory) Accept(_ context.Context, t *rdma.Transfer) (rdma.Mover, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.seen = *t
	if m.refuse != nil {
		return nil, m.refuse
	}
	return &memoryMover{m: m, rest: m.b}, nil
}

type memoryMover struct {
	m    *memory
	rest []byte
}

func (v *memoryMover) Read(p []byte) (int, error) {
	if v.m.late != nil {
		return 0, v.m.late
	}
	if len(v.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, v.rest)
	v.rest = v.rest[n:]
	return n, nil
}

func (v *memoryMover) Write(p []byte) (int, error) {
	if v.m.late != nil {
		return 0, v.m.late
	}
	n := copy(v.rest, p)
	v.rest = v.rest[n:]
	if n < len(p) {
		return n, errors.New("past the window")
	}
	return n, nil
}

func (v *memoryMover) Close() error {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.m.closed++
	if v.m.fail {
		return &rdma.Failure{Reason: "mtu", Advice: "set the MTU", Err: errors.New("completion with error")}
	}
	return nil
}

func (*memoryMover) DMA() shard.GatherWriter { return nil }
func (*memoryMover) Placer() shard.Placer    { return nil }
func (*memoryMover) SetLength(int64)         {}
func (*memoryMover) BytesPlaced() int64      { return 0 }

func (v *memoryMover) Scatter([]shard.Destination) error {
	if v.m.packs {
		return nil
	}
	return &rdma.Refusal{Reason: rdma.ReasonOperation}
}

// noDevice declines connections and probes. The RDMA servers of tests embed it.
type noDevice struct{}

func (noDevice) MTUTo(rdma.Token) int { return 0 }

func (noDevice) Connect(context.Context, *rdma.ConnectRequest) (rdma.Answer, error) {
	return rdma.Answer{}, &rdma.Refusal{Reason: rdma.ReasonNoDevice}
}

func (noDevice) Probe(context.Context, *rdma.Transfer, []byte) (*rdma.PathOptions, error) {
	return nil, &rdma.Refusal{Reason: rdma.ReasonNoDevice}
}

func tokenOf(size int) string {
	return strings.Replace(rdmaToken, ":00400000:", ":"+leftPad(strconv.FormatInt(int64(size), 16), 8)+":", 1)
}

func leftPad(s string, n int) string { return strings.Repeat("0", n-len(s)) + s }

func TestAServerThatMovesBodiesSatisfiesEveryClient(t *testing.T) {
	body := bytes.Repeat([]byte("0123456789abcdef"), 1024)
	mem := &memory{b: bytes.Clone(body)}
	ts, v := startRDMA(t, rdma.Config{}, mem)
	put := ts.rdmaDo(t, "PUT", "/bucket/key", "X-Amz-Rdma-Token", tokenOf(len(body)), "X-Amz-Checksum-Crc32", crcB64(body))
	for _, c := range rdmaClients() {
		if !c.put(put.rdma(), len(body)) {
			t.Errorf("%s does not take the PUT for done: %+v", c.name, put.rdma())
		}
	}
	if mem.seen.Direction != rdma.Put || mem.seen.AccessKey != testKey || mem.seen.Remote == "" || mem.seen.Began.IsZero() || mem.closed == 0 {
		t.Errorf("the server saw %+v and %d closes", mem.seen, mem.closed)
	}
	if a := ts.do(t, "GET", "/bucket/key", nil); !bytes.Equal(a.body, body) {
		t.Errorf("the object that was put over RDMA has %d bytes, expected the %d of the memory", len(a.body), len(body))
	}
	for _, rng := range []string{"", "bytes=16-31"} {
		clear(mem.b)
		n, h := len(body), []string{"X-Amz-Rdma-Token", tokenOf(len(body))}
		if rng != "" {
			n, h = 16, append(h, "Range", rng)
		}
		get := ts.rdmaDo(t, "GET", "/bucket/key", h...)
		for _, c := range rdmaClients() {
			if !c.get(get.rdma(), n) {
				t.Errorf("range %q: %s does not take the GET for done: %+v", rng, c.name, get.rdma())
			}
		}
		if !bytes.Equal(mem.b[:n], body[:n]) || len(bytes.TrimLeft(mem.b[n:], "\x00")) > 0 {
			t.Errorf("range %q: the memory does not hold the %d bytes asked for, at its start", rng, n)
		}
	}
	if got := v.take(); got != "PutObject served \nGetObject served \nGetObject served " {
		t.Errorf("counted %q", got)
	}
}

func TestRDMAFailuresAreNeverSuccess(t *testing.T) {
	body := []byte("0123456789")
	for _, c := range []struct {
		name, method, path, token string
		mem                       *memory
		status                    int
		reply, counted            string
	}{
		{"the object does not fit", "GET", "/bucket/there", tokenOf(9), &memory{b: make([]byte, 9)}, 501, "501", "GetObject declined window"},
		{"somebody else's memory", "PUT", "/bucket/key", tokenOf(10), &memory{refuse: &rdma.Refusal{Reason: "address", Denied: true}}, 403, "", "PutObject denied address"},
		{"no route", "PUT", "/bucket/key", tokenOf(10), &memory{refuse: &rdma.Refusal{Reason: "unreachable"}}, 501, "501", "PutObject declined unreachable"},
		{"the client's memory ends early", "PUT", "/bucket/key", tokenOf(10), &memory{b: body[:5]}, 500, "500", "PutObject failed "},
		{"a write was not delivered", "GET", "/bucket/there", tokenOf(10), &memory{b: make([]byte, 10), fail: true}, 500, "500", "GetObject failed "},
		{"a write past the window", "GET", "/bucket/there", tokenOf(10), &memory{b: make([]byte, 5)}, 500, "500", "GetObject failed "},
	} {
		ts, v := startRDMA(t, rdma.Config{}, c.mem)
		ts.do(t, "PUT", "/bucket/there", body)
		a := ts.rdmaDo(t, c.method, c.path, "X-Amz-Rdma-Token", c.token)
		if r := a.rdma(); r.status != c.status || r.reply != c.reply || r.etag != "" || r.count != "" {
			t.Errorf("%s: %+v, expected %d, reply %q, no ETag and no count", c.name, r, c.status, c.reply)
		}
		if got := v.take(); got != c.counted {
			t.Errorf("%s: counted %q, expected %q", c.name, got, c.counted)
		}
		ts.absent(t, "key")
	}
}

// A server that lets the nodes that hold a body place it takes what it needs to write itself only when it has to.
func TestAServerThatCannotBeginToWriteDeclines(t *testing.T) {
	body := []byte("0123456789")
	mem := &memory{b: make([]byte, 10), late: fmt.Errorf("object: %w", &rdma.Refusal{Reason: "unreachable"})}
	ts, v := startRDMA(t, rdma.Config{}, mem)
	ts.do(t, "PUT", "/bucket/there", body)
	a := ts.rdmaDo(t, "GET", "/bucket/there", "X-Amz-Rdma-Token", tokenOf(10))
	if r := a.rdma(); r.status != 501 || r.reply != "501" || r.etag != "" || r.count != "" {
		t.Errorf("%+v, expected a decline", r)
	}
	if got := v.take(); got != "GetObject declined unreachable" || mem.closed == 0 {
		t.Errorf("counted %q, closed %d times", got, mem.closed)
	}
	ts, v = startRDMA(t, rdma.Config{DeclineOK: true}, mem)
	ts.do(t, "PUT", "/bucket/there", body)
	a = ts.rdmaDo(t, "GET", "/bucket/there", "X-Amz-Rdma-Token", tokenOf(10))
	if r := a.rdma(); r.status != 200 || r.reply != "501" || !bytes.Equal(a.body, body) {
		t.Errorf("%+v with %q, expected the body over HTTP", r, a.body)
	}
	if got := v.take(); got != "GetObject declined unreachable" {
		t.Errorf("counted %q", got)
	}
}

func TestATokenInAPresignedQueryIsATokenToo(t *testing.T) {
	ts, _ := startRDMA(t, rdma.Config{}, nil)
	r := ts.request(t, http.MethodPut, "/bucket/key?x-amz-rdma-token="+authtest.Escape(rdmaToken), nil)
	signer().Presign(r, 60*time.Second)
	if a := ts.send(t, r).rdma(); a.status != 501 || a.reply != "501" {
		t.Errorf("%+v, expected a decline", a)
	}
	ts.absent(t, "key")
}
