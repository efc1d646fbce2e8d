package s3

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"objstore/internal/test/partition"
	"objstore/internal/test/patience"
)

func TestAWaitingClientAcknowledgesProbesAndGetsItsResponse(t *testing.T) {
	for _, start := range []func(*httptest.Server){(*httptest.Server).Start, (*httptest.Server).StartTLS} {
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for range 7 {
				if err := clientConnection(r).Probe(r.Context()); err != nil {
					t.Error(err)
				}
			}
			w.WriteHeader(http.StatusTeapot)
		}))
		ConfigureServer(srv.Config)
		start(srv)
		t.Cleanup(srv.Close)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, srv.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := srv.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusTeapot {
			t.Errorf("status %d, %v", resp.StatusCode, err)
		}
	}
}

func TestAProbeFailsWhenTheClientIsGone(t *testing.T) {
	for name, c := range map[string]struct {
		leave func(*net.TCPConn) error
		wait  time.Duration
	}{
		"closed":      {(*net.TCPConn).Close, patience.Limit},
		"half closed": {(*net.TCPConn).CloseWrite, patience.Limit},
		"partitioned": {partition.DropIncoming, 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			left, probed := make(chan struct{}), make(chan error, 1)
			srv := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				<-left
				ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), c.wait)
				defer cancel()
				probed <- clientConnection(r).Probe(ctx)
			}))
			ConfigureServer(srv.Config)
			srv.Start()
			defer srv.Close()
			addr, _ := srv.Listener.Addr().(*net.TCPAddr)
			conn, err := net.DialTCP("tcp", nil, addr)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = conn.Close() }()
			_, err = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: node\r\n\r\n")
			err = errors.Join(err, c.leave(conn))
			close(left)
			if errors.Is(err, os.ErrPermission) && os.Geteuid() != 0 {
				t.Skip("this kernel lets only root filter a TCP socket")
			} else if err != nil {
				t.Fatal(err)
			}
			if <-probed == nil {
				t.Error("the probe succeeded")
			}
		})
	}
}

// The node's own connections wait in Close until the client has read, which a transfer must not.
func TestAProbeThatCannotBeWrittenEndsTheConnectionWithoutClose(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithDeadline(r.Context(), time.Unix(1, 0))
		defer cancel()
		probed := clientConnection(r).(probedConn)
		if err := probed.Probe(ctx); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
		if err := probed.conn.SetWriteDeadline(time.Time{}); err != nil {
			t.Errorf("the probe has called Close: %v", err)
		}
	}))
	ConfigureServer(srv.Config)
	srv.Start()
	defer srv.Close()
	if resp, err := srv.Client().Get(srv.URL); err == nil {
		t.Error("a response followed the failed probe", resp.Body.Close())
	}
}
