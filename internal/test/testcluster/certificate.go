package testcluster

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Certificate is a server certificate that is its own authority.
type Certificate struct {
	File, KeyFile string // in one folder, named as MinIO expects
	roots         *x509.CertPool
}

// NewCertificate creates a certificate for IP addresses and host names.
func NewCertificate(tb testing.TB, addresses ...string) *Certificate {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		tb.Fatal(err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "objstore test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature}
	for _, address := range addresses {
		if ip := net.ParseIP(address); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, address)
		}
	}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	dir := tb.TempDir()
	c := &Certificate{filepath.Join(dir, "public.crt"), filepath.Join(dir, "private.key"), x509.NewCertPool()}
	c.roots.AppendCertsFromPEM(certPEM)
	err = errors.Join(certErr, keyErr, os.WriteFile(c.File, certPEM, 0o600), os.WriteFile(c.KeyFile, keyPEM, 0o600))
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

// Transport returns a new transport that trusts c, which may be nil.
func (c *Certificate) Transport() *http.Transport {
	if c == nil {
		return &http.Transport{}
	}
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: c.roots}}
}
