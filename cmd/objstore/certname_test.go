package main

import (
	"crypto/x509"
	"net"
	"strings"
	"testing"
)

func TestClientsGetANameThatTheCertificateLists(t *testing.T) {
	for _, c := range []struct{ names, machine, want string }{
		{"s3.example.net n1.example.net n2.example.net", "n2", "n2.example.net"},
		{"*.example.org *.example.net", "n2.example.net", "n2.example.net"},
		{"*.example.net", "N2.local", "n2.example.net"},
		{"n1 n2", "n2", "n2"},
		{"*.example.net s3.example.org", "", "s3.example.org"},
		{"*.example.net", "", "10.0.0.2"},
	} {
		cert := &x509.Certificate{DNSNames: strings.Fields(c.names)}
		if got := nameInCertificate(cert, "10.0.0.2", c.machine); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
		cert.IPAddresses = []net.IP{net.ParseIP("10.0.0.2")}
		if got := nameInCertificate(cert, "10.0.0.2", c.machine); got != "10.0.0.2" {
			t.Errorf("%+v: got %s, although the certificate lists the address", c, got)
		}
	}
}
