package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

const accessKey, secretKey = "proxytestroot", "proxy-test-secret-key"

// store is a cluster with a bucket for each kind of policy. Each has the object "key".
type store struct {
	testcluster.Cluster
	node             *testcluster.Node // the first
	client, internal string            // addresses of a client outside the internal network, and of one in it
	auditLog         string
}

func startStore(t *testing.T, nodes int, https bool, env ...string) *store {
	t.Helper()
	network := testcluster.MustReserve(t)
	s := &store{client: network.Host(100), internal: network.Host(101), auditLog: filepath.Join(t.TempDir(), "audit.log")}
	for i := range nodes {
		n := &testcluster.Node{Name: fmt.Sprint("n", i+1), Binary: testcluster.MustBinary(t), Host: network.Host(i + 1), Port: testcluster.BasePort,
			Dirs: []string{filepath.Join(t.TempDir(), "drive")},
			Env: append(testcluster.Settings("OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_RETRY_DEADLINE=1m", "OBJ_ACCESS_LOG=on",
				"OBJ_ROOT_ACCESS_KEY="+accessKey, "OBJ_ROOT_SECRET_KEY="+secretKey, "OBJ_AUDIT_LOG="+s.auditLog), env...)}
		if https {
			n.TLS = testcluster.NewCertificate(t, n.Host)
		}
		s.Nodes = append(s.Nodes, n)
	}
	s.node = s.Nodes[0]
	testcluster.Manage(t, s)
	must.Succeed(t, s.Form(t.Context()))

	const allow = `{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::BUCKET/*"%s}`
	allowIf := func(condition string) string { return fmt.Sprintf(allow, `, "Condition": `+condition) }
	denyIf := func(condition string) string {
		return fmt.Sprintf(allow, "") + "," + strings.Replace(allowIf(condition), "Allow", "Deny", 1)
	}
	fromClient := fmt.Sprintf(`{"IpAddress": {"aws:SourceIp": "%s/32"}}`, s.client)
	for bucket, statements := range map[string]string{
		"open":         fmt.Sprintf(allow, ""),
		"internal":     allowIf(fmt.Sprintf(`{"IpAddress": {"aws:SourceIp": ["127.0.0.0/24", "%s/32"]}}`, s.internal)),
		"allow-client": allowIf(fromClient),
		"deny-client":  denyIf(fromClient),
		"tls-only":     denyIf(`{"Bool": {"aws:SecureTransport": "false"}}`),
	} {
		root := s.direct(s.internal)
		root.signed(t, "PUT", "/"+bucket, "").expect(t, 200)
		root.signed(t, "PUT", "/"+bucket+"/key", "data").expect(t, 200)
		root.signed(t, "PUT", "/"+bucket+"?policy=", `{"Version": "2012-10-17", "Statement": [`+strings.ReplaceAll(statements, "BUCKET", bucket)+"]}").expect(t, 204)
	}
	return s
}

// admin runs an objstore admin command, and returns its output.
func (s *store) admin(t *testing.T, args ...string) string {
	t.Helper()
	if !slices.Contains(args, "--endpoint") {
		args = append(args, "--endpoint", s.node.Admin())
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.node.Binary, append([]string{"admin"}, args...)...)
	cmd.Env = append(testcluster.Environ(), "AWS_ACCESS_KEY_ID="+accessKey, "AWS_SECRET_ACCESS_KEY="+secretKey)
	return testcluster.MustRun(t, cmd)
}

// awaitLine waits until a line of a file has all the texts.
func (s *store) awaitLine(t *testing.T, file string, texts ...string) {
	t.Helper()
	must.Succeed(t, s.Await(t.Context(), fmt.Sprintf("a line with %q", texts), func() error {
		log := string(must.ReadFile(t, file))
		for line := range strings.Lines(log) {
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
				return nil
			}
		}
		return fmt.Errorf("the file ends with:\n%s", testcluster.Tail(log))
	}))
}

// client sends requests to one endpoint, from one address.
type client struct {
	*http.Client
	endpoint string
}

func newClient(endpoint string, cert *testcluster.Certificate, from string) client {
	transport := cert.Transport()
	transport.DisableKeepAlives = true
	transport.DialContext = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).DialContext
	return client{&http.Client{Transport: transport, Timeout: patience.Limit,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, endpoint}
}

func (s *store) direct(from string) client { return newClient(s.node.S3(), s.node.TLS, from) }
func (p *proxy) from(from string) client   { return newClient(p.s3, p.certificate, from) }

type response struct {
	*http.Response
	body string
}

// send sends a request without a signature. headers are names and values.
func (c client) send(t *testing.T, method, target, body string, headers ...string) response {
	t.Helper()
	return c.signedBy(t, testclient.Client{}, method, target, body, headers...)
}

func (c client) signedBy(t *testing.T, signer testclient.Client, method, target, body string, headers ...string) response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, c.endpoint+target, strings.NewReader(body))
	must.Succeed(t, err)
	for header := range slices.Chunk(headers, 2) {
		r.Header.Add(header[0], header[1])
	}
	hash := sigv4.UnsignedPayload
	if body == "" {
		hash = sigv4.EmptyPayload
	}
	signer.Sign(r, hash)
	answer, err := c.Do(r)
	must.Succeed(t, err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	must.Succeed(t, err)
	return response{answer, string(text)}
}

// signed sends a request as root, and signs all its headers.
func (c client) signed(t *testing.T, method, target, body string, headers ...string) response {
	t.Helper()
	return c.signedBy(t, testclient.Client{AccessKey: accessKey, SecretKey: secretKey}, method, target, body, headers...)
}

// expect requires a status, and texts in the body.
func (r response) expect(t *testing.T, status int, texts ...string) response {
	t.Helper()
	if r.StatusCode != status || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(r.body, text) }) {
		t.Fatalf("%s %s with %q: want %d with %q, got %s\n%s", r.Request.Method, r.Request.URL, r.Request.Header, status, texts, r.Status, r.body)
	}
	return r
}
