package copier

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	stallTimeout            = 2 * time.Minute
	replicationStallTimeout = 20 * time.Second

	MaxDocumentBytes = 32 << 20 // of a listing page or a setting
)

// transport carries every request to one store. The source's is read-only, so that no mistake
// elsewhere can change the source.
type transport struct {
	next      http.RoundTripper
	readOnly  bool
	anonymous bool
	bounded   bool // it leads to a destination of replication

	sawMinIO, sawRequestID, successHasID atomic.Bool
}

// NewTransport returns a connection pool that Replicators can share as their Endpoint.Transport.
// config may be nil.
func NewTransport(config *tls.Config) (*http.Transport, error) {
	t, err := newPool(false, replicationStallTimeout)
	if err == nil {
		t.TLSClientConfig, t.MaxResponseHeaderBytes = config, smallDocumentBytes
	}
	return t, err
}

func newPool(secure bool, stall time.Duration) (*http.Transport, error) {
	t, err := minio.DefaultTransport(secure) // which leaves Content-Encoding: gzip alone
	if err != nil {
		return nil, err
	}
	dial := t.DialContext
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &stallConn{Conn: c, timeout: stall}, nil
	}
	t.MaxIdleConnsPerHost, t.ResponseHeaderTimeout = t.MaxIdleConns, 0
	t.IdleConnTimeout = min(t.IdleConnTimeout, stall/2) // or a request could meet the deadline of an idle read
	return t, nil
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.readOnly && r.Method != http.MethodGet && r.Method != http.MethodHead {
		return nil, Permanentf("refused to send %s to a store that is only read", r.Method)
	}
	if t.anonymous {
		r = unsigned(r)
	}
	if err := countPage(r); err != nil {
		return nil, err
	}
	resp, err := t.next.RoundTrip(r)
	if err == nil && t.bounded {
		err = boundResponse(r, resp)
	}
	if err == nil {
		err = t.checkOrigin(resp)
	}
	if err != nil {
		return nil, err
	}
	if servedByMinIO(resp.Header) {
		t.sawMinIO.Store(true)
	}
	hideFromClient(resp.Header)
	// minio-go repeats a listing request only if it fails here, not while the page is decoded.
	if r.URL.Query().Has("encoding-type") {
		page, err := readDocument(resp.Body)
		if err == nil && resp.StatusCode == http.StatusOK {
			err = t.checkDocument(page)
		}
		if err != nil {
			return nil, err
		}
		resp.Body = io.NopCloser(bytes.NewReader(page))
	}
	return resp, nil
}

// unsigned returns a request without the signature in its headers or its URL.
func unsigned(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	r.Header.Del("Authorization")
	r.URL.RawQuery = strings.Join(slices.DeleteFunc(strings.Split(r.URL.RawQuery, "&"),
		func(parameter string) bool { return strings.HasPrefix(parameter, "X-Amz-") }), "&")
	return r
}

// readDocument reads and closes a response body that is not object data.
func readDocument(body io.ReadCloser) ([]byte, error) {
	defer body.Close()
	doc, err := io.ReadAll(io.LimitReader(body, MaxDocumentBytes+1))
	if len(doc) > MaxDocumentBytes {
		return nil, fmt.Errorf("the response exceeds %d bytes", MaxDocumentBytes)
	}
	return doc, err
}

// stallConn fails when nothing has moved in either direction for a time. A limit on the whole
// request would have to allow for 5 GiB over a slow link.
type stallConn struct {
	net.Conn
	timeout time.Duration
	starved atomic.Int32 // positive while a request waits for its own body, which is no stall
}

func (c *stallConn) Read(p []byte) (int, error) {
	for {
		if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
			return 0, err
		}
		if n, err := c.Conn.Read(p); n > 0 || c.starved.Load() == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
}

func (c *stallConn) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

type copyBuffer [256 << 10]byte

var copyBuffers = sync.Pool{New: func() any { return new(copyBuffer) }}

// ReadFrom sends a request body with fewer system calls than io.Copy's 32 KiB buffer needs.
func (c *stallConn) ReadFrom(r io.Reader) (int64, error) {
	buf := copyBuffers.Get().(*copyBuffer)
	defer copyBuffers.Put(buf)
	return io.CopyBuffer(struct{ io.Writer }{c}, r, buf[:])
}

// pacedBody is a request body that may wait for a long time, under a low byte rate.
type pacedBody struct {
	io.Reader
	conn atomic.Pointer[stallConn]
}

// withPacedBody keeps the waits of a body from counting as a stall of the request's connection.
func withPacedBody(ctx context.Context, body io.Reader) (context.Context, io.Reader) {
	b := &pacedBody{Reader: body}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if secure, ok := info.Conn.(*tls.Conn); ok {
			info.Conn = secure.NetConn()
		}
		if c, ok := info.Conn.(*stallConn); ok {
			b.conn.Store(c)
		}
	}}), b
}

func (b *pacedBody) Read(p []byte) (int, error) {
	if c := b.conn.Load(); c != nil {
		c.starved.Add(1)
		defer c.starved.Add(-1)
	}
	return b.Reader.Read(p)
}
