// Package certpin verifies a node's HTTPS certificate by its fingerprint.
//
// A command on a node knows the node's IP address, but the certificate usually lists only names, perhaps as a wildcard, and may come
// from a private CA. The command can read which certificate the node has, though, and that says more than a name does.
//
// Invariant: a connection is accepted only if the server holds the private key of a pinned certificate, or passes the usual checks.
// A pinned certificate may have expired, so that an operator can still reach the node.
package certpin

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"slices"

	"objstore/internal/base/parse"
)

// Of returns the SHA-256 fingerprint of a DER certificate, in hexadecimal.
func Of(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// OfFile returns the fingerprint of the certificate that ReadFile returns.
func OfFile(path string) (string, error) {
	cert, err := ReadFile(path)
	if err != nil {
		return "", err
	}
	return Of(cert.Raw), nil
}

// ReadFile returns the first certificate in a PEM file, which is the server's own.
func ReadFile(path string) (*x509.Certificate, error) {
	text, err := parse.PEMFile(path)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, fmt.Errorf("%s has no PEM certificate", path)
}

// Config returns a client's configuration for the server at host, a name or an IP address. nil roots are the system's.
// Without pins it makes only the usual checks, and suits every server.
func Config(host string, pins []string, roots *x509.CertPool) *tls.Config {
	if len(pins) == 0 {
		return &tls.Config{RootCAs: roots}
	}
	verify := func(state tls.ConnectionState) error {
		leaf := state.PeerCertificates[0] // a client's handshake fails earlier without one
		if slices.Contains(pins, Of(leaf.Raw)) {
			return nil
		}
		// ServerName is empty for an IP address.
		options := x509.VerifyOptions{DNSName: cmp.Or(state.ServerName, host), Roots: roots, Intermediates: x509.NewCertPool()}
		for _, c := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(c)
		}
		if _, err := leaf.Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates,
				Err: fmt.Errorf("the certificate is not the one of the data folder's node: %w", err)}
		}
		return nil
	}
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: verify} //nolint:gosec // verify replaces the built-in checks
}
