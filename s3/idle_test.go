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
	"time"

	"objstore/s3/auth/authtest"
)

// pipes is a listener whose connections are in memory, so that server and clients can be in a bubble of fake time.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
}

func newPipes() *pipes {
	p := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	p.close = sync.OnceFunc(func() { close(p.closed) })
	return p
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error   { p.close(); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (p *pipes) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- far:
		return near, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// large makes the object k longer than any buffer on the way to a client.
func (ts *testServer) large(t *testing.T) []byte {
	t.Helper()
	ts.do(t, "PUT", "/bucket/k", []byte("x"))
	big := make([]byte, 64<<20)
	ts.engine.set(func() {
		o := ts.engine.buckets["bucket"].objects["k"]
		o.v.Size, o.body = int64(len(big)), big
	})
	return big
}

func TestASlowClientLosesItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := startOn(t, Config{IdleTimeout: time.Second}, newPipes())
		_, br := dial(t, ts, wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")+"Content-Length: 10\r\n\r\n01234")
		res, err := http.ReadResponse(br, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		if res.StatusCode != 400 || !bytes.Contains(body, []byte("RequestTimeout")) {
			t.Errorf("a body that stops: %d %s", res.StatusCode, body)
		}
		if _, err := br.ReadByte(); err != io.EOF {
			t.Errorf("the connection is still open: %v", err)
		}
		if m := ts.metrics.last(); m.status != http.StatusRequestTimeout {
			t.Errorf("metrics of a body that stops: %+v", m)
		}
		// A refused request does not wait for its body either.
		_, br = dial(t, ts, "PUT /bucket/k HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n01234")
		if res, err = http.ReadResponse(br, nil); err != nil || res.StatusCode != 403 {
			t.Errorf("an unsigned request whose body stops: %v %v", res, err)
		}
		// A client that takes nothing: the write fails and the handler ends.
		big := ts.large(t)
		dial(t, ts, wireHead(t, ts, "GET", "/bucket/k", authtest.Hash(nil))+"\r\n")
		<-time.After(10 * time.Second)
		if m := ts.metrics.last(); m.op != "GetObject" || m.status != http.StatusRequestTimeout || m.out >= int64(len(big)) {
			t.Errorf("metrics: %+v, expected the end of a client that takes nothing", m)
		}
	})
}

// Anybody can be refused, and take as long over it as the deadlines allow: nobody else waits for that.
func TestARefusalTakesNoRequestsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := startOn(t, Config{MaxRequests: 1}, newPipes())
		_, refused := dial(t, ts, "PUT /bucket/"+strings.Repeat("k", 3000)+" HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n01234")
		synctest.Wait() // the answer is longer than what net/http keeps, and waits for the rest of the body
		if refused.Buffered() > 0 {
			t.Fatal("it was answered at once")
		}
		_, br := dial(t, ts, wireHead(t, ts, "GET", "/bucket?location", authtest.Hash(nil))+"\r\n")
		if res, err := http.ReadResponse(br, nil); err != nil || res.StatusCode != 200 {
			t.Errorf("beside a refusal that is not over: %v %v", res, err)
		}
		if res, err := http.ReadResponse(refused, nil); err != nil || res.StatusCode != 400 {
			t.Errorf("the refusal: %v %v", res, err)
		}
	})
}

func TestABodyForAHealthCheckHoldsNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := startOn(t, Config{}, newPipes())
		began := time.Now()
		_, br := dial(t, ts, "GET /-/live HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\n")
		_, _ = io.Copy(io.Discard, br)
		if held := time.Since(began); held > 2*strangerTime {
			t.Errorf("the connection was held for %s", held)
		}
	})
}

func TestAConnectionOutlivesTheIdleTimeBetweenRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := startOn(t, Config{IdleTimeout: time.Second}, newPipes())
		c, br := dial(t, ts, "")
		for i := range 3 {
			head := wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")
			<-time.After(10 * time.Second) // the passing of time is what is tested
			if _, err := io.WriteString(c, head+"Content-Length: 5\r\nExpect: 100-continue\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			if line, err := br.ReadString('\n'); err != nil || !strings.HasPrefix(line, "HTTP/1.1 100") {
				t.Fatalf("request %d: %q %v", i, line, err)
			}
			br.ReadString('\n')
			io.WriteString(c, "hello")
			res, err := http.ReadResponse(br, nil)
			if err != nil || res.StatusCode != 200 {
				t.Fatalf("request %d: %v %v", i, res, err)
			}
			io.Copy(io.Discard, res.Body)
		}
	})
}

func TestAnUploadThatStallsCanBeInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ts := startOn(t, Config{}, newPipes())
		ts.engine.set(func() { ts.engine.giveUp = time.Second })
		began := time.Now()
		_, br := dial(t, ts, wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")+"Content-Length: 10\r\n\r\n01234")
		res, err := http.ReadResponse(br, nil)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		if took := time.Since(began); res.StatusCode != 503 || !bytes.Contains(body, []byte("SlowDown")) || took > 2*time.Second { // the idle time is a minute
			t.Errorf("%d %s after %s, expected 503 SlowDown at once", res.StatusCode, body, took)
		}
		if _, err := br.ReadByte(); err != io.EOF {
			t.Errorf("the connection is still open: %v", err)
		}
	})
}
