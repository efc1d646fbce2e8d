package s3rdma

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"strconv"
	"strings"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/testclient"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

const (
	faultyBytes = 20_000  // of the object "small": several packets, and not inline
	placedBytes = 1 << 20 // of the object "large", which is placed directly

	// shortestRNRTimer is 0.01 ms. The code 0 means 655 ms, and the retries for a missing receive would then race the
	// node's deadline.
	shortestRNRTimer = 1
)

// faultyClient sends requests that must fail. Each has an HTTP address of its own, so that one's
// penalty does not decline another.
type faultyClient struct {
	*bareClient
	node   int
	from   string
	upload string // the query of a part
	token  rdma.Token
	turn   int
}

// clientFault is one way in which a client makes its requests fail.
type clientFault struct {
	name    string
	want    string // the status, and the reason if there is one
	device  string // "" is mlx5_0
	dcKey   uint64 // 0 is the nodes'
	prepare func(*faultyClient)
	send    func(*faultyClient, context.Context) string // nil is anyTransfer
}

// unansweredFaults look like a silent port of the node.
func unansweredFaults(deadToken rdma.Token) []clientFault {
	return []clientFault{
		{name: "another DC key", want: "500 no_answer", dcKey: dc.DefaultKey + 1},
		{name: "an address that nobody answers", want: "500 no_answer",
			prepare: func(f *faultyClient) { f.token.GID = netip.MustParseAddr(f.from).As16() }},
		{name: "a killed process", want: "500 no_answer", prepare: func(f *faultyClient) { f.token = deadToken }},
		{name: "a destroyed queue pair", want: "500 no_answer", send: func(f *faultyClient, ctx context.Context) string {
			return f.overRC(ctx, func() string {
				f.disconnect()
				return f.anyTransfer(ctx)
			})
		}},
	}
}

// refusedFaults are refused by the client's adapter, or by the node.
func refusedFaults() []clientFault {
	wrongKey := func(f *faultyClient) { f.token.RKey ^= 0x5a5a00 }
	return []clientFault{
		{name: "another MTU", want: "500 mtu", device: "mlx5_1"},
		{name: "a wrong memory key", want: "500 remote_access", prepare: wrongKey},
		{name: "a revoked memory key", want: "500 remote_access", prepare: func(f *faultyClient) { f.revoke() }},
		{name: "a window past the memory's end", want: "500 remote_access",
			prepare: func(f *faultyClient) { f.token.Addr += placedBytes - 1 }},
		{name: "read-only memory", want: "500 remote_access", prepare: (*faultyClient).forbidWrites, send: (*faultyClient).smallGet},
		{name: "a wrong memory key over RC", want: "500 remote_access", prepare: wrongKey,
			send: func(f *faultyClient, ctx context.Context) string {
				return f.overRC(ctx, func() string { return f.transfer(ctx, "PUT", "/bucket/never", "", nil, faultyBytes) })
			}},
		{name: "no posted receive", want: "500 no_receive", send: func(f *faultyClient, ctx context.Context) string {
			return f.overRC(ctx, func() string { return f.smallGet(ctx) })
		}},
		{name: "a short window", want: "501 window", send: func(f *faultyClient, ctx context.Context) string {
			return f.transfer(ctx, "GET", "/bucket/small", "", nil, faultyBytes-1)
		}},
		{name: "a tiny timeout", want: "400", send: func(f *faultyClient, ctx context.Context) string {
			return f.transfer(ctx, "GET", "/bucket/small", "", nil, faultyBytes, rdma.HeaderTimeout, "1")
		}},
	}
}

// httpFaults break the HTTP connection.
func httpFaults() []clientFault {
	shorten := func(conn *net.TCPConn) string {
		_ = conn.CloseWrite() // the status decides
		return readStatus(conn)
	}
	return []clientFault{
		{name: "a short body", want: "400", send: func(f *faultyClient, ctx context.Context) string {
			return f.halfUpload(ctx, shorten)
		}},
		{name: "a client that freezes in its body", want: "400", send: func(f *faultyClient, ctx context.Context) string {
			return f.halfUpload(ctx, readStatus)
		}},
		{name: "a hang-up", want: "hung up", send: (*faultyClient).hangUp},
	}
}

// floodFault needs a node with the firmware's timeout, so that its requests keep what they take.
func floodFault() clientFault {
	return clientFault{name: "using up initiators and staging memory", want: "503", send: (*faultyClient).flood}
}

// flood sends GETs for many targets that do not exist, and reports whether the node ran short.
func (f *faultyClient) flood(ctx context.Context) string {
	const requests = 24
	outcomes := make(chan string, requests)
	for range requests {
		g := *f
		g.token.GID = netip.MustParseAddr("10.77.0.250").As16()
		g.token.DCT = 1 + rand.Uint32N(1<<23)
		go func() {
			outcomes <- g.transfer(ctx, "GET", "/bucket/small", "", nil, faultyBytes, rdma.HeaderTimeout, "10")
		}()
	}
	outcome := "503 not yet"
	for range requests {
		if strings.HasPrefix(<-outcomes, "503") {
			outcome = "503"
		}
	}
	return outcome
}

func (f *faultyClient) forbidWrites() {
	mr, err := f.pd.Register(f.mem, 0, placedBytes, verbs.AccessRemoteRead)
	f.c.check(err)
	f.c.t.Cleanup(func() { f.c.check(mr.Close()) })
	f.token.Addr, f.token.RKey = mr.Addr(0), uint32(mr.RKey())
}

