package httpserver

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// writeCertificate writes a self-signed certificate with this serial number, and its key.
func writeCertificate(t *testing.T, certFile, keyFile string, serial int64, expires time.Time) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: expires.Add(-time.Hour), NotAfter: expires, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for file, b := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: der}, keyFile: {Type: "PRIVATE KEY", Bytes: raw}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheCertificateFollowsItsFiles(t *testing.T) {
	dir := t.TempDir()
	c := &certificate{certFile: filepath.Join(dir, "cert"), keyFile: filepath.Join(dir, "key"), log: slog.New(slog.NewTextHandler(io.Discard, nil))}
	if err := c.load(); err == nil {
		t.Error("files that are not there were accepted")
	}
	writeCertificate(t, c.certFile, c.keyFile, 1, time.Now().Add(-time.Minute))
	if err := c.load(); err == nil {
		t.Error("an expired certificate was accepted")
	}
	writeCertificate(t, c.certFile, c.keyFile, 2, time.Now().Add(time.Hour))
	if err := c.load(); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l = c.wrap(l)
	defer l.Close()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_ = conn.(*tls.Conn).Handshake() // the client judges it
			conn.Close()
		}
	}()
	shown := func(want int64, when string) {
		t.Helper()
		conn, err := tls.Dial("tcp", l.Addr().String(), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatalf("%s: %v", when, err)
		}
		defer conn.Close()
		if got := conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64(); got != want {
			t.Errorf("%s: certificate %d is shown, expected %d", when, got, want)
		}
	}
	shown(2, "at first")
	looked := func() { // long ago
		c.mu.Lock()
		c.looked = c.looked.Add(-certificateEvery)
		c.mu.Unlock()
	}
	writeCertificate(t, c.certFile, filepath.Join(dir, "later"), 3, time.Now().Add(2*time.Hour))
	shown(2, "just looked at")
	looked()
	shown(2, "with a new certificate and the old key")
	if err := os.Rename(filepath.Join(dir, "later"), c.keyFile); err != nil {
		t.Fatal(err)
	}
	looked()
	shown(3, "with both new")
	if err := os.Remove(c.keyFile); err != nil {
		t.Fatal(err)
	}
	looked()
	shown(3, "without a key")
}
