package ui

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"runtime/debug"
	"strings"
	"time"

	"objstore/internal/edge/forwarded"
)

// localHost is the Host of the requests that the console makes. It is an address, so it never names a bucket.
const localHost = "127.0.0.1"

// maxHeadBytes bounds the URL and headers of a request. The handlers rely on their ports for that
// limit, but the console's requests pass no port.
const maxHeadBytes = 32 << 10

var errLongHead = &Error{Status: http.StatusBadRequest,
	Message: "A name is too long: the request for it would exceed " + Bytes(maxHeadBytes) + "."}

func headBytes(r *http.Request) int {
	size := len(r.URL.Path) + len(r.URL.RawQuery)
	for name := range r.Header {
		size += len(name) + len(r.Header.Get(name))
	}
	return size
}

// Backend is the node that serves the console.
type Backend struct {
	Admin, S3     http.Handler // the handlers of the two ports
	Region        string
	Node, Version string
	// S3URL returns the S3 endpoint as the sender of r would reach it, such as https://n1.example.net:9000.
	S3URL func(r *http.Request) string
	// Peers returns the admin URLs of a few other nodes, by name. A page needs them in advance, because
	// it offers them when this node has stopped answering.
	Peers func() map[string]string
}

// IsLoopback reports whether a host name or address always means the machine that uses it.
func IsLoopback(host string) bool {
	addr, err := netip.ParseAddr(host)
	return (err == nil && addr.Unmap().IsLoopback()) || strings.EqualFold(strings.TrimSuffix(host, "."), "localhost")
}

// serve hands a request to one of the node's handlers. The request keeps the browser's address, TLS state and user agent,
// so policy conditions and the audit log apply to the browser.
func (c *Call) serve(h http.Handler, w http.ResponseWriter, r *http.Request) {
	r = r.Clone(forwarded.NewContext(r.Context(), forwarded.Of(c.R)))
	r.Host = localHost
	r.RequestURI = r.URL.RequestURI()
	r.RemoteAddr = c.R.RemoteAddr
	r.TLS = c.R.TLS
	r.Header.Set("User-Agent", c.R.UserAgent())
	if r.Body == nil {
		r.Body = http.NoBody
	}
	h.ServeHTTP(w, r)
}

// handlerTransport answers requests with one of the node's handlers, and buffers the responses.
type handlerTransport struct {
	call    *Call
	handler http.Handler
}

// RoundTrip implements http.RoundTripper.
func (t handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w, err := t.exchange(r)
	if err != nil {
		return nil, err
	}
	body := io.NopCloser(bytes.NewReader(w.body.Bytes()))
	return &http.Response{StatusCode: w.status, Header: Canonical(w.header), Body: body, Request: r}, nil
}

// exchange returns the handler's response. It starts nothing after the browser has gone. Like
// http.Server, it survives a panic in the handler: a page may call it from a goroutine of its own.
func (t handlerTransport) exchange(r *http.Request) (w *responseBuffer, err error) {
	if r.Context().Err() != nil {
		return nil, errCanceled
	}
	if headBytes(r) > maxHeadBytes {
		return nil, errLongHead
	}
	w = &responseBuffer{header: http.Header{}, body: t.call.newBuffer(DecodedCost)}
	defer func() {
		cause := recover()
		if w.err != nil { // a handler may abort after a failed write
			err = w.err
		} else if cause != nil {
			err = fmt.Errorf("panic serving %s: %v", r.URL.Path, cause)
			if server, ok := r.Context().Value(http.ServerContextKey).(*http.Server); ok && server.ErrorLog != nil {
				server.ErrorLog.Printf("%v\n%s", err, debug.Stack())
			}
		}
	}()
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && trace.WroteHeaders != nil {
		trace.WroteHeaders() // admin.Client then knows that a change may have taken effect
	}
	if r.Body == t.call.R.Body {
		w.browser = http.NewResponseController(t.call.W)
	}
	t.call.serve(t.handler, w, r)
	w.WriteHeader(http.StatusOK)
	return w, nil
}

// Canonical returns a handler's response header as a client would read it. The S3 handler writes names such as ETag in
// their usual form, which Header.Get does not find.
func Canonical(written http.Header) http.Header {
	header := make(http.Header, len(written))
	for name, values := range written {
		header[http.CanonicalHeaderKey(name)] = values
	}
	return header
}

// responseBuffer is an http.ResponseWriter that keeps the response.
type responseBuffer struct {
	header  http.Header
	status  int
	body    *Buffer
	err     error
	browser *http.ResponseController // nil unless the request's body comes from the browser
}

func (b *responseBuffer) Header() http.Header { return b.header }

func (b *responseBuffer) WriteHeader(status int) {
	if b.status == 0 && status >= http.StatusOK {
		b.status = status
	}
}

func (b *responseBuffer) Write(p []byte) (int, error) {
	b.WriteHeader(http.StatusOK)
	n, err := b.body.Write(p)
	if err != nil {
		b.err = err
	}
	return n, err
}

// Flush lets a handler send keep-alive bytes during a long request.
func (b *responseBuffer) Flush() {}

// SetReadDeadline applies the S3 handler's limits for slow uploads to the browser's connection. Without an upload, a
// deadline would only cancel the rest of the browser's request.
func (b *responseBuffer) SetReadDeadline(t time.Time) error {
	if b.browser == nil {
		return http.ErrNotSupported
	}
	return b.browser.SetReadDeadline(t)
}
