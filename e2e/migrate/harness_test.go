package migrate

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// server is an S3 endpoint with its root key, and a client that uses the key.
type server struct {
	*minio.Client
	url, accessKey, secretKey string
	dir                       string // of MinIO's data
}

// rig is a source and a destination. mc and objstore migrate know them as "old" and "new".
type rig struct {
	*testing.T
	old, new    server
	cluster     *testcluster.Dev
	home        string // the home and working folder of commands
	minioDrives string // such as {1...4}; empty for one
	minioTLS    bool   // MinIO serves HTTPS, behind a proxy
}

// newRig starts MinIO, with more environment variables if given, and a cluster of one node.
func newRig(t *testing.T, minioEnv ...string) *rig {
	r := &rig{T: t, home: t.TempDir()}
	r.old = r.startMinIO(minioEnv...)
	r.cluster, r.new = r.startCluster()
	return r
}

// with returns the same servers for a subtest.
func (r *rig) with(t *testing.T) *rig {
	sub := *r
	sub.T = t
	return &sub
}

func (r *rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// tool returns the path of a program that scripts/test-apps-tools installs.
func (r *rig) tool(name string) string {
	cache, err := os.UserCacheDir()
	r.check(err)
	path := filepath.Join(cache, "objstore-e2e", "apps", "conda", "bin", name)
	if _, err := os.Stat(path); err != nil {
		testenv.Missing(r, "%v; run scripts/test-apps-tools", err)
	}
	return path
}

// connect returns a client. Without keys it is anonymous.
func (r *rig) connect(url, accessKey, secretKey string) server {
	c, err := minio.New(strings.TrimPrefix(url, "http://"), &minio.Options{
		Creds: credentials.NewStaticV4(accessKey, secretKey, ""), Region: "us-east-1"})
	r.check(err)
	return server{Client: c, url: url, accessKey: accessKey, secretKey: secretKey}
}

func (r *rig) startMinIO(env ...string) server {
	dir := r.TempDir()
	host := testcluster.MustReserve(r.T).Host(1)
	addr := fmt.Sprintf("%s:%d", host, testcluster.BasePort)
	endpoint, args := "http://"+addr, []string{"server", "--quiet", "--address", addr}
	if r.minioTLS {
		cert := testcluster.NewCertificate(r.T, host)
		endpoint, args = r.withoutTLS("https://"+addr, cert), append(args, "--certs-dir", filepath.Dir(cert.File))
	}
	s := r.connect(endpoint, "minio-root", rand.Text())
	s.dir = dir + "/data"
	cmd := exec.Command(r.tool("minio"), append(args, s.dir+r.minioDrives)...)
	cmd.Env = append([]string{"HOME=" + dir,
		"MINIO_ROOT_USER=" + s.accessKey, "MINIO_ROOT_PASSWORD=" + s.secretKey,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off"}, env...)
	p, err := testcluster.StartProcess(cmd, dir+"/log")
	r.check(err)
	r.Cleanup(p.Kill)
	r.check(testcluster.Poll(r.Context(), patience.Limit, "MinIO", func() error {
		r.check(p.Err())
		_, err := s.ListBuckets(r.Context())
		return err
	}))
	return s
}

func (r *rig) startCluster(env ...string) (*testcluster.Dev, server) {
	d := testcluster.Start(r.T, &testcluster.Dev{Args: []string{"--nodes", "1"},
		Env: testcluster.Settings(append(env, "OBJ_RETRY_DEADLINE=1m")...)})
	return d, r.connect(d.Nodes[0].S3, d.AccessKey, d.SecretKey)
}

func (r *rig) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.Context(), program, args...)
	cmd.Dir, cmd.SysProcAttr = r.home, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = []string{"HOME=" + r.home, "PATH=" + os.Getenv("PATH"), "MC_UPDATE=off"}
	for alias, s := range map[string]server{"old": r.old, "new": r.new} {
		withKeys := strings.Replace(s.url, "://", "://"+s.accessKey+":"+s.secretKey+"@", 1)
		cmd.Env = append(cmd.Env, "MC_HOST_"+alias+"="+withKeys)
	}
	return cmd
}

// run requires an exit status, and returns the standard output and the standard error.
func (r *rig) run(status int, cmd *exec.Cmd) (stdout, stderr string) {
	r.Helper()
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != status {
		r.Fatalf("%q: %v, want status %d\n%.6000s\n%s", cmd.Args[1:], err, status, &out, &errs)
	}
	return out.String(), errs.String()
}

// mc runs mc, which must succeed, and returns its output.
func (r *rig) mc(args ...string) string {
	r.Helper()
	out, _ := r.run(0, r.command(r.tool("mc"), args...))
	return out
}

func (r *rig) migrateCommand(flags ...string) *exec.Cmd {
	args := append([]string{"migrate", "old", "--dir", r.cluster.Dir}, flags...)
	return r.command(r.cluster.Binary, args...)
}

// migrate runs objstore migrate, requires an exit status, and returns the report.
func (r *rig) migrate(status int, flags ...string) string {
	r.Helper()
	out, _ := r.run(status, r.migrateCommand(flags...))
	return out
}
