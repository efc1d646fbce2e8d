package secretfile

import (
	"crypto/tls"
	"fmt"
	"strings"

	"objstore/cluster/pki"
	"objstore/internal/parse"
)

// ReadToken reads a join token from a text file. Its errors never quote the file's content.
func ReadToken(path string) (pki.Token, error) {
	raw, err := parse.TextFile(path)
	if err != nil {
		return pki.Token{}, err
	}
	text := parse.Trim(string(raw))
	token, err := pki.ParseToken(text)
	var cause string
	switch {
	case err == nil:
		return token, nil
	case text == "":
		cause = "is empty"
	case strings.HasPrefix(text, "{"):
		cause = "contains JSON, not a plain token"
	case len(strings.Fields(text)) > 1:
		cause = "contains more than one word or line"
	default:
		cause = "does not contain a complete join token"
	}
	return pki.Token{}, fmt.Errorf("%s %s; create it with: objstore cluster token > FILE", path, cause)
}

// ReadKeyPair is tls.LoadX509KeyPair for PEM files in any encoding that parse.TextFile reads.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// readPEM removes indentation, because encoding/pem silently skips an indented block.
func readPEM(path string) ([]byte, error) {
	text, err := parse.TextFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the PEM file: %w", err)
	}
	var pem []byte
	for line := range strings.Lines(string(text)) {
		pem = append(pem, parse.Trim(line)+"\n"...)
	}
	return pem, nil
}
