package httpserver

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"objstore/internal/edge/pace"
	"objstore/internal/test/patience"
	"objstore/s3"
)

// The client's window is tiny, so the kernel still holds most of the response when net/http closes the connection.
func TestAClosingConnectionSendsItsLastResponse(t *testing.T) {
	const size = 24 << 10
	for _, secure := range []bool{false, true} {
		cfg := Config{S3Addr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)}
		if secure {
			cfg.TLSCert, cfg.TLSKey = filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
			writeCertificate(t, cfg.TLSCert, cfg.TLSKey, 1, time.Now().Add(time.Hour))
		}
		s, err := Listen(cfg)
		if err != nil {
			t.Fatal(err)
		}
		server := s.serve(s.adminListener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if pace.ConnOf(r.Context()) == nil {
				t.Error("the request has no pace.Conn")
			}
			_, _ = w.Write(make([]byte, size))
		}), 8, s3.ConfigureServer, func(err error) { t.Error(err) })
		t.Cleanup(func() {
			server.Close()
			_ = s.Shutdown(context.Background())
		})
		client := http.Client{Timeout: patience.Limit, Transport: &http.Transport{DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
			DialContext: (&net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
				return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 2<<10) })
			}}).DialContext}}
		res, err := client.Get(s.Scheme() + s.adminListener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		<-time.After(100 * time.Millisecond) // the pause is what is tested
		if n, err := io.Copy(io.Discard, res.Body); n != size || err != nil {
			t.Errorf("TLS %v: got %d of %d bytes: %v", secure, n, size, err)
		}
		res.Body.Close()
	}
}
