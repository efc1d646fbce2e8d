package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/testcluster"
)

// certificate is a self-signed certificate for 127.0.0.1.
type certificate struct {
	certFile, keyFile string
	roots             *x509.CertPool
}

// newCertificate writes a certificate and its key into dir, under the names that MinIO expects.
func newCertificate(dir string) (certificate, error) {
	c := certificate{filepath.Join(dir, "public.crt"), filepath.Join(dir, "private.key"), x509.NewCertPool()}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return c, err
	}
	template := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, 7), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return c, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return c, err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})
	c.roots.AppendCertsFromPEM(certPEM)
	return c, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(c.certFile, certPEM, 0o600), os.WriteFile(c.keyFile, keyPEM, 0o600))
}

// startHTTPS runs one objstore server per node, because objstore dev does not serve HTTPS. As in a
// dev cluster, each node gets its share of the cores. Its buffers have a server's default sizes.
func startHTTPS(ctx context.Context, binary, dir string, basePort int, l layout, env []string) (*cluster, error) {
	cert, err := newCertificate(filepath.Join(dir, "certs"))
	if err != nil {
		return nil, err
	}
	defaults := []string{fmt.Sprintf("GOMAXPROCS=%d", (runtime.GOMAXPROCS(0)+l.Nodes-1)/l.Nodes), "OBJ_DRIVE_BALLAST_BYTES=16MiB"}
	servers := &testcluster.Cluster{}
	for i := range l.Nodes {
		n := &testcluster.Node{Name: fmt.Sprintf("n%d", i+1), Binary: binary, Host: "127.0.0.1", Port: basePort + 10*i,
			Env:    slices.Concat(defaults, os.Environ(), env),
			Prefix: []string{"env", "SSL_CERT_FILE=" + cert.certFile}} // for the command that creates join tokens
		n.Log = filepath.Join(dir, n.Name+".log")
		for j := range l.Drives {
			n.Dirs = append(n.Dirs, filepath.Join(dir, n.Name, fmt.Sprintf("d%d", j+1)))
		}
		servers.Nodes = append(servers.Nodes, n)
	}
	c := &cluster{State: &devcluster.State{Region: "us-east-1"}, roots: cert.roots, stop: servers.Stop}
	if err := c.formHTTPS(ctx, servers, "--tls-cert", cert.certFile, "--tls-key", cert.keyFile, "--allow-shared-device"); err != nil {
		return nil, errors.Join(err, c.stop())
	}
	return c, nil
}

// formHTTPS starts the servers, waits until they are ready, and fills in c.State.
func (c *cluster) formHTTPS(ctx context.Context, servers *testcluster.Cluster, flags ...string) error {
	first, firstFlags := servers.Nodes[0], slices.Clone(flags)
	if len(servers.Nodes) > 1 {
		firstFlags = append(firstFlags, "--bootstrap-expect", strconv.Itoa(len(servers.Nodes)))
	}
	if err := first.Start(firstFlags...); err != nil {
		return err
	}
	for _, n := range servers.Nodes[1:] {
		if err := servers.Join(ctx, n, "", flags...); err != nil {
			return err
		}
	}
	secure := strings.NewReplacer("http://", "https://").Replace
	for _, n := range servers.Nodes {
		if err := servers.Await(ctx, n.Name+" to be ready", func() error {
			_, err := c.httpGet(ctx, secure(n.S3())+"/-/ready", http.Header{})
			return err
		}); err != nil {
			return err
		}
		c.Nodes = append(c.Nodes, devcluster.NodeState{Name: n.Name, PID: n.Process.PID(), S3: secure(n.S3()), Admin: secure(n.Admin()), Data: n.Dirs})
	}
	root, err := devcluster.ReadCredentials(first.Dirs[0])
	if err == nil {
		c.AccessKey, c.SecretKey = root.AccessKey, root.SecretKey
	}
	return err
}
