package s3

import (
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/s3/auth/authtest"
)

func TestAPresignedURLWorksThroughACDN(t *testing.T) {
	s := startTeam(t)
	signed, err := awss3.NewPresignClient(s.sdk(s.root)).PresignGetObject(t.Context(),
		&awss3.GetObjectInput{Bucket: aws.String("bucket"), Key: aws.String("key")})
	s.check(signed, err)
	get := func(code string, headers ...string) answer {
		r := s.request(t, "GET", signed.URL[len(s.URL):], nil, headers...)
		for name, values := range signed.SignedHeader {
			r.Header[name] = values
		}
		return s.expectOf(code, r)
	}
	if a := get("(200)", "X-Amz-Cf-Id", "abc", "X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD"); string(a.body) != "data" {
		t.Errorf("read %q", a.body)
	}
	if a := get("AccessDenied", "X-Amz-Cf-Id", "abc", "X-Amz-Rdma-Token", rdmaToken); a.element("HeadersNotSigned") != "x-amz-rdma-token" {
		t.Errorf("the refusal names other headers: %s", a.body)
	}
}

func TestAPutWithoutALengthIsEmpty(t *testing.T) {
	ts := start(t, Config{})
	put := func(target, payload string, headers ...string) int {
		_, br := dial(t, ts, wireHead(t, ts, "PUT", target, payload, headers...)+"\r\n")
		res, err := http.ReadResponse(br, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}
	ts.expectOK(t, "PUT", "/bucket/k", "data")
	// Each of these shows that a body was meant.
	for _, status := range []int{
		put("/bucket/k", authtest.Hash([]byte("new"))),
		put("/bucket/k", "UNSIGNED-PAYLOAD", "Content-MD5", md5B64([]byte("new"))),
		put("/bucket/k", "UNSIGNED-PAYLOAD", "x-amz-checksum-crc32", crcB64([]byte("new"))),
		put("/bucket/k", "UNSIGNED-PAYLOAD", "x-amz-decoded-content-length", "3"),
		put("/bucket/k", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x-amz-decoded-content-length", "3"),
	} {
		if status != http.StatusBadRequest {
			t.Errorf("a lost body got %d", status)
		}
	}
	ts.expectContent(t, "/bucket/k", "data")
	for _, target := range []string{"/bucket/k", "/bucket/p?partNumber=1&uploadId=" + startUpload(t, ts, "p")} {
		if status := put(target, authtest.Hash(nil)); status != http.StatusOK {
			t.Errorf("%s: %d", target, status)
		}
	}
	ts.expectContent(t, "/bucket/k", "")
}

func TestAnAnnouncedBodyWithoutALengthIsRefused(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/k", "data")
	head := wireHead(t, ts, "PUT", "/bucket/k", "UNSIGNED-PAYLOAD")
	old := strings.Replace(head, "HTTP/1.1", "HTTP/1.0", 1)
	expect := func(want int, wire string) {
		_, br := dial(t, ts, wire)
		for status := http.StatusContinue; status != want; {
			res, err := http.ReadResponse(br, nil)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if status = res.StatusCode; status != want && status != http.StatusContinue {
				t.Fatalf("%q got %d, expected %d", wire, status, want)
			}
		}
	}
	removed := func(name, value string) string { // as by a proxy
		r := ts.request(t, "PUT", "/bucket/k", nil, name, value)
		signer().Sign(r, "UNSIGNED-PAYLOAD", name)
		r.Header.Del(name)
		var b strings.Builder
		_ = r.Header.Write(&b) // a Builder never fails
		return "PUT /bucket/k HTTP/1.1\r\nHost: " + r.Host + "\r\n" + b.String() + "\r\n"
	}
	for _, wire := range []string{
		removed("expect", "100-continue"),
		removed("transfer-encoding", "chunked"),
		old + "\r\nnew",
		old + "Transfer-Encoding: chunked\r\n\r\n3\r\nnew\r\n0\r\n\r\n",
		head + "Expect: 100-continue\r\n\r\n",
	} {
		expect(http.StatusLengthRequired, wire)
	}
	ts.expectContent(t, "/bucket/k", "data")
	for _, wire := range []string{old, head + "Expect: 100-continue\r\n"} {
		expect(http.StatusOK, wire+"Content-Length: 0\r\n\r\n")
	}
}

func TestABatchMayBeginWithAByteOrderMark(t *testing.T) {
	s := startTeam(t)
	s.expect(s.root, "(200)", postBatch, "\uFEFF"+s.encode(batchOf("key")))
}
