package s3rdma

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/s3/rdma"
)

// known is how a known client asks and what it takes for done.
type known struct {
	name         string
	headers      []string // besides the token, of every request
	hash         string
	suffix       bool // appends its window to the token
	descriptor   bool // sends the three X-CuObj-* headers instead of x-amz-rdma-token
	alwaysRanges bool
	put, get     func(a answer, n int) bool
}

func knownClients() []known {
	put := func(a answer, _ int) bool {
		return a.status == 200 && a.etag != "" || a.etag == "" && a.is("200", "204")
	}
	get := func(a answer, n int) bool { return a.is("200", "206") && a.bytes() == n && n > 0 }
	octets := []string{"content-type", "application/octet-stream"}
	return []known{
		{name: "minio-cpp, minio-go and minio-py", headers: octets, hash: sigv4.UnsignedPayload, put: put, get: get},
		{name: "minio-cpp before 0.5 and early minio-rs", headers: octets, hash: sigv4.UnsignedPayload, suffix: true, put: put, get: get},
		{name: "minio-rs", hash: sigv4.UnsignedPayload, put: func(a answer, n int) bool { return put(a, n) && a.is("200", "204") }, get: get},
		{name: "elbencho and NIXL", hash: sigv4.UnsignedPayload, put: func(a answer, _ int) bool { return a.status == 200 && a.etag != "" }, get: get},
		{name: "NVIDIA's multi-storage-client", hash: sigv4.UnsignedPayload,
			put: func(a answer, _ int) bool { return a.status == 200 && a.etag != "" && a.is("", "200", "204") },
			get: func(a answer, n int) bool {
				return (a.status == 200 && a.is("200") || a.status == 206 && a.is("206")) && a.bytes() == n
			}},
		{name: "aws-c-s3 with NVIDIA's changes", hash: sigv4.UnsignedPayload,
			put: func(a answer, _ int) bool {
				return a.status/100 == 2 && a.is("200", "204", "206") && len(a.body) == 0 && a.header.Get("Content-Length") == "0"
			},
			get: func(a answer, n int) bool {
				return a.status/100 == 2 && a.is("200", "204", "206") && len(a.body) == 0 && a.header.Get("Content-Length") == "0" && a.bytes() == n
			}},
		{name: "Cloudian's aws-sdk-cpp", hash: sigv4.UnsignedPayload, alwaysRanges: true, put: func(a answer, _ int) bool { return a.is("200") },
			get: func(a answer, n int) bool { return a.is("200", "204", "206") && a.ranged != "" && a.bytes() == n }},
		{name: "NooBaa's s3perf", hash: sigv4.UnsignedPayload, headers: []string{"x-amz-rdma-agent", "cuobj"},
			put: func(a answer, n int) bool { return strings.HasPrefix(a.reply, "2") && a.bytes() == n },
			get: func(a answer, n int) bool { return strings.HasPrefix(a.reply, "2") && a.bytes() == n }},
		{name: "versitygw's cuobjtest", hash: sigv4.EmptyPayload, descriptor: true,
			put: func(a answer, n int) bool { return a.is("200", "204") && a.bytes() == n },
			get: func(a answer, n int) bool { return a.is("200", "204", "206") && a.bytes() == n }},
	}
}

func TestEveryKnownClientIsServedAsItExpects(t *testing.T) {
	r := testrand.Stream(t)
	c := start(t, 1)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	const n = 3<<20 + 17
	b := c.buffer(cl, n)
	for _, k := range knownClients() {
		t.Run(k.name, func(t *testing.T) {
			body := random(r, n)
			copy(b.Bytes(), body)
			token := c.token(b, 0, n)
			if k.suffix {
				token += ":" + token[:16] + ":00000000" + token[17:25]
			}
			ask := func(method string, more ...string) answer {
				headers := []string{"x-amz-rdma-token", token}
				if k.descriptor {
					headers = descriptorHeaders(t, token)
				}
				headers = slices.Concat(headers, k.headers, more)
				a, err := c.raw(context.Background(), 0, clientAddr, method, "/bucket/key", "", k.hash, headers...)
				if err != nil {
					t.Fatal(err)
				}
				return a
			}
			if a := ask("PUT"); !k.put(a, n) {
				t.Fatalf("it does not take the PUT for done: %v", a)
			}
			if status, got := c.get(0, "key"); status != 200 || !bytes.Equal(got, body) {
				t.Fatalf("over HTTP the object is %d with %d bytes, not what was put", status, len(got))
			}
			ranges := []string{"bytes=100-1000099"}
			if k.alwaysRanges {
				ranges = append(ranges, "bytes=0-"+strconv.Itoa(n-1))
			} else {
				ranges = append(ranges, "")
			}
			for _, rng := range ranges {
				clear(b.Bytes())
				from, size, more := 0, n, []string(nil)
				if rng == ranges[0] {
					from, size = 100, 1_000_000
				}
				if rng != "" {
					more = []string{"range", rng}
				}
				a := ask("GET", more...)
				if !k.get(a, size) {
					t.Fatalf("range %q: it does not take the GET for done: %v", rng, a)
				}
				if !bytes.Equal(b.Bytes()[:size], body[from:from+size]) || len(bytes.TrimLeft(b.Bytes()[size:], "\x00")) > 0 {
					t.Fatalf("range %q: memory does not hold exactly what was asked for", rng)
				}
			}
		})
	}
}

// descriptorHeaders names memory as versitygw 1.8.0's client does.
func descriptorHeaders(t *testing.T, token string) []string {
	t.Helper()
	parsed, err := rdma.ParseToken(token)
	must.Succeed(t, err)
	return []string{"x-cuobj-rdma-descr", token, "x-cuobj-content-length", strconv.Itoa(int(parsed.Size)),
		"x-cuobj-remote-buf-start", strconv.FormatUint(parsed.Addr, 10)}
}

func TestADescriptorObeysTheAddressRuleAndStaysOutOfTheLog(t *testing.T) {
	c := start(t, 1, "OBJ_LOG_LEVEL=debug")
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	token := c.token(c.buffer(cl, 4096), 0, 4096)
	headers := descriptorHeaders(t, token)
	put := func(from string, headers []string, status int) {
		t.Helper()
		if a, err := c.raw(t.Context(), 0, from, "PUT", "/bucket/key", "", sigv4.EmptyPayload, headers...); err != nil || a.status != status {
			t.Errorf("from %s: %v, %v, expected %d", from, a, err, status)
		}
	}
	put(mismatched, headers, 403)
	put(clientAddr, slices.Replace(slices.Clone(headers), 3, 4, "4095"), 400)
	put(clientAddr, headers[:4], 501)
	c.absent("key")
	put(clientAddr, headers, 200)
	if log := c.nodes[0].said(); strings.Contains(log, token[:34]) || strings.Contains(log, headers[5]) {
		t.Errorf("the log shows the buffer's address or key:\n%s", log)
	}
}
