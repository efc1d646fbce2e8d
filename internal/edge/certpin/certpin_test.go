package certpin

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// issue returns a certificate for host, with its chain. A nil issuer makes it sign itself.
func issue(t *testing.T, issuer *tls.Certificate, host string, life time.Duration) *tls.Certificate {
	t.Helper()
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: host}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(life)}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{host}
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, public, issuer.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Certificate{Certificate: append([][]byte{der}, issuer.Certificate...), PrivateKey: key, Leaf: leaf}
}

func handshake(t *testing.T, served *tls.Certificate, config *tls.Config) error {
	t.Helper()
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{*served}})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if conn, err := l.Accept(); err == nil {
			_ = conn.(*tls.Conn).Handshake() // the client's result counts
			_ = conn.Close()
		}
	}()
	conn, err := tls.Dial("tcp", l.Addr().String(), config)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

func TestAServerIsAcceptedOnlyByItsPinOrTheUsualChecks(t *testing.T) {
	ca := issue(t, nil, "ca", time.Hour)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Leaf)
	node, expired := issue(t, ca, "*.example.net", time.Hour), issue(t, ca, "n1.example.net", -time.Hour)
	other := issue(t, nil, "127.0.0.1", time.Hour)
	pins := []string{Of(expired.Leaf.Raw), Of(node.Leaf.Raw)}
	for name, c := range map[string]struct {
		served *tls.Certificate
		roots  *x509.CertPool
		want   bool
	}{
		"pinned, from an unknown CA":  {node, x509.NewCertPool(), true},
		"pinned and expired":          {expired, roots, true},
		"valid for the address":       {issue(t, issue(t, ca, "intermediate", time.Hour), "127.0.0.1", time.Hour), roots, true},
		"valid for another address":   {issue(t, ca, "127.0.0.2", time.Hour), roots, false},
		"same name and CA":            {issue(t, ca, "*.example.net", time.Hour), roots, false},
		"from an unknown CA":          {other, roots, false},
		"pinned, but without its key": {&tls.Certificate{Certificate: node.Certificate, PrivateKey: other.PrivateKey}, roots, false},
		"pinned later in the chain":   {issue(t, node, "n1.example.net", time.Hour), roots, false},
	} {
		if err := handshake(t, c.served, Config("127.0.0.1", pins, c.roots)); (err == nil) != c.want {
			t.Errorf("%s: got %v, want accepted = %t", name, err, c.want)
		}
	}
	if handshake(t, node, Config("127.0.0.1", nil, roots)) == nil {
		t.Error("without pins, a certificate that lacks the address was accepted")
	}
}

func TestAFilesPinIsThatOfItsFirstCertificate(t *testing.T) {
	chain := issue(t, issue(t, nil, "ca", time.Hour), "n1", time.Hour).Certificate
	block := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	key, path := block("PRIVATE KEY", []byte("key")), filepath.Join(t.TempDir(), "cert.pem")
	for want, text := range map[string][]byte{
		Of(chain[0]): slices.Concat(key, block("CERTIFICATE", chain[0]), block("CERTIFICATE", chain[1])),
		"":           key,
	} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := OfFile(path); got != want || (err == nil) != (want != "") {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}
