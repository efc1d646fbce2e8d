package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// eachFile runs a test with each shipped file in front of the nodes.
func eachFile(t *testing.T, nodes []string, test func(t *testing.T, p *proxy)) {
	eachProgram(t, func(t *testing.T, program string) {
		for _, scheme := range []string{"http", "https"} {
			t.Run(scheme, func(t *testing.T) { test(t, start(t, setup{program: program, scheme: scheme, nodes: nodes})) })
		}
	})
}

func TestBoto3WorksThroughEachFile(t *testing.T) {
	t.Parallel()
	python := testcluster.Python(t, "boto3")
	s := startStore(t, 1, false, trusted)
	eachFile(t, []string{s.node.S3()}, func(t *testing.T, p *proxy) {
		args := []string{"testdata/client.py", p.s3, accessKey, secretKey}
		if p.certificate != nil {
			args = append(args, p.certificate.File)
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
		defer cancel()
		cmd := exec.CommandContext(ctx, python, args...)
		cmd.Env = []string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true"}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	})
}

// nginx answers Expect itself, and removes the header.
func TestASignedExpectHeaderPassesEachFile(t *testing.T) {
	t.Parallel()
	s := startStore(t, 1, false, trusted)
	eachFile(t, []string{s.node.S3()}, func(t *testing.T, p *proxy) {
		p.from(s.client).signed(t, "PUT", "/open/expect", p.s3, "expect", "100-continue").expect(t, 200)
		p.from(s.client).send(t, "GET", "/open/expect", "").expect(t, 200, p.s3)
	})
}

// fakeNode returns the URL of a server that has a readiness probe, and leaves the rest to serve.
func fakeNode(t *testing.T, ready int, serve http.HandlerFunc) string {
	node := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/-/ready" {
			w.WriteHeader(ready)
			return
		}
		serve(w, r)
	}))
	// HAProxy checks the console's port too, which must not be another program's.
	listener, err := net.Listen("tcp", fmt.Sprint(testcluster.MustReserve(t).Host(1), ":", testcluster.BasePort))
	must.Succeed(t, errors.Join(err, node.Listener.Close()))
	node.Listener = listener
	node.Start()
	t.Cleanup(node.Close)
	return node.URL
}

// Each side sends the rest of its body only when the other has seen the start.
func TestBodiesStreamThroughEachFile(t *testing.T) {
	t.Parallel()
	const half = 2 << 20
	uploadSeen, downloadSeen := make(chan struct{}, 1), make(chan struct{}, 1)
	node := fakeNode(t, 200, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.CopyN(io.Discard, r.Body, 1) // a failure shows in the count
		uploadSeen <- struct{}{}
		n, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, "start ")
		_ = http.NewResponseController(w).Flush() // a failure shows in the client's read
		select {
		case <-downloadSeen:
			fmt.Fprint(w, n+1)
		case <-r.Context().Done():
		}
	})
	eachFile(t, []string{node}, func(t *testing.T, p *proxy) {
		ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
		defer cancel()
		zeros := strings.Repeat("0", half)
		r, err := http.NewRequestWithContext(ctx, http.MethodPut, p.s3+"/bucket/key",
			io.MultiReader(strings.NewReader(zeros), waitFor{ctx.Done(), uploadSeen}, strings.NewReader(zeros)))
		must.Succeed(t, err)
		r.ContentLength = 2 * half
		answer, err := p.from(proxySource).Do(r)
		must.Succeed(t, err)
		defer answer.Body.Close()
		_, err = io.CopyN(io.Discard, answer.Body, int64(len("start ")))
		must.Succeed(t, err)
		downloadSeen <- struct{}{}
		if rest, err := io.ReadAll(answer.Body); err != nil || string(rest) != fmt.Sprint(2*half) {
			t.Errorf("%s: %q, %v", answer.Status, rest, err)
		}
	})
}

// waitFor is an empty reader that waits for an event.
type waitFor struct{ timeout, event <-chan struct{} }

func (w waitFor) Read([]byte) (int, error) {
	select {
	case <-w.event:
		return 0, io.EOF
	case <-w.timeout:
		return 0, errors.New("the start of the body did not reach the node")
	}
}

func TestEachFileSkipsNodesThatAreDown(t *testing.T) {
	t.Parallel()
	down := fmt.Sprint("http://", testcluster.MustReserve(t).Host(1), ":", testcluster.BasePort)
	up := fakeNode(t, 200, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
	eachFile(t, []string{down, up, up, up}, func(t *testing.T, p *proxy) {
		for range 12 {
			p.from(proxySource).send(t, "PUT", "/bucket/key", "data").expect(t, 200, "data")
		}
	})
}

func TestHAProxySkipsNodesThatAreNotReady(t *testing.T) {
	t.Parallel()
	ready := fakeNode(t, 200, func(http.ResponseWriter, *http.Request) {})
	notReady := fakeNode(t, 503, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	for _, scheme := range []string{"http", "https"} {
		p := start(t, setup{program: haproxy, scheme: scheme, nodes: []string{notReady, ready, ready, ready}})
		testwait.Await(t, "12 answers from ready nodes", func() error {
			for range 12 {
				if r := p.from(proxySource).send(t, "GET", "/bucket/key", ""); r.StatusCode != http.StatusOK {
					return errors.New(r.Status)
				}
			}
			return nil
		})
	}
}
