package target

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"

	"objstore/cluster"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Endpoint is a target with its secrets unsealed. It prints only its name.
type Endpoint struct {
	Name     string
	Kind     arn.Kind
	Revision ident.ID // a sender may keep its connections while this is the same

	// URL never has a user or password. A webhook's path and query may be secret: see Explain.
	// For NATS it may list several servers, separated by commas.
	URL         string      `json:"-"`
	TLS         *tls.Config `json:"-"` // nil means the system's roots
	Region      string      // S3; may be empty
	BytesPerSec int64       // S3; 0 is no limit
	Subject     string      // NATS

	// At most one of these four ways to authenticate is set.
	AccessKey string // S3, with SecretKey
	SecretKey cluster.SecretString
	User      string // a webhook's basic authentication or NATS, with Password
	Password  cluster.SecretString
	Token     cluster.SecretString // a webhook's bearer token or a NATS token
	Creds     cluster.SecretString // the content of a NATS .creds file
}

// String keeps the URL out of logs.
func (e Endpoint) String() string { return "target " + e.Name }

// GoString keeps the URL out of %#v.
func (e Endpoint) GoString() string { return e.String() }

// Explain returns an error of a connection to the endpoint in a form that may be shown: without
// the endpoint's secrets, and with the fix for common causes. It unwraps to err, and is nil if err is.
func (e Endpoint) Explain(err error) error {
	if err == nil {
		return nil
	}
	text := e.redact(oerr.Message(err))
	if fix := advice(err); fix != "" && !strings.Contains(text, fix) {
		text += ": " + fix
	}
	return explained{text, err}
}

type explained struct {
	text  string
	cause error
}

func (e explained) Error() string { return e.text }
func (e explained) Unwrap() error { return e.cause }

// advice returns the fix for a failure below the target's protocol, or "".
func advice(err error) string {
	var timeout net.Error
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "pass the CA that signed the target's certificate with --ca-file"
	case errors.As(err, new(x509.HostnameError)):
		return "use a host name that the target's certificate lists"
	case errors.As(err, new(x509.CertificateInvalidError)):
		return "renew the target's certificate, and check the clocks"
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, new(tls.RecordHeaderError)):
		return "the port does not speak TLS, so check the URL's scheme and port"
	case errors.As(err, new(*net.DNSError)):
		return "check the host name, which the nodes must be able to resolve"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "check the host and port, and that the service is running"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, io.EOF):
		return "the target closed the connection, so check its log, and the URL's scheme and port"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), errors.As(err, &timeout) && timeout.Timeout():
		return "check the address, and that no firewall blocks the nodes"
	}
	return ""
}
