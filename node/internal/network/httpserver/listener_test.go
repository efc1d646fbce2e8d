package httpserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/edge/forwarded"
)

// pipeListener accepts connections in memory, which all have one address.
type pipeListener struct {
	backlog chan net.Conn
	open    context.Context
	cancel  context.CancelFunc
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l *pipeListener) Close() error {
	l.cancel()
	return nil
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// servePipes serves 16 connections without timeouts. A request's query is its verified user. The
// returned function opens a connection and sends text on it.
func servePipes(t *testing.T, log io.Writer) (dial func(text string) net.Conn) {
	l := &pipeListener{backlog: make(chan net.Conn, 100)}
	l.open, l.cancel = context.WithCancel(context.Background())
	s := &Server{proxies: forwarded.New(nil), cfg: Config{Log: slog.New(slog.NewTextHandler(log, nil))}}
	server := s.serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user := r.URL.RawQuery; user != "" && !fair.ClaimConnection(r.Context(), user) {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.Copy(io.Discard, r.Body)
	}), 16, func(*http.Server) {}, func(err error) { t.Error(err) })
	t.Cleanup(func() { // net/http pauses after an unread body
		server.Close()
		<-time.After(time.Second)
	})
	return func(text string) net.Conn {
		client, accepted := net.Pipe()
		t.Cleanup(func() { client.Close() })
		l.backlog <- accepted
		send(client, text)
		synctest.Wait()
		return client
	}
}

func send(c net.Conn, text string) { go func() { fmt.Fprint(c, text) }() }

// putHead is a request that lacks its one byte of body.
func putHead(user string) string {
	return "PUT /?" + user + " HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\n"
}

func expectStatus(t *testing.T, c net.Conn, want int) (body string) {
	t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != want {
		t.Fatalf("%s: %q, %v; want %d", response.Status, text, err, want)
	}
	return string(text)
}

func TestAFullListenerEvictsOnlyTheGreedyClient(t *testing.T) {
	for name, sent := range map[string]string{
		"silent": "", "in headers": "PUT / HTTP/1.1\r\n", "unverified": putHead(""),
		"in long headers": longHead(),
		"in a body":       putHead("greedy"), "answer unread": putHead("greedy") + "x",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				dial := servePipes(t, &log)
				uploading, idle := dial(putHead("other")), dial(putHead("other")+"x")
				expectStatus(t, idle, http.StatusOK)
				for range 50 {
					dial(sent)
				}
				expectStatus(t, dial(putHead("root")+"x"), http.StatusOK)
				send(uploading, "x")
				expectStatus(t, uploading, http.StatusOK)
				send(idle, putHead("other")+"x")
				expectStatus(t, idle, http.StatusOK)
				if !strings.Contains(log.String(), "too many connections") {
					t.Errorf("the log has %q", log.String())
				}
			})
		})
	}
}

// Heads that wait for a place must not make the listener look full after their owner has lost its connections.
func TestANewConnectionEvictsOneOtherWhileManyHeadsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const places = 16
		pipes := &pipeListener{backlog: make(chan net.Conn, 1)}
		pipes.open, pipes.cancel = context.WithCancel(t.Context())
		l := newFairListener(pipes, places, slog.New(slog.DiscardHandler))
		defer l.Close()
		accept := func() *fairConn {
			_, accepted := net.Pipe()
			pipes.backlog <- accepted
			conn, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			return fairConnOf(conn)
		}
		var conns []*fairConn
		for range places {
			conns = append(conns, accept())
		}
		for _, c := range conns {
			go c.grow()
		}
		synctest.Wait()
		l.mu.Lock()
		for _, c := range conns {
			c.accepted = time.Time{} // the grace ends, and Accept is the first to notice
		}
		l.mu.Unlock()
		accept()
		synctest.Wait()
		if left := slices.DeleteFunc(conns, (*fairConn).removed); len(left) != places-1 {
			t.Errorf("%d of %d connections are left", len(left), places)
		}
	})
}

func TestAUserLosesIdleConnectionsBeforeRunningRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := servePipes(t, io.Discard)
		var uploads []net.Conn
		for range 3 {
			uploads = append(uploads, dial(putHead("user")))
			for range 20 {
				expectStatus(t, dial(putHead("user")+"x"), http.StatusOK)
				synctest.Wait()
			}
		}
		for _, c := range uploads {
			send(c, "x")
			expectStatus(t, c, http.StatusOK)
		}
	})
}

func TestARequestBeyondItsUsersShareIsRefusedInsteadOfEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = 10 // 7/8 of 3/4 of the port
		dial := servePipes(t, io.Discard)
		var uploads []net.Conn
		for range share {
			uploads = append(uploads, dial(putHead("user")))
		}
		for range 50 {
			expectStatus(t, dial(putHead("user")+"x"), http.StatusServiceUnavailable)
		}
		for _, c := range uploads {
			send(c, "x")
			expectStatus(t, c, http.StatusOK)
		}
		synctest.Wait()
		expectStatus(t, dial(putHead("user")+"x"), http.StatusOK)
	})
}

