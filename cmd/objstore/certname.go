package main

import (
	"crypto/x509"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"

	"objstore/internal/edge/certpin"
)

// s3ForClients returns the S3 endpoint as other programs need it. They do not pin the node's certificate, so they must use a name
// that it lists.
func (r *reached) s3ForClients() string {
	u, err := url.Parse(r.s3[0])
	if err != nil || r.certFile == "" {
		return r.s3[0]
	}
	if cert, err := certpin.ReadFile(r.certFile); err == nil {
		machine, _ := os.Hostname() // without it, only a wildcard stays unresolved
		u.Host = net.JoinHostPort(nameInCertificate(cert, u.Hostname(), machine), u.Port())
	}
	return u.String()
}

// nameInCertificate returns host if cert is valid for it. Otherwise it prefers the machine's own name to others, which may be those
// of a load balancer or of other nodes.
func nameInCertificate(cert *x509.Certificate, host, machine string) string {
	short, _, _ := strings.Cut(strings.ToLower(machine), ".")
	candidates := []string{host}
	if machine != short {
		candidates = append(candidates, machine)
	}
	for _, name := range cert.DNSNames {
		if _, domain, ok := strings.Cut(name, "."); ok && short != "" {
			candidates = append(candidates, short+"."+domain)
		}
	}
	for _, name := range slices.Concat(candidates, []string{short}, cert.DNSNames) {
		if name != "" && !strings.Contains(name, "*") && cert.VerifyHostname(name) == nil {
			return name
		}
	}
	return host
}
