package httpserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/patience"
	"objstore/s3"
)

// dialS3Listener serves HTTP through the node's listener wrappers and connects to it.
func dialS3Listener(t *testing.T, secure bool) net.Conn {
	t.Helper()
	cfg := Config{S3Addr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)}
	if secure {
		cfg.TLSCert, cfg.TLSKey = filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
		writeCertificate(t, cfg.TLSCert, cfg.TLSKey, 1, time.Now().Add(time.Hour))
	}
	s, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	server := s.serve(s.s3Listener, http.NotFoundHandler(), 8, s3.ConfigureServer, func(err error) { t.Error(err) })
	t.Cleanup(func() {
		server.Close()
		_ = s.Shutdown(context.Background())
	})
	conn, err := net.Dial("tcp", s.s3Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(patience.Limit)); err != nil {
		t.Fatal(err)
	}
	if secure {
		return tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	}
	return conn
}

func TestOversizedHeadersGetAResponse(t *testing.T) {
	for _, secure := range []bool{false, true} {
		for _, size := range []struct{ header, body int }{{64 << 10, 0}, {64 << 10, 8 << 20}, {8 << 20, 1 << 20}} {
			t.Run(fmt.Sprintf("tls=%t,%+v", secure, size), func(t *testing.T) {
				t.Parallel()
				conn := dialS3Listener(t, secure)
				// Like Python's http.client, send everything before reading.
				if _, err := fmt.Fprintf(conn, "PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\nX-Amz-Meta-A: %s\r\n\r\n%s",
					size.body, strings.Repeat("h", size.header), make([]byte, size.body)); err != nil {
					t.Fatal(err)
				}
				response, err := http.ReadResponse(bufio.NewReader(conn), nil)
				if err != nil {
					t.Fatal(err)
				}
				defer response.Body.Close()
				if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
					t.Fatalf("%s: %q, %v", response.Status, body, err)
				}
			})
		}
	}
}

func TestEndlessHeadersAreCutOff(t *testing.T) {
	conn, chunk := dialS3Listener(t, false), make([]byte, 1<<20)
	for sent := 0; sent < 4*lingerBytes; sent += len(chunk) {
		if _, err := conn.Write(chunk); errors.Is(err, os.ErrDeadlineExceeded) {
			break
		} else if err != nil {
			return
		}
	}
	t.Fatal("the server kept the connection open")
}