func TestStalledRequestsOfVeryManyUsersKeepNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := servePipes(t, io.Discard)
		first := dial(putHead("first"))
		for user := range 50 {
			dial(putHead(fmt.Sprint(user)))
		}
		expectStatus(t, dial(putHead("new")+"x"), http.StatusOK)
		send(first, "x")
		expectStatus(t, first, http.StatusOK)
	})
}

func TestOneAnonymousHostKeeps2000ProtectedConnections(t *testing.T) {
	pipes := &pipeListener{backlog: make(chan net.Conn, 1), open: t.Context()}
	l := newFairListener(pipes, 4096, slog.New(slog.DiscardHandler))
	fill := func(caller string) (claimed int) {
		for ; ; claimed++ {
			_, accepted := net.Pipe()
			pipes.backlog <- accepted
			conn, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if !fairConnOf(conn).claim(caller) {
				return claimed
			}
		}
	}
	if n := fill(fair.Name("anonymous", "first")); n != 2352 || l.protected.Used() != 2352 {
		t.Errorf("the first host has %d requests, and %d are protected", n, l.protected.Used())
	}
	if host, user := fill(fair.Name("anonymous", "second")), fill("user"); host != 294 || user != 372 {
		t.Errorf("another host has %d requests, and another user %d", host, user)
	}
}

func TestABurstOfHealthyClientsWaitsForTheListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dial := servePipes(t, io.Discard)
		var burst []net.Conn
		for range 50 {
			burst = append(burst, dial(putHead("")+"x"))
		}
		for _, c := range burst {
			expectStatus(t, c, http.StatusOK)
			c.Close()
		}
	})
}

// longHead is the start of a request that takes four places.
func longHead() string {
	return "GET / HTTP/1.1\r\nHost: h\r\n" + strings.Repeat(strings.Repeat("h", 80)+":\r\n", 300)
}

func TestALongHeadTakesSeveralPlacesUntilItsRequestEnds(t *testing.T) {
	for end, want := range map[string]int{"": 4, "\r\n": 12} {
		synctest.Test(t, func(t *testing.T) {
			dial := servePipes(t, io.Discard)
			var open atomic.Int32
			for range 12 {
				c := dial(longHead() + end)
				open.Add(1)
				go func() {
					_, _ = io.Copy(io.Discard, c)
					open.Add(-1)
				}()
				<-time.After(2 * newConnGrace)
			}
			if got := int(open.Load()); got != want {
				t.Errorf("with the ending %q, %d connections are open, want %d", end, got, want)
			}
		})
	}
}

func TestTrackingARequestAllocatesNothingAndLeavesNothing(t *testing.T) {
	pipes := &pipeListener{backlog: make(chan net.Conn, 1), open: t.Context()}
	_, accepted := net.Pipe()
	pipes.backlog <- accepted
	l := newFairListener(pipes, 16, slog.New(slog.DiscardHandler))
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	c := fairConnOf(conn)
	if n := testing.AllocsPerRun(100, func() {
		c.claim("user")
		c.endRequest()
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
	c.grow()
	c.claim("other")
	c.Close()
	c.grow()
	c.claim("late")
	if len(l.mu.owners) > 0 || l.mu.taken != 0 || l.protected.Used() > 0 {
		t.Errorf("owners %v, %d open, %d protected", l.mu.owners, l.mu.taken, l.protected.Used())
	}
}

func TestTheNumberOfHeadersIsLimited(t *testing.T) {
	head := func(headers int) string {
		text := "PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: 9000\r\n"
		for i := range headers - 2 {
			text += fmt.Sprintf("%d:\r\n", i)
		}
		return text
	}
	rest := "\r\n" + strings.Repeat("\n", 9000) // a body's lines do not count
	trailers := "PUT / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\nTrailer: t"
	for i := range maxHeaders {
		trailers += fmt.Sprint(",", i)
	}
	trailers += "\r\n\r\n0\r\n\r\n"
	for _, secure := range []bool{false, true} {
		for _, excess := range []string{head(maxHeaders + 1), head(maxHeaders+2) + rest, trailers} {
			c := dialS3Listener(t, secure)
			for range 2 {
				fmt.Fprint(c, head(maxHeaders)+rest)
				expectStatus(t, c, http.StatusNotFound)
			}
			fmt.Fprint(c, excess)
			body := expectStatus(t, c, http.StatusRequestHeaderFieldsTooLarge)
			if !strings.Contains(body, fmt.Sprint(maxHeaders)) {
				t.Errorf("%q does not name the limit", body)
			}
		}
	}
}

func TestPlainHTTPToATLSPortIsExplained(t *testing.T) {
	c := dialS3Listener(t, true).(*tls.Conn).NetConn()
	fmt.Fprint(c, putHead(""))
	if body := expectStatus(t, c, http.StatusBadRequest); !strings.Contains(body, "HTTPS") {
		t.Errorf("the answer is %q", body)
	}
}

func (c *fairConn) removed() bool {
	c.listener.mu.Lock()
	defer c.listener.mu.Unlock()
	return c.element == nil
}
