package httpserver

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"

	"objstore/internal/batchget"
	"objstore/internal/wire"
)

const (
	// Bodies in this range of bytes leave in one system call. net/http's own buffer takes shorter ones.
	minWholeBody = 2 << 10
	maxWholeBody = 192 << 10
	// batchesPerCore bounds the batch buffers that slow clients can hold. Further writes are not gathered.
	batchesPerCore = 64
)

type batchKey struct{}

// gatherWrites makes srv send the bodies of GETs with fewer system calls. Its listener must be a fairListener.
//
// A small object reaches the ResponseWriter in one piece per shard, and crypto/tls cuts a large one into
// records of 16 KiB. Each would be a system call and a wake-up of the client.
//
// Invariant: bytes are held beyond a Write only while a small body is incomplete. Its last Write sends
// them, so the handler's deadlines apply and it sees the error.
func gatherWrites(srv *http.Server) {
	outer, next := srv.ConnContext, srv.Handler
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if outer != nil {
			ctx = outer(ctx, c)
		}
		return context.WithValue(ctx, batchKey{}, fairConnOf(c))
	}
	slots := make(chan struct{}, batchesPerCore*runtime.GOMAXPROCS(0))
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, ok := r.Context().Value(batchKey{}).(*fairConn)
		if !ok || r.Method != http.MethodGet && !strings.HasPrefix(r.URL.RawQuery, batchget.Query) {
			next.ServeHTTP(w, r)
			return
		}
		g := &gatherWriter{ResponseWriter: w, conn: &conn.BatchConn, slots: slots, secure: r.TLS != nil}
		defer g.end() // also if the handler aborts
		next.ServeHTTP(g, r)
		if g.end(); g.err != nil {
			panic(http.ErrAbortHandler) // net/http takes the bytes for sent, and would reuse the connection
		}
	})
}

// gatherWriter is the ResponseWriter of one GET.
type gatherWriter struct {
	http.ResponseWriter
	conn            *wire.BatchConn
	slots           chan struct{}
	secure          bool
	length, written int64 // of the body; length is 0 if unknown
	open            bool  // a batch has begun, and holds a slot
	err             error // of a batch
}

// Unwrap serves http.ResponseController.
func (g *gatherWriter) Unwrap() http.ResponseWriter { return g.ResponseWriter }

func (g *gatherWriter) Write(p []byte) (int, error) {
	if g.err != nil {
		return 0, g.err
	}
	if g.written == 0 {
		g.length, _ = strconv.ParseInt(g.Header().Get("Content-Length"), 10, 64)
	}
	whole := g.length >= minWholeBody && g.length <= maxWholeBody
	if whole || g.secure && len(p) >= minWholeBody {
		g.begin()
	}
	n, err := g.ResponseWriter.Write(p)
	g.written += int64(n)
	switch {
	case err != nil || !whole:
		g.end()
	case g.written == g.length:
		err = g.FlushError()
	}
	return n, cmp.Or(err, g.err)
}

// FlushError serves http.ResponseController.
func (g *gatherWriter) FlushError() error {
	err := http.NewResponseController(g.ResponseWriter).Flush()
	g.end()
	return cmp.Or(err, g.err)
}

func (g *gatherWriter) begin() {
	if g.open {
		return
	}
	select {
	case g.slots <- struct{}{}:
		g.open = true
		g.conn.Begin()
	default:
	}
}

func (g *gatherWriter) end() {
	if g.open {
		g.open, g.err = false, g.conn.Flush()
		<-g.slots
	}
}
