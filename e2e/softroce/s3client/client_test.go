package s3client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testwait"
)

func (n *node) config() client.Config {
	return client.Config{Endpoint: endpoint(), AccessKey: n.accessKey, SecretKey: n.secretKey, Address: netip.MustParseAddr(clientAddr()),
		SmallPutsOverRDMA: true}
}

// client is one that moves bodies over connections, found without being told to; with plain, over HTTP.
func (n *node) client(t *testing.T, plain bool) *client.Client {
	t.Helper()
	cfg := n.config()
	cfg.HTTPOnly = plain
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if !plain && (c.NoRDMA() != nil || c.Transport() != client.TransportRC) {
		t.Fatalf("transport %s, %v; expected RC", c.Transport(), c.NoRDMA())
	}
	must.CloseAtCleanup(t, c)
	return c
}

func buffer(t *testing.T, c *client.Client, n int) *client.Buffer {
	t.Helper()
	b, err := c.Alloc(n)
	if err != nil {
		t.Fatal(err)
	}
	must.CloseAtCleanup(t, b)
	return b
}

// put stores a body over HTTP.
func (n *node) put(t *testing.T, key string, body []byte) {
	t.Helper()
	c := n.client(t, true)
	b := buffer(t, c, max(len(body), 1))
	copy(b.Bytes(), body)
	if _, err := c.Put(testwait.Context(t, time.Minute), "bucket", key, b, len(body)); err != nil {
		t.Fatal(err)
	}
}

func (n *node) bucket(t *testing.T) {
	t.Helper()
	c := n.client(t, true)
	testwait.AwaitWithin(t, readyLimit, "a bucket", func() error { return c.CreateBucket(t.Context(), "bucket") })
}

// answer is what a foreign client looks at.
type answer struct {
	status             int
	reply, count, etag string
	body               []byte
	took               time.Duration
}

func (a answer) String() string {
	return fmt.Sprintf("status %d, reply %q, bytes %q, ETag %q, body %.400q, %v", a.status, a.reply, a.count, a.etag, a.body, a.took)
}

// raw sends a request with a token as a program with its own HTTP would; from and to are addresses.
func (n *node) raw(t *testing.T, from, to, method, path, token string, headers ...string) answer {
	t.Helper()
	return n.send(t, from, to, method, path, sigv4.UnsignedPayload, nil, append([]string{"x-amz-rdma-token", token}, headers...)...)
}

func (n *node) send(t *testing.T, from, to, method, path, hash string, body []byte, headers ...string) answer {
	t.Helper()
	headers = append([]string{testclient.HashHeader, hash}, headers...)
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	cl := testclient.Client{AccessKey: n.accessKey, SecretKey: n.secretKey,
		HTTP: &http.Client{Transport: &http.Transport{DialContext: d.DialContext, DisableKeepAlives: true, DisableCompression: true}}}
	began := time.Now()
	resp, err := cl.Do(testwait.Context(t, 30*time.Second), method, "http://"+to+":9000"+path, body, headers...)
	if err != nil {
		t.Fatal(err)
	}
	return answer{resp.Status, resp.Header.Get("x-amz-rdma-reply"), resp.Header.Get("x-amz-rdma-bytes-transferred"),
		resp.ETag(), resp.Body, time.Since(began)}
}

func (n *node) absent(t *testing.T, key string) {
	t.Helper()
	a := n.send(t, clientAddr(), nodeAddr, "GET", "/bucket/"+key, sigv4.EmptyPayload, nil)
	if a.status != http.StatusNotFound {
		t.Errorf("GET of %s, which was never stored: %v, expected 404", key, a)
	}
}

// connect makes a connection whose tokens the test uses itself.
func connect(t *testing.T, c *client.Client) *client.Connection {
	t.Helper()
	k, err := c.Connect(testwait.Context(t, 30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	must.CloseAtCleanup(t, k)
	return k
}

func token(t *testing.T, k *client.Connection, b *client.Buffer, n int) string {
	t.Helper()
	s, err := k.Token(b, 0, n)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// What a victim moves, in bytes: at 32 Mbit/s a PUT takes 4 s, so that there is time to kill it; a GET is to be done within the
// node's deadline.
const (
	putSize = 16 << 20
	getSize = 8 << 20
)

// victim is a client in a process of its own: it puts bytes that are all 1, or gets them and looks at them.
func victim(ctx context.Context) error {
	var n node
	var method string
	if _, err := fmt.Sscan(os.Getenv(victimEnv), &method, &n.accessKey, &n.secretKey); err != nil {
		return err
	}
	c, err := client.New(n.config())
	if err != nil {
		return err
	}
	size := getSize
	if method == "PUT" {
		size = putSize
	}
	b, err := c.Alloc(size)
	if err != nil {
		return err
	}
	one := bytes.Repeat([]byte{1}, size)
	var res client.Result
	if method == "PUT" {
		copy(b.Bytes(), one)
		res, err = c.Put(ctx, "bucket", "dead", b, size)
	} else {
		res, err = c.Get(ctx, "bucket", "ones", b, 0, 0)
		if err == nil && !bytes.Equal(b.Bytes(), one) {
			err = errors.New("the bytes are wrong")
		}
	}
	if err == nil && !res.RDMA {
		err = errors.New("it did not go over RDMA")
	}
	return err
}

// startVictim starts one. Its output is in log.
func (n *node) startVictim(t *testing.T, method string) (cmd *exec.Cmd, log *bytes.Buffer) {
	t.Helper()
	cmd, log = exec.Command("/proc/self/exe"), &bytes.Buffer{}
	cmd.Env = append(os.Environ(), roleEnv+"=victim", fmt.Sprintf("%s=%s %s %s", victimEnv, method, n.accessKey, n.secretKey))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if cmd.ProcessState == nil {
			cmd.Process.Kill()
			cmd.Wait()
		}
	})
	return cmd, log
}
