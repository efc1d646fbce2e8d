package s3

import (
	"bytes"
	"io"
	"testing"

	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

func TestAConditionThatCannotBeEvaluatedIsNeverIgnored(t *testing.T) {
	const malformed = "*, etag"
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "old")
	upload := "/bucket/key?uploadId=" + ts.expectOK(t, "POST", "/bucket/key?uploads", "").element("UploadId")
	etag := ts.do(t, "PUT", upload+"&partNumber=1", []byte("new")).Header.Get("Etag")
	parts := "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag +
		"</ETag></Part></CompleteMultipartUpload>"

	ts.expectCode(t, "InvalidArgument", "PUT", "/bucket/key", "new", "If-Match", malformed)
	ts.expectCode(t, "InvalidArgument", "POST", upload, parts, "If-Match", malformed)
	ts.expectCode(t, "InvalidArgument", "DELETE", "/bucket/key", "", "If-Match", malformed)
	for want, condition := range map[string]string{
		"InvalidArgument": "<ETag>" + malformed + "</ETag>",
		"NotImplemented":  "<LastModifiedTime>2020-01-02T03:04:05Z</LastModifiedTime>",
	} {
		doc := []byte("<Delete><Object><Key>key</Key>" + condition + "</Object></Delete>")
		if a := ts.do(t, "POST", "/bucket?delete", doc, "x-amz-checksum-crc32", crcB64(doc)); a.code() != want {
			t.Errorf("%s: %s, expected %s", condition, a.body, want)
		}
	}
	ts.expectContent(t, "/bucket/key", "old")
	ts.expectOK(t, "POST", upload, parts, "If-Match", "*")
	ts.expectContent(t, "/bucket/key", "new")
}

// An engine that has all its bytes does not see an error that comes with or after the last one.
func TestTheEndOfAChunkedBodyIsVerifiedEvenIfTheEngineDoesNotReadIt(t *testing.T) {
	ts := start(t, Config{})
	ts.engine.readAll = false
	put := func(sent string) string {
		r, s := ts.request(t, "PUT", "/bucket/key", nil, "x-amz-decoded-content-length", "5"), signer()
		wire := s.Chunked([]byte("right"), 8192, s.Sign(r, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"), nil)
		wire = bytes.Replace(wire, []byte("right"), []byte(sent), 1)
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(wire)), int64(len(wire))
		return ts.send(t, r).code()
	}
	if code := put("wrong"); code != "SignatureDoesNotMatch" {
		t.Errorf("a damaged last chunk: %s", code)
	}
	ts.absent(t, "key")
	put("right")
	ts.expectContent(t, "/bucket/key", "right")
}

func TestAnRDMAPutIsRefusedIfPartOfTheRequestWouldBeIgnored(t *testing.T) {
	const unsigned = "UNSIGNED-PAYLOAD"
	ts, _ := startRDMA(t, rdma.Config{}, &memory{b: []byte("data")})
	put := func(body, payload string, headers ...string) string {
		r := ts.request(t, "PUT", "/bucket/key", []byte(body), append(headers, "X-Amz-Rdma-Token", tokenOf(4))...)
		signer().Sign(r, payload)
		return ts.send(t, r).code()
	}
	for name, c := range map[string]struct{ got, want string }{
		"an HTTP body":   {put("more", unsigned), "NotImplemented"},
		"a payload hash": {put("", authtest.Hash([]byte("else"))), "InvalidRequest"},
		"a trailer":      {put("", unsigned, "x-amz-trailer", "x-amz-checksum-crc32"), "InvalidRequest"},
	} {
		if c.got != c.want {
			t.Errorf("%s: %s, expected %s", name, c.got, c.want)
		}
	}
	ts.absent(t, "key")
	put("", authtest.Hash(nil))
	ts.expectContent(t, "/bucket/key", "data")
}
