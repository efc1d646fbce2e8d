package s3

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

// logLines passes on each line of a log. A request's line is the last thing that its handler does.
type logLines chan string

func (l logLines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func (l logLines) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

func (l logLines) expect(t *testing.T, parts ...string) {
	t.Helper()
	select {
	case line := <-l:
		for _, part := range parts {
			if !strings.Contains(line, part) {
				t.Errorf("the log lacks %q: %s", part, line)
			}
		}
	case <-time.After(5 * time.Minute):
		t.Fatal("the request has not ended")
	}
}

func TestAClientThatHangsUpIsNoError(t *testing.T) {
	s := startTeam(t)
	lines := make(logLines, 16)
	metrics := &fakeMetrics{}
	big := string(make([]byte, 24<<20)) // more than the sockets hold
	s.expect(s.root, "(200)", "PUT /bucket/big", big)
	upload := s.beginUpload(s.root)
	s.setBucketPolicy(allowing("s3:PutObject", "bucket/form", toEveryone))
	s.takeEvents()
	s.serve(Config{}, func(d *Deps) { d.Logger, d.Metrics = lines.logger(), metrics })
	form := formFields{"key": "form"}.encode(big[:4*streamedSize])

	for name, c := range map[string]struct {
		request *http.Request
		unsent  int // bytes at the end of the request
	}{
		"download":     {s.build(s.root, "GET /bucket/big", ""), 0},
		"batch":        {s.build(s.root, postBatch, s.encode(batchOf("key", "big"))), 0},
		"batch's body": {s.build(s.root, postBatch, s.encode(batchOf("key", "big"))), 5},
		"small upload": {s.build(s.root, "PUT /bucket/key", big[:100]), 50},
		"upload":       {s.build(s.root, "PUT /bucket/key", big[:1<<20]), 50},
		"part":         {s.build(s.root, "PUT "+upload+"&partNumber=1", big[:1<<20]), 50},
		"form":         {s.request(t, "POST", "/bucket", form, "Content-Type", formType), streamedSize},
	} {
		for _, linger := range []int{-1, 0} { // FIN, and RST
			t.Run(fmt.Sprint(name, linger), func(t *testing.T) {
				r := c.request.Clone(t.Context())
				r.Header.Set("Expect", "100-continue")
				if r.ContentLength > 0 {
					r.Body, _ = r.GetBody()
				}
				var wire bytes.Buffer
				s.check(nil, r.Write(&wire))
				head, body, _ := strings.Cut(wire.String(), "\r\n\r\n")
				conn, br := dial(t, s.testServer, head+"\r\n\r\n")
				skipThrough(t, br, "HTTP/1.1 100") // the handler runs
				s.check(io.WriteString(conn, body[:len(body)-c.unsent]))
				if c.unsent == 0 {
					skipThrough(t, br, "HTTP/1.1 200")
				}
				s.check(nil, conn.(*net.TCPConn).SetLinger(linger))
				s.check(nil, conn.Close())
				lines.expect(t, "level=INFO", "status=499", "code=ClientClosedRequest")
				if m, events := metrics.last(), s.takeEvents(); m.status != apierr.StatusClientClosed || len(events) > 0 {
					t.Errorf("metrics %+v, audit %+v", m, events)
				}
			})
		}
	}
	if a := s.expect(s.root, "(200)", "GET /bucket/key", ""); string(a.body) != "data" {
		t.Errorf("an unfinished upload has replaced the object: %.20q", a.body)
	}
}

func skipThrough(t *testing.T, br *bufio.Reader, prefix string) {
	t.Helper()
	for {
		line, err := br.ReadString('\n')
		if err != nil {
			t.Fatalf("waiting for %q: %v", prefix, err)
		}
		if strings.HasPrefix(line, prefix) {
			return
		}
	}
}

// startLogging serves the fake engine, with the object k, over connections in memory.
func startLogging(t *testing.T, edit func(*Deps)) (*testServer, logLines) {
	ts := &testServer{engine: newFake(t), metrics: &fakeMetrics{}, health: &fakeHealth{}}
	lines := make(logLines, 16)
	p := newPipes()
	deps := ts.deps()
	deps.Logger = lines.logger()
	edit(&deps)
	h, err := New(Config{}, deps)
	if err != nil {
		t.Fatal(err)
	}
	ts.Server = httptest.NewUnstartedServer(h)
	ts.Listener.Close()
	ts.Listener = p
	ts.Start()
	ts.Client().Transport.(*http.Transport).DialContext = p.dial
	t.Cleanup(ts.Close)
	ts.expectOK(t, "PUT", "/bucket", "")
	ts.large(t)
	lines.expect(t)
	lines.expect(t)
	return ts, lines
}

func TestOnlyErrorsThatAHangUpExplainsArePutDownToTheClient(t *testing.T) {
	const closed, fault = "level=INFO", "level=ERROR"
	stopped := func(err error) error {
		return oerr.E("rdma.transfer", oerr.Internal, &rdma.Failure{Reason: "stopped", Err: err})
	}
	synctest.Test(t, func(t *testing.T) {
		counted := &verdicts{}
		ts, lines := startLogging(t, func(d *Deps) { d.RDMA, d.ObserveRDMA = &memory{}, counted.observe })
		for _, c := range []struct {
			err  error
			want string
		}{
			{oerr.E("router", oerr.Unavailable, context.Canceled), closed},
			{oerr.Errorf("router", oerr.OutcomeUnknown, "no answer"), closed},
			{apierr.New(apierr.SlowDown), closed},
			{stopped(context.Canceled), closed},
			{stopped(fmt.Errorf("%w: %w", clientwait.ErrPaused, context.Canceled)), fault},
			{oerr.E("router", oerr.OutcomeUnknown, context.DeadlineExceeded), fault},
			{oerr.Errorf("object", oerr.Corrupt, "bad block"), fault},
			{oerr.Errorf("object", oerr.ShardMissing, "lost"), fault},
		} {
			for _, hangUp := range []bool{true, false} {
				left := make(chan struct{})
				ts.engine.set(func() {
					ts.engine.onOpen = func(context.Context) error {
						<-left
						return c.err
					}
				})
				conn, br := dial(t, ts, wireHead(t, ts, "GET", "/bucket/k", authtest.Hash(nil), withToken...)+"\r\n")
				var reader sync.WaitGroup
				reader.Go(func() { _, _ = io.Copy(io.Discard, br) })
				want := fault
				if hangUp {
					conn.Close()
					want = c.want
				}
				synctest.Wait()
				close(left)
				lines.expect(t, want)
				if outcome := counted.take(); want == closed && strings.Contains(outcome, rdma.Failed) {
					t.Errorf("%v counts as %s", c.err, outcome)
				}
				conn.Close()
				reader.Wait()
			}
		}
	})
}

func TestADroppedClientHasNotHungUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts, lines := startLogging(t, func(*Deps) {})
		dial(t, ts, wireHead(t, ts, "GET", "/bucket/k", authtest.Hash(nil))+"\r\n")
		lines.expect(t, "level=WARN", "status=408", "code=RequestTimeout", "aborted=true")

		ts.engine.set(func() { ts.engine.giveUp = time.Second })
		_, br := dial(t, ts, wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")+"Content-Length: 10\r\n\r\n01234")
		skipThrough(t, br, "HTTP/1.1 503")
		lines.expect(t, "status=503", "code=SlowDown")
	})
}

func TestAClientThatOnlyStopsSendingStillGetsItsAnswer(t *testing.T) {
	ts := start(t, Config{})
	conn, br := dial(t, ts, wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")+"Content-Length: 10\r\n\r\n01234")
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if answer, _ := io.ReadAll(br); !bytes.Contains(answer, []byte("IncompleteBody")) {
		t.Errorf("got %s", answer)
	}
}
