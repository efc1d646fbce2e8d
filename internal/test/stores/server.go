package stores

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// Server is an S3 endpoint with a key, and a client that uses the key.
type Server struct {
	*minio.Client
	URL, AccessKey, SecretKey string
	Dir                       string // of MinIO's data

	transport *http.Transport
}

// Alias returns the environment variable that names the server for mc and objstore migrate.
func (s Server) Alias(name string) string {
	return "MC_HOST_" + name + "=" + strings.Replace(s.URL, "://", "://"+s.AccessKey+":"+s.SecretKey+"@", 1)
}

// Keys returns the environment variables that hold the key.
func (s Server) Keys() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey}
}

// Connect returns a client. Without keys it is anonymous.
func (r *Rig) Connect(url, accessKey, secretKey string) Server {
	return r.ConnectTLS(url, nil, accessKey, secretKey)
}

// ConnectTLS is Connect for a server with a certificate, which may be nil.
func (r *Rig) ConnectTLS(url string, cert *testcluster.Certificate, accessKey, secretKey string) Server {
	scheme, host, _ := strings.Cut(url, "://")
	transport := cert.Transport()
	transport.DisableCompression, transport.MaxIdleConnsPerHost = true, 64
	transport.IdleConnTimeout = 10 * time.Second // before a server closes it under a request
	c, err := minio.New(host, &minio.Options{Secure: scheme == "https", Transport: transport,
		Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: "us-east-1"})
	r.Check(err)
	return Server{Client: c, URL: url, AccessKey: accessKey, SecretKey: secretKey, transport: transport}
}

// MinIO describes a MinIO server.
type MinIO struct {
	Drives string // such as {1...4}; empty for one
	TLS    bool   // it serves HTTPS, behind a plain HTTP proxy
	Env    []string
}

// MinIOKMS gives MinIO a master key of this name.
func MinIOKMS(name string) string {
	return "MINIO_KMS_SECRET_KEY=" + name + ":" + base64.StdEncoding.EncodeToString(Noise(32))
}

// StartMinIO runs MinIO until the test ends.
func (r *Rig) StartMinIO(m MinIO) Server {
	dir := r.TempDir()
	host := testcluster.MustReserve(r.T).Host(1)
	addr := fmt.Sprintf("%s:%d", host, testcluster.BasePort)
	endpoint, args := "http://"+addr, []string{"server", "--quiet", "--address", addr}
	if m.TLS {
		cert := testcluster.NewCertificate(r.T, host)
		endpoint, args = r.WithoutTLS("https://"+addr, cert), append(args, "--certs-dir", filepath.Dir(cert.File))
	}
	s := r.Connect(endpoint, "minio-root", rand.Text())
	s.Dir = dir + "/data"
	cmd := exec.Command(r.Tool("minio"), append(args, s.Dir+m.Drives)...)
	cmd.Env = append([]string{"HOME=" + dir,
		"MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off"}, m.Env...)
	p, err := testcluster.StartProcess(cmd, dir+"/log")
	r.Check(err)
	r.Cleanup(p.Kill)
	r.Check(testcluster.Poll(r.Context(), patience.Limit, "MinIO", func() error {
		r.Check(p.Err())
		_, err := s.ListBuckets(r.Context())
		return err
	}))
	return s
}

// StartCluster runs a dev cluster of one node until the test ends.
func (r *Rig) StartCluster(env ...string) (*testcluster.Dev, Server) {
	d := testcluster.Start(r.T, &testcluster.Dev{Args: []string{"--nodes", "1"},
		Env: testcluster.Settings(append(env, "OBJ_RETRY_DEADLINE=1m")...)})
	return d, r.Connect(d.Nodes[0].S3, d.AccessKey, d.SecretKey)
}
