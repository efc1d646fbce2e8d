package secretfile

import (
	"crypto/tls"
	"fmt"
	"strings"

	"objstore/cluster/pki"
	"objstore/internal/base/parse"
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
	cert, err := parse.PEMFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := parse.PEMFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
