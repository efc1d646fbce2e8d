package s3

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"objstore/blob/read"
	"objstore/internal/base/fair"
	"objstore/internal/edge/pace"
	"objstore/internal/test/patience"
	"objstore/s3/auth/authtest"
)

// pacedListener accepts connections as the node's listener does.
type pacedListener struct{ net.Listener }

func (l pacedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return pace.NewConn(c.(*net.TCPConn), fair.New(16<<20))
}

func servePaced(t *testing.T, h http.Handler) *httptest.Server {
	srv := httptest.NewUnstartedServer(h)
	srv.Listener = pacedListener{srv.Listener}
	srv.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return pace.NewContext(ctx, c.(*pace.Conn)) }
	srv.Start()
	t.Cleanup(srv.Close)
	return srv
}

func awaitOffer(t *testing.T, returned <-chan struct{}) {
	t.Helper()
	select {
	case <-returned:
	case <-time.After(patience.Limit):
		t.Fatal("Offer did not return")
	}
}

// startPaced serves one large object, which the engine writes as read.PacedWriter describes. The
// channel reports that the engine has had to wait for a client.
func startPaced(t *testing.T, cfg Config) (*testServer, []byte, logLines, <-chan struct{}) {
	ts := start(t, cfg)
	deps, lines := ts.deps(), make(logLines, 16)
	deps.Logger = lines.logger()
	h, err := New(cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	big := ts.large(t)
	ts.Server = servePaced(t, h)
	waits := make(chan struct{}, 1)
	ts.engine.set(func() {
		ts.engine.failRead = func(w read.Client, body []byte) error {
			for paced := w.Paced; len(body) > 0; {
				if err := paced.Wait(t.Context()); err != nil {
					return err
				}
				n, err := paced.Offer(body, time.Now().Add(100*time.Millisecond))
				body = body[n:]
				if err != nil {
					return err
				}
				select {
				case waits <- struct{}{}:
				default:
				}
			}
			return nil
		}
	})
	return ts, big, lines, waits
}

func TestAStalledDownloadHoldsNoSlotAndFinishesLater(t *testing.T) {
	ts, big, _, waits := startPaced(t, Config{MaxRequests: 1})
	_, br := dial(t, ts, wireHead(t, ts, "GET", "/bucket/k", authtest.Hash(nil))+"\r\n")
	awaitOffer(t, waits)
	if a := ts.do(t, "GET", "/bucket?location", nil); a.StatusCode != http.StatusOK {
		t.Errorf("beside a stalled download: %s", a.code())
	}
	res, err := http.ReadResponse(br, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(res.Body); err != nil || !bytes.Equal(got, big) {
		t.Errorf("got %d of %d bytes: %v", len(got), len(big), err)
	}
}

func TestAPacedDownloadLogsWhyItEnded(t *testing.T) {
	ts, _, lines, waits := startPaced(t, Config{IdleTimeout: 2 * time.Second})
	conn, _ := dial(t, ts, wireHead(t, ts, "GET", "/bucket/k", authtest.Hash(nil))+"\r\n")
	awaitOffer(t, waits)
	conn.Close()
	lines.expect(t, "level=INFO", "status=499")

	dial(t, ts, wireHead(t, ts, "GET", "/bucket/k", authtest.Hash(nil))+"\r\n")
	lines.expect(t, "level=WARN", "status=408", "code=RequestTimeout", "aborted=true")
}

func TestAPrefixPrecedesTheBodyHoweverSlowTheClient(t *testing.T) {
	prefix, stalled := bytes.Repeat([]byte("manifest"), 2<<20), make(chan struct{})
	srv := servePaced(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := &request{h: &Handler{}, r: r, w: newResponseWriter(w, r, patience.Limit)}
		q.pins.Context = r.Context()
		err := q.sendDownload(http.StatusOK, prefix, 4, func(w read.Client) error {
			paced := w.Paced
			if err := paced.Wait(t.Context()); err != nil || q.w.status != 0 {
				t.Errorf("before the first byte: status %d, error %v", q.w.status, err)
			}
			if n, err := paced.Offer([]byte("body"), time.Now()); n != 0 || err != nil {
				t.Errorf("behind an unsent prefix: %d bytes, error %v", n, err)
			}
			close(stalled)
			if err := paced.Wait(t.Context()); err != nil {
				return err
			}
			_, err := paced.Offer([]byte("body"), time.Now())
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}))
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	awaitOffer(t, stalled)
	if got, err := io.ReadAll(res.Body); err != nil || string(got) != string(prefix)+"body" {
		t.Errorf("got %d bytes: %v", len(got), err)
	}
}

func TestOnlyWritersThatReachTheConnectionArePaced(t *testing.T) {
	srv := servePaced(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if newResponseWriter(httptest.NewRecorder(), r, time.Minute).beginPaced(1<<20, false) {
			t.Error("a response into a buffer uses the connection")
		}
		if !newResponseWriter(unwrapper{w}, r, time.Minute).beginPaced(1<<20, false) {
			t.Error("a wrapped response does not use the connection")
		}
	}))
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
}

type unwrapper struct{ http.ResponseWriter }

func (u unwrapper) Unwrap() http.ResponseWriter { return u.ResponseWriter }
