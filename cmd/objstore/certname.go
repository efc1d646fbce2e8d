package main

import (
	"context"
	"crypto/x509"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/internal/edge/certpin"
)

// findS3Timeout bounds the wait for one node's addresses, during which a new secret is not yet printed.
const findS3Timeout = 10 * time.Second

// findS3 returns the S3 endpoint to print with a key. Clients without an endpoint send their requests to AWS.
// So if no node tells its addresses, as to a key without admin:GetInfo, the result is a guess and known is false.
func (s *session) findS3(ctx context.Context) (endpoint string, known bool) {
	if s.options.endpoint == "" && len(s.reached.s3) > 0 { // a folder has supplied it
		return s.reached.s3ForClients(), true
	}
	for _, endpoint := range s.reached.admin {
		if node, ok := s.reached.nodeAt(ctx, endpoint); ok {
			return s3Beside(endpoint, node), true
		}
	}
	return s3Beside(s.reached.admin[0], admin.NodeInfo{S3: ":9000"}), false
}

// nodeAt returns the node that answers at an admin endpoint.
func (r reached) nodeAt(ctx context.Context, endpoint string) (admin.NodeInfo, bool) {
	ctx, cancel := context.WithTimeout(ctx, findS3Timeout)
	defer cancel()
	r.admin = []string{endpoint}
	client, err := r.client()
	if err != nil {
		return admin.NodeInfo{}, false
	}
	info, err := client.Info(ctx)
	i := slices.IndexFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.ID == info.AnsweredBy })
	if err != nil || i < 0 {
		return admin.NodeInfo{}, false
	}
	return info.Nodes[i], true
}

// s3Beside returns the S3 endpoint of the node at an admin endpoint. If both ports are on one address, it keeps the endpoint's host,
// which the certificate lists. A loopback host may be a tunnel, and reaches the node only from this machine.
func s3Beside(endpoint string, node admin.NodeInfo) string {
	u, _ := url.Parse(endpoint) // The admin client has accepted it.
	host, port, _ := net.SplitHostPort(node.S3)
	adminHost, _, _ := net.SplitHostPort(node.Admin)
	if host == "" || (host == adminHost && (!isLoopback(u.Hostname()) || isLoopback(host))) {
		host = u.Hostname()
	}
	return u.Scheme + "://" + net.JoinHostPort(host, port)
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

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
