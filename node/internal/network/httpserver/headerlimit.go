package httpserver

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

const (
	maxHeaders     = 400
	tooManyHeaders = "A request may have at most 400 headers."
	refusalTimeout = 5 * time.Second // to write a refusal that net/http does not know of

	placeBytes = 16 << 10 // of a head's memory, for each of its places in the listener
	lineBytes  = 96       // the memory of a header, without its text
)

// limitHeaders bounds the number of a request's headers, and returns the listener to serve. Call it
// after srv's ConnContext and ConnState are set; they keep seeing the connections of l.
//
// net/http bounds only bytes, and 32 KiB of tiny headers become a map of over 500 KiB. A client
// that never ends them keeps that memory without reaching a handler. So the connection counts
// lines, and fails if the server asks for more of a head that is already too long.
func limitHeaders(srv *http.Server, l net.Listener) net.Listener {
	type wrapper interface{ head() *headConn }
	connContext := srv.ConnContext
	connState := srv.ConnState
	next := srv.Handler
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return connContext(ctx, c.(wrapper).head().Conn)
	}
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		head := c.(wrapper).head()
		if state == http.StateActive || state == http.StateIdle { // no Read is running
			head.inBody = state == http.StateActive
			head.lines = 0
			head.unpaid = 0
		}
		connState(head.Conn, state)
	}
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(r.Header)+len(r.Trailer) <= maxHeaders {
			next.ServeHTTP(w, r)
			return
		}
		// The last Read passed the limit and also ended the head, or one line announced many trailers.
		r.Trailer = nil // the refusal waits for the body
		rc, deadline := http.NewResponseController(w), time.Now().Add(refusalTimeout)
		_, _ = rc.SetReadDeadline(deadline), rc.SetWriteDeadline(deadline) // they fail only once closed
		w.Header().Set("Connection", "close")
		http.Error(w, tooManyHeaders, http.StatusRequestHeaderFieldsTooLarge)
	})
	return headListener{l, srv}
}

type headListener struct {
	net.Listener
	server *http.Server
}

func (l headListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if secure, ok := c.(*tls.Conn); ok {
		return &tlsHeadConn{headConn{Conn: c}, secure, l.server}, nil
	}
	return &headConn{Conn: c}, nil
}

// headConn measures each request's head, and takes places in the listener for it.
type headConn struct {
	net.Conn
	inBody bool
	lines  int
	unpaid int   // bytes of memory since the last place was taken
	err    error // of every further Read
}

func (c *headConn) head() *headConn { return c }

func (c *headConn) Read(p []byte) (int, error) {
	if c.err == nil && c.lines > 1+maxHeaders {
		refuse(c.Conn, http.StatusRequestHeaderFieldsTooLarge, tooManyHeaders)
		c.fail(errors.New("too many headers"))
	}
	if c.err != nil {
		return 0, c.err
	}
	for ; c.unpaid > placeBytes; c.unpaid -= placeBytes {
		fairConnOf(c.Conn).grow()
	}
	n, err := c.Conn.Read(p)
	if !c.inBody {
		lines := bytes.Count(p[:n], []byte{'\n'})
		c.lines += lines
		c.unpaid += n + lines*lineBytes
	}
	return n, err
}

// fail makes net/http close the connection, as it does after a network error.
func (c *headConn) fail(err error) { c.err = &net.OpError{Op: "read", Net: "tcp", Err: err} }

func refuse(c net.Conn, status int, text string) {
	if c.SetWriteDeadline(time.Now().Add(refusalTimeout)) == nil {
		fmt.Fprintf(c, "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s\n",
			status, http.StatusText(status), len(text)+1, text)
	}
}

// tlsHeadConn is a headConn above TLS.
type tlsHeadConn struct {
	headConn
	secure *tls.Conn
	server *http.Server
}

func (c *tlsHeadConn) CloseWrite() error { return c.secure.CloseWrite() }

// ConnectionState runs the handshake, which net/http does only for a bare tls.Conn. The server
// calls it on the connection's goroutine, before the first Read.
func (c *tlsHeadConn) ConnectionState() tls.ConnectionState {
	ctx, cancel := context.WithTimeout(context.Background(), c.server.ReadHeaderTimeout)
	defer cancel()
	if err := c.secure.HandshakeContext(ctx); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			refuse(plain.Conn, http.StatusBadRequest, "Client sent an HTTP request to an HTTPS server.")
		}
		c.server.ErrorLog.Printf("http: TLS handshake error from %s: %v", c.RemoteAddr(), err)
		c.fail(err)
	}
	return c.secure.ConnectionState()
}
