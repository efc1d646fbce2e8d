package httpserver

import (
	"bytes"
	"crypto/rand"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// countingListener counts the writes to its sockets.
type countingListener struct {
	net.Listener
	writes *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{c.(*net.TCPConn), l.writes}, nil
}

type countingConn struct {
	*net.TCPConn
	writes *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.TCPConn.Write(p)
}

// getGathered returns the body that h sends, and the number of writes to the socket since h began.
func getGathered(t *testing.T, secure bool, h http.HandlerFunc) ([]byte, int64, error) {
	var writes atomic.Int64
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		writes.Store(0)
		h(w, r)
	}))
	srv.Listener = newFairListener(countingListener{srv.Listener, &writes}, 4, slog.New(slog.DiscardHandler))
	gatherWrites(srv.Config)
	if secure {
		srv.StartTLS()
	} else {
		srv.Start()
	}
	t.Cleanup(srv.Close)
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		return nil, 0, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return body, writes.Load(), err
}

func TestResponsesAreGathered(t *testing.T) {
	for name, c := range map[string]struct {
		secure      bool
		size, piece int
		maxWrites   int64
	}{
		"small":             {false, 112 << 10, 16 << 10, 1},
		"small with a tail": {false, 112<<10 + 1, 16 << 10, 1},
		"small over TLS":    {true, 112 << 10, 16 << 10, 1},
		"large":             {false, 2<<20 + 1, 1 << 20, 4},
		"large over TLS":    {true, 2<<20 + 1, 1 << 20, 11},
	} {
		t.Run(name, func(t *testing.T) {
			want := make([]byte, c.size)
			_, _ = rand.Read(want)
			got, writes, err := getGathered(t, c.secure, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Length", strconv.Itoa(c.size))
				for piece := range slices.Chunk(want, c.piece) {
					_, _ = w.Write(piece)
				}
			})
			if err != nil || !bytes.Equal(got, want) || writes > c.maxWrites {
				t.Errorf("%d of %d bytes in %d writes, want at most %d: %v", len(got), c.size, writes, c.maxWrites, err)
			}
		})
	}
}

func TestAFailedBatchFailsTheWriteAndClosesTheConnection(t *testing.T) {
	for _, secure := range []bool{false, true} {
		_, _, err := getGathered(t, secure, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "8192")
			_ = http.NewResponseController(w).SetWriteDeadline(time.Unix(1, 0))
			if _, err := w.Write(make([]byte, 8192)); err == nil {
				t.Error("a write succeeded after its deadline")
			}
		})
		if err == nil {
			t.Error("the client got a complete response")
		}
	}
}
