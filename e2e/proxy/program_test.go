package proxy

import (
	"fmt"
	"net"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

const haproxy, nginx = "haproxy", "nginx"

// The kernel gives the proxies' connections this source address, so it is the one to trust.
const proxySource = "127.0.0.1"

// eachProgram runs a test with HAProxy and with nginx.
func eachProgram(t *testing.T, test func(t *testing.T, program string)) {
	for _, program := range []string{haproxy, nginx} {
		t.Run(program, func(t *testing.T) { test(t, program) })
	}
}

// setup is what an operator fills into a shipped file.
type setup struct {
	program, scheme string   // select the file
	nodes           []string // S3 URLs, repeated to fill the file's four; the console is on the next port
	ca              string   // the file that verifies nodes with HTTPS
	outerProxy      bool     // another proxy stands in front
}

// proxy is a running HAProxy or nginx.
type proxy struct {
	s3, console string // URLs
	certificate *testcluster.Certificate
}

// replace replaces each old text with the new one after it. Every old text must occur.
func replace(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(text, pair[0]) {
			t.Fatalf("%q is not in:\n%s", pair[0], text)
		}
		text = strings.ReplaceAll(text, pair[0], pair[1])
	}
	return text
}

// start runs a shipped file until the test ends. It changes only addresses, paths and the account,
// and follows the file's comments.
func start(t *testing.T, s setup) *proxy {
	t.Helper()
	testenv.RequireE2E(t)
	program := testenv.AppTool(t, "proxies/"+s.program)
	host := testcluster.MustReserve(t).Host(1)
	ports := []string{fmt.Sprint(host, ":", testcluster.BasePort), fmt.Sprint(host, ":", testcluster.BasePort+1)}
	p := &proxy{s3: s.scheme + "://" + ports[0], console: s.scheme + "://" + ports[1]}
	if s.scheme == "https" {
		p.certificate = testcluster.NewCertificate(t, host)
	} else {
		ports = ports[:1]
	}
	args := haproxyArgs
	if s.program == nginx {
		args = nginxArgs
	}
	cmd := exec.Command(program, args(t, s, p.certificate, ports)...)
	cmd.Env = []string{"LD_LIBRARY_PATH=" + testenv.AppTool(t, "proxies/lib")}
	process, err := testcluster.StartProcess(cmd, filepath.Join(t.TempDir(), "log"))
	must.Succeed(t, err)
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", s.program, testcluster.Tail(process.Output()))
		}
	})
	testwait.Await(t, s.program, func() error {
		must.Succeed(t, process.Err())
		for _, port := range ports {
			conn, err := net.Dial("tcp", port)
			if err != nil {
				return err
			}
			conn.Close()
		}
		return nil
	})
	return p
}

// withNodes returns a shipped file with the nodes filled in.
func (s setup) withNodes(t *testing.T, extension string) string {
	text := string(must.ReadFile(t, filepath.Join("../../deploy", s.program, s.scheme+extension)))
	for i := range 4 {
		u, err := url.Parse(s.nodes[i%len(s.nodes)])
		must.Succeed(t, err)
		port, err := strconv.Atoi(u.Port())
		must.Succeed(t, err)
		name := fmt.Sprintf("n%d.example.net", i+1)
		text = strings.ReplaceAll(replace(t, text, name+":9000", u.Host), name+":9001", fmt.Sprint(u.Hostname(), ":", port+1))
	}
	if strings.Contains(text, "example.net:") {
		t.Fatalf("a node is left in:\n%s", text)
	}
	return text
}

func haproxyArgs(t *testing.T, s setup, cert *testcluster.Certificate, ports []string) []string {
	// Without maxconn, HAProxy sizes its tables by the limit of open files, which can be a billion.
	text := replace(t, s.withNodes(t, ".cfg"), "  user haproxy\n  group haproxy\n", "  maxconn 200\n", "bind :9000", "bind "+ports[0])
	if cert != nil {
		pem := must.TempFile(t, string(must.ReadFile(t, cert.File))+string(must.ReadFile(t, cert.KeyFile)))
		text = replace(t, text, "bind :9001", "bind "+ports[1], "/etc/haproxy/objstore.pem", pem)
	}
	if s.ca != "" {
		text = replace(t, text, "  default-server ", "  default-server ssl verify required ca-file "+s.ca+" ")
	}
	if s.outerProxy {
		text = replace(t, text, "#acl outer_proxy src 192.0.2.10", "acl outer_proxy src "+proxySource)
	}
	return []string{"-db", "-f", must.TempFile(t, text)}
}

// nginxMain stands for a distribution's nginx.conf, which may turn compression on.
const nginxMain = `daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; scgi_temp_path .; uwsgi_temp_path .;
  access_log off;
  gzip on;
  include %s;
}`

func nginxArgs(t *testing.T, s setup, cert *testcluster.Certificate, ports []string) []string {
	text := replace(t, s.withNodes(t, ".conf"), "listen 9000", "listen "+ports[0])
	if cert != nil {
		text = replace(t, text, "listen 9001", "listen "+ports[1], "/etc/nginx/objstore.crt", cert.File, "/etc/nginx/objstore.key", cert.KeyFile)
	}
	if s.ca != "" {
		text = replace(t, text, "proxy_pass http://", "proxy_pass https://", "#proxy_ssl_", "proxy_ssl_",
			"/etc/nginx/nodes-ca.pem", s.ca, "proxy_ssl_name s3.example.net", `proxy_ssl_name "objstore test"`)
	}
	if s.outerProxy {
		text = replace(t, text, "#192.0.2.10", proxySource)
	}
	main := must.TempFile(t, fmt.Sprintf(nginxMain, must.TempFile(t, text)))
	return []string{"-p", t.TempDir(), "-c", main}
}
