package s3

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	miniosigner "github.com/minio/minio-go/v7/pkg/signer"

	"objstore/s3/auth"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

// v2Credential returns the query that presigns canonical, which is the x-amz-* lines and the resource.
func v2Credential(method, canonical string) string {
	const expires = "99999999999"
	mac := hmac.New(sha1.New, []byte(testSecret))
	mac.Write([]byte(method + "\n\n\n" + expires + "\n" + canonical))
	return url.Values{"AWSAccessKeyId": {testKey}, "Expires": {expires}, "Signature": {base64.StdEncoding.EncodeToString(mac.Sum(nil))}}.Encode()
}

func TestSigV2URLRefusesAddedHeaders(t *testing.T) {
	ts := start(t, Config{SigV2: true})
	ts.do(t, http.MethodPut, "/bucket/secret", []byte("secret"))
	link := "/bucket/k?" + v2Credential(http.MethodPut, "/bucket/k")
	for _, name := range []string{"x-amz-copy-source", "X-AMZ-Copy-Source", "x%2Damz-copy-source", "x-amz-meta-a", "content-type"} {
		header, _ := auth.Unescape(name, false)
		for _, r := range []*http.Request{ts.request(t, http.MethodPut, link+"&"+name+"=bucket/secret", nil), ts.request(t, http.MethodPut, link, nil, header, "bucket/secret")} {
			if a := ts.send(t, r); a.code() != "SignatureDoesNotMatch" {
				t.Errorf("%s %v: %s", r.URL, r.Header, a.code())
			}
		}
	}
	ts.absent(t, "k")
	if a := ts.send(t, ts.request(t, http.MethodPut, link+"&cache-buster=1", nil)); a.StatusCode != http.StatusOK {
		t.Errorf("with an irrelevant parameter: %s", a.body)
	}
}

func TestSigV2URLCannotSelectAnotherOperation(t *testing.T) {
	ts := start(t, Config{SigV2: true})
	for _, op := range operations() {
		if op.query == "" || op.name == "ListObjectsV2" {
			continue
		}
		path := [...]string{"/", "/bucket", "/bucket/k"}[op.level]
		link := path + "?" + strings.ReplaceAll(op.query, " ", "&") + "&" + v2Credential(op.method, path)
		if a := ts.send(t, ts.request(t, op.method, link, nil)); a.StatusCode != http.StatusForbidden && a.StatusCode != http.StatusNotImplemented {
			t.Errorf("%s: %s", op.name, a.code())
		}
	}
}

// An operation that gains a parameter outside V2's list needs a rule in checkV2Operation.
func TestSigV2CoversEveryParameterOutsideListings(t *testing.T) {
	for _, op := range operations() {
		uncovered := slices.DeleteFunc(strings.Fields(op.params), auth.IsV2Subresource)
		if op.handle != nil && !strings.HasPrefix(op.name, "List") && len(uncovered) > 0 {
			t.Errorf("the holder of a V2 URL can set %q in %s", uncovered, op.name)
		}
	}
}

func TestSigV2VirtualHostUploadWithTrailer(t *testing.T) {
	ts := start(t, Config{SigV2: true, Domain: "s3.test"})
	r := ts.request(t, http.MethodPut, "/k", []byte("5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n"),
		"X-Amz-Trailer", "x-amz-checksum-crc32", "X-Amz-Decoded-Content-Length", "5", "Content-Encoding", "aws-chunked")
	r.Host = "bucket.s3.test"
	put := ts.send(t, miniosigner.SignV2(*r, testKey, testSecret, true))
	if got := ts.do(t, http.MethodGet, "/bucket/k", nil); string(got.body) != "hello" {
		t.Errorf("PUT %s, GET %s", put.body, got.body)
	}
}

func TestSigV2NeverReachesRDMA(t *testing.T) {
	ts, server := start(t, Config{}), &connecting{}
	deps := ts.deps()
	deps.RDMA = server
	h, err := New(Config{SigV2: true}, deps)
	if err != nil {
		t.Fatal(err)
	}
	refused := func(r *http.Request) {
		t.Helper()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code < http.StatusBadRequest || !strings.Contains(w.Body.String(), "requires Signature Version 4") {
			t.Errorf("%s %s %v: %d %s", r.Method, r.URL, r.Header, w.Code, w.Body)
		}
	}
	sign := func(r *http.Request) *http.Request { return miniosigner.SignV2(*r, testKey, testSecret, false) }
	for _, method := range []string{http.MethodGet, http.MethodPut} {
		for _, header := range []string{rdma.HeaderToken, rdma.HeaderInfo, rdma.HeaderProtocol, "X-Cuobj-Rdma-Descr"} {
			refused(sign(ts.request(t, method, "/bucket/k", nil, header, rdmaToken)))
		}
		refused(ts.request(t, method, "/bucket/k?x-amz-rdma-token="+rdmaToken+"&"+v2Credential(method, "x-amz-rdma-token:"+rdmaToken+"\n/bucket/k"), nil))
	}
	refused(sign(ts.request(t, http.MethodPut, "/bucket/k", nil, "X-Amz-Meta-Rdma-Token", rdmaToken)))
	refused(sign(ts.request(t, http.MethodPost, rdma.ConnectPath, []byte(rdmaOffer), "X-Amz-Content-Sha256", authtest.Hash([]byte(rdmaOffer)))))
	ts.absent(t, "k")
}

func TestBodiesReadBeforeAuthenticationAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipes()
		ts := startOn(t, Config{RelaxedV4: true, MaxRequests: 4}, p)
		forged := func() *http.Request {
			r := ts.request(t, http.MethodPut, "/bucket/k", []byte(strings.Repeat("body", shortBody)))
			signer().Sign(r, auth.EmptySHA256)
			r.Header.Del("X-Amz-Content-Sha256")
			return r
		}
		var wire strings.Builder
		if err := forged().Write(&wire); err != nil {
			t.Fatal(err)
		}
		stall := func() io.Reader {
			_, response := dial(t, ts, strings.TrimSuffix(wire.String(), "dy"))
			synctest.Wait()
			return response
		}
		evicted, stalled := stall(), stall()
		if response, err := io.ReadAll(evicted); !strings.Contains(string(response), "SlowDown") {
			t.Errorf("the oldest upload beyond the limit: %s, %v", response, err)
		}
		if a := ts.do(t, http.MethodPut, "/bucket/other", []byte("x")); a.StatusCode != http.StatusOK {
			t.Errorf("an ordinary upload: %s", a.code())
		}
		if response, err := io.ReadAll(stalled); !strings.Contains(string(response), "must arrive within") {
			t.Errorf("the stalled upload: %s, %v", response, err)
		}
		if a := ts.send(t, forged()); a.code() != "SignatureDoesNotMatch" {
			t.Errorf("after the timeout: %s", a.code())
		}
	})
}
