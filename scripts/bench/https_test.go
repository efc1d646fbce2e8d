package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"testing"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/edge/sigv4"
)

func TestTheLoadTrustsTheClustersCertificateAndSendsUnsignedPayloads(t *testing.T) {
	cert, err := newCertificate(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(cert.certFile, cert.keyFile)
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 0 && r.Header.Get("X-Amz-Content-Sha256") != sigv4.UnsignedPayload {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	defer server.Close()
	o := mustParse(t, "-https -unsigned -layouts 1x1 -ops put -sizes 1KiB -concurrency 1 -duration 1ms")
	state := &devcluster.State{AccessKey: "a", SecretKey: "s", Nodes: []devcluster.NodeState{{S3: server.URL}}}
	for _, roots := range []*x509.CertPool{cert.roots, x509.NewCertPool()} {
		err := runChecked(t.Context(), o.groups()[0][0].load(o, storeOurs, &cluster{State: state, roots: roots}, 0))
		if trusted := roots == cert.roots; trusted != (err == nil) {
			t.Errorf("trusted %t: %v", trusted, err)
		}
	}
}
