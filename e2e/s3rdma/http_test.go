package s3rdma

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
)

// hangs is when a request has no answer any more. What a client waits for is judged by the time that the answer took.
const hangs = 5 * time.Minute

// answer is what a client looks at.
type answer struct {
	status                     int
	reply, count, etag, ranged string
	header                     http.Header
	body                       []byte
	took                       patience.Span
}

func (a answer) bytes() int {
	n, err := strconv.Atoi(a.count)
	if err != nil {
		return -1
	}
	return n
}

func (a answer) String() string {
	return fmt.Sprintf("status %d, reply %q, bytes %q, ETag %q, Content-Range %q, body %.300q, %v", a.status, a.reply, a.count, a.etag, a.ranged, a.body, a.took.Wall)
}

func (a answer) is(reply ...string) bool { return slices.Contains(reply, a.reply) }

// raw sends a request as a foreign client would: headers are "name", "value", … and all signed. from is this side's
// address.
func (c *cluster) raw(ctx context.Context, i int, from, method, path, query, hash string, headers ...string) (answer, error) {
	return c.rawBody(ctx, i, from, method, path, query, hash, nil, headers...)
}

func (c *cluster) rawBody(ctx context.Context, i int, from, method, path, query, hash string, body []byte, headers ...string) (answer, error) {
	return c.rawAfter(ctx, i, from, "", method, path, query, hash, body, headers...)
}

// after is raw behind a text that the connection begins with; it returns the status alone.
func (c *cluster) after(i int, from, text, method, path string, headers ...string) (int, error) {
	a, err := c.rawAfter(context.Background(), i, from, text, method, path, "", sigv4.UnsignedPayload, nil, headers...)
	return a.status, err
}

func (c *cluster) rawAfter(ctx context.Context, i int, from, first, method, path, query, hash string, body []byte, headers ...string) (answer, error) {
	host := c.nodes[i].addr + ":9000"
	target := "http://" + host + path
	if query != "" {
		target += "?" + query
	}
	headers = append([]string{testclient.HashHeader, hash}, headers...)
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := d.DialContext(ctx, network, addr)
		if err == nil && first != "" {
			_, err = io.WriteString(conn, first)
		}
		return conn, err
	}
	cl := testclient.Client{AccessKey: c.accessKey, SecretKey: c.secretKey,
		HTTP: &http.Client{Timeout: hangs, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}}}
	clock := patience.Start()
	resp, err := cl.Do(ctx, method, target, body, headers...)
	return answer{status: resp.Status, reply: resp.Header.Get("x-amz-rdma-reply"), count: resp.Header.Get("x-amz-rdma-bytes-transferred"),
		etag: resp.ETag(), ranged: resp.Header.Get("Content-Range"), header: resp.Header, body: resp.Body, took: clock.Elapsed()}, err
}

// unsigned sends a PUT whose token came after the signature.
func (c *cluster) unsigned(host, token, hash string) (answer, error) {
	r, err := http.NewRequest(http.MethodPut, "http://"+host+"/bucket/key", nil)
	if err != nil {
		return answer{}, err
	}
	cl := testclient.Client{AccessKey: c.accessKey, SecretKey: c.secretKey, HTTP: &http.Client{Timeout: hangs}}
	cl.Sign(r, hash)
	r.Header.Set("X-Amz-Rdma-Token", token)
	resp, err := cl.Send(r)
	return answer{status: resp.Status, reply: resp.Header.Get("x-amz-rdma-reply"), body: resp.Body}, err
}

// do is raw with what most requests have, for tests that expect an answer.
func (c *cluster) do(method, path, token string, headers ...string) answer {
	c.t.Helper()
	if token != "" {
		headers = append([]string{"x-amz-rdma-token", token}, headers...)
	}
	a, err := c.raw(context.Background(), 0, clientAddr, method, path, "", sigv4.UnsignedPayload, headers...)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	return a
}

func (c *cluster) token(b *client.Buffer, offset, n int) string {
	c.t.Helper()
	s, err := b.Token(offset, n)
	if err != nil {
		c.t.Fatal(err)
	}
	return s
}

// put stores a body over HTTP.
func (c *cluster) put(key string, body []byte) {
	c.t.Helper()
	a, err := c.rawBody(context.Background(), 0, clientAddr, "PUT", "/bucket/"+key, "", sigv4.UnsignedPayload, body)
	if err != nil || a.status != 200 {
		c.t.Fatalf("PUT %s over HTTP: %v, %v", key, a, err)
	}
}

// get reads a body over HTTP.
func (c *cluster) get(i int, key string) (int, []byte) {
	c.t.Helper()
	a, err := c.raw(context.Background(), i, clientAddr, "GET", "/bucket/"+key, "", sigv4.EmptyPayload)
	if err != nil {
		c.t.Fatal(err)
	}
	return a.status, a.body
}

func (c *cluster) absent(key string) {
	c.t.Helper()
	if status, _ := c.get(0, key); status != 404 {
		c.t.Errorf("GET of %s, which was never stored: %d, expected 404", key, status)
	}
}
