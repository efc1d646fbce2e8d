package wiretest

import (
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

const (
	sharedFile = "authority.pem"
	sharedWait = time.Minute // for the one who makes it
)

// Shared is one authority of several processes that share a folder: one of them makes it, the others wait for it there.
func Shared(t testing.TB, folder string, make bool) *PKI {
	t.Helper()
	name := filepath.Join(folder, sharedFile)
	if make {
		p := New(t)
		key, err := x509.MarshalPKCS8PrivateKey(p.key)
		if err != nil {
			t.Fatalf("writing the CA's key: %v", err)
		}
		both := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.cert.Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		if err := os.WriteFile(name+".new", both, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(name+".new", name); err != nil {
			t.Fatal(err)
		}
		return p
	}
	var b []byte
	err := testwait.Retry(sharedWait, func() (err error) {
		b, err = os.ReadFile(name)
		return err
	})
	if err != nil {
		t.Fatalf("no authority within %s: %v", sharedWait, err)
	}
	return parse(t, b)
}

func parse(t testing.TB, b []byte) *PKI {
	t.Helper()
	cert, rest := pem.Decode(b)
	key, _ := pem.Decode(rest)
	if cert == nil || key == nil {
		t.Fatalf("the authority's file has %d bytes, expected a certificate and a key", len(b))
	}
	p := &PKI{t: t, pool: x509.NewCertPool()}
	var err error
	if p.cert, err = x509.ParseCertificate(cert.Bytes); err != nil {
		t.Fatalf("parsing the CA: %v", err)
	}
	k, err := x509.ParsePKCS8PrivateKey(key.Bytes)
	if err != nil {
		t.Fatalf("parsing the CA's key: %v", err)
	}
	var ok bool
	if p.key, ok = k.(*ecdsa.PrivateKey); !ok {
		t.Fatalf("the CA's key is a %T, expected ECDSA", k)
	}
	p.pool.AddCert(p.cert)
	return p
}