func outcomeOf(a answer, err error) string {
	if err != nil {
		return err.Error()
	}
	if reason := a.header.Get(rdma.HeaderReason); reason != "" {
		return fmt.Sprint(a.status, " ", reason)
	}
	return strconv.Itoa(a.status)
}

func (f *faultyClient) tokenFor(size uint32) string {
	token := f.token
	token.Size = size
	return token.String()
}

func (f *faultyClient) transfer(ctx context.Context, method, path, query string, body []byte, size uint32, headers ...string) string {
	return outcomeOf(f.c.rawBody(ctx, f.node, f.from, method, path, query, fmt.Sprintf("%x", sha256.Sum256(body)), body,
		append(headers, rdma.HeaderToken, f.tokenFor(size))...))
}

func (f *faultyClient) smallGet(ctx context.Context) string {
	return f.transfer(ctx, "GET", "/bucket/small", "", nil, faultyBytes)
}

// anyTransfer takes turns with the operations that use RDMA.
func (f *faultyClient) anyTransfer(ctx context.Context) string {
	switch f.turn % 5 {
	case 0:
		return f.transfer(ctx, "PUT", "/bucket/never", "", nil, placedBytes)
	case 1:
		return f.transfer(ctx, "PUT", "/bucket/parts", f.upload, nil, faultyBytes)
	case 2:
		return f.transfer(ctx, "POST", "/bucket", "objstore-batch=", []byte(`{"entries":[{"key":"small"}]}`), faultyBytes)
	case 3:
		return f.transfer(ctx, "GET", "/bucket/large", "", nil, placedBytes, promise()...)
	}
	return f.smallGet(ctx)
}

// overRC calls send with a new connection, unless the node refuses that.
func (f *faultyClient) overRC(ctx context.Context, send func() string) string {
	var err error
	if f.qp, err = f.pd.CreateQP(verbs.QPConfig{SendCQ: f.cq, RecvCQ: f.cq, SendWR: 1, RecvWR: 1, SendSGE: 1}); err != nil {
		return err.Error()
	}
	defer f.disconnect()
	offer := []byte(rdma.Side{GID: f.gid(), QPN: f.qp.Num(), MTU: f.port.ActiveMTU.Bytes(), RdAtomic: 1}.Offer())
	a, err := f.c.rawBody(ctx, f.node, f.from, "POST", rdma.ConnectPath, "", fmt.Sprintf("%x", sha256.Sum256(offer)), offer)
	if err != nil || a.status != 200 {
		return outcomeOf(a, err)
	}
	conn, err := rdma.ParseAnswer(string(a.body))
	path := f.path
	path.DGID = conn.Side.GID
	err = cmp.Or(err, f.qp.Init(verbs.InitAttr{Port: 1, Access: bareAccess}), f.qp.RTR(verbs.RTRAttr{Path: path,
		MTU: verbs.MTUOf(conn.Side.MTU), DestQPN: conn.Side.QPN, RecvPSN: conn.Side.PSN, MaxDestRdAtomic: 1,
		MinRNRTimer: shortestRNRTimer}))
	if err != nil {
		return err.Error()
	}
	f.token.Kind = rdma.RC
	f.token.Node, f.token.Conn = conn.Node, conn.Conn
	return send()
}

// begin sends a request's head and half of its body, and leaves the rest to finish.
func (f *faultyClient) begin(ctx context.Context, method, target string, length int, finish func(*net.TCPConn) string, headers ...string) string {
	r, err := http.NewRequest(method, f.c.nodes[f.node].url()+target, nil)
	if err != nil {
		return err.Error()
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	(&testclient.Client{AccessKey: f.c.accessKey, SecretKey: f.c.secretKey}).Sign(r, sigv4.UnsignedPayload)
	r.Header.Set("Content-Length", strconv.Itoa(length))
	r.RequestURI = target
	head, err := httputil.DumpRequest(r, false)
	if err != nil {
		return err.Error()
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(f.from)}}
	conn, err := dialer.DialContext(ctx, "tcp", r.URL.Host)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := conn.Write(append(head, make([]byte, length/2)...)); err != nil {
		return err.Error()
	}
	return finish(conn.(*net.TCPConn))
}

func readStatus(conn *net.TCPConn) string {
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // only the status matters
	return strconv.Itoa(resp.StatusCode)
}

// halfUpload begins a PUT or a part over HTTP.
func (f *faultyClient) halfUpload(ctx context.Context, finish func(*net.TCPConn) string) string {
	targets := []string{"/bucket/never", "/bucket/parts?" + f.upload}
	return f.begin(ctx, "PUT", targets[f.turn%2], 10*faultyBytes, finish)
}

// hangUp takes turns with uploads, copies and downloads, and closes each connection at once.
func (f *faultyClient) hangUp(ctx context.Context) string {
	leave := func(*net.TCPConn) string { return "hung up" }
	switch f.turn % 6 {
	case 0:
		return f.halfUpload(ctx, leave)
	case 1:
		return f.begin(ctx, "PUT", "/bucket/copy", 0, leave, "x-amz-copy-source", "bucket/large")
	case 2:
		return f.begin(ctx, "PUT", "/bucket/parts?"+f.upload, 0, leave, "x-amz-copy-source", "bucket/large")
	case 3:
		return f.begin(ctx, "PUT", "/bucket/left", 0, leave, rdma.HeaderToken, f.tokenFor(placedBytes))
	case 4:
		return f.begin(ctx, "GET", "/bucket/large", 0, leave, rdma.HeaderToken, f.tokenFor(placedBytes))
	}
	return f.begin(ctx, "GET", "/bucket/large", 0, leave)
}
