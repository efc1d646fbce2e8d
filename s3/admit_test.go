package s3

import (
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"objstore/s3/rdma"
)

func (ts *testServer) doPresigned(t *testing.T, method, target, body string) answer {
	t.Helper()
	r := ts.request(t, method, target, []byte(body))
	signer().Presign(r, time.Hour)
	return ts.send(t, r)
}

func TestIrrelevantInputDoesNotChangeAResponse(t *testing.T) {
	ts := startEngine(t)
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	noise := []string{"x-amz-api-version", "2006-03-01", "x-amz-new", "1", "x-amz-new", "2", "x-amz-te", "append-md5", "x-amz-acl", "public-read",
		"x-amz-storage-class", "GLACIER", "x-amz-copy-source", "bucket/absent", "x-amz-metadata-directive", "MERGE", "x-amz-request-payer", "x",
		"x-amz-source-expected-bucket-owner", "other", "Content-MD5", md5B64(nil), "x-amz-checksum-crc32", "junk", "x-amz-sdk-checksum-algorithm", "SHA512"}
	for _, target := range []string{"/?", "/bucket?list-type=2", "/bucket?versions", "/bucket?uploads", "/bucket/key?", "/bucket/key?acl"} {
		plain := ts.expectOK(t, "GET", target, "")
		noisy := ts.expectOK(t, "GET", target+"&_=1&_=2&id=7&x-amz-new=1&marker=%FF&versionId=null", "", noise...)
		for _, name := range []string{"Date", "X-Amz-Request-Id"} {
			noisy.Header[name] = plain.Header[name]
		}
		if string(plain.body) != string(noisy.body) || !reflect.DeepEqual(plain.Header, noisy.Header) {
			t.Errorf("%s: %v %s, expected %v %s", target, noisy.Header, noisy.body, plain.Header, plain.body)
		}
	}
	ts.expectCode(t, "(204)", "DELETE", "/bucket/key?_=1", "", noise...)
}

func TestUnsupportedGuaranteesAreRefusedInHeaderAndQuery(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	before := ts.engine.snapshot()
	for request, headers := range map[string][]string{
		"PUT /bucket/key": {"x-amz-server-side-encryption=aws:kms:dsse", "x-amz-server-side-encryption-future-key=secret", "x-amz-object-lock-event-hold=on",
			"x-amz-write-offset-bytes=0", "content-range=bytes 4-6/7", "x-amz-checksum-future=AA",
			"x-amz-rename-source=/bucket/a", "x-goog-if-generation-match=0", "x-oss-forbid-overwrite=true",
			"x-amz-move-source=bucket/a", "x-goog-copy-source=bucket/a", "x-oss-copy-source=bucket/a"},
		"POST /bucket/key?uploads":      {"x-amz-server-side-encryption=aws:kms:dsse", "if-none-match=*"},
		"DELETE /bucket/key":            {"x-amz-if-match-size=1", "x-amz-if-match-last-modified-time=x", "if-unmodified-since=x", "if-none-match=*"},
		"DELETE /bucket/key?uploadId=1": {"x-amz-if-match-initiated-time=x"},
		"PUT /second":                   {"x-amz-object-lock-mode=GOVERNANCE", "x-amz-object-ownership=ObjectWriter"},
	} {
		method, target, _ := strings.Cut(request, " ")
		path, query, _ := strings.Cut(target, "?")
		for _, header := range headers {
			name, value, _ := strings.Cut(header, "=")
			inQuery := path + "?" + strings.TrimPrefix(query+"&", "&") + url.Values{name: {value}}.Encode()
			for i, a := range []answer{ts.do(t, method, target, nil, name, value), ts.do(t, method, inQuery, nil), ts.doPresigned(t, method, inQuery, "")} {
				if a.code() != "NotImplemented" || strings.Contains(string(a.body), "secret") || ts.engine.snapshot() != before {
					t.Fatalf("%s with %s, form %d: %d %s", request, header, i, a.StatusCode, a.body)
				}
			}
		}
	}
	for _, name := range []string{"x-amz-copy-source-server-side-encryption-future-key", "x-amz-copy-source-range", "x-amz-copy-source-if-size"} {
		ts.expectCode(t, "NotImplemented", "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/key", name, "1")
	}
}

func TestQueriesThatChangeTheMeaningOfAWriteAreRefused(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	for _, query := range []string{"append&position=4", "symlink", "metadata", "truncate&length=1", "ifGenerationMatch=0", "partNumber=1",
		"uploadid=1", "upload-id=1", "version_id=3", "versionid=3", "tagging%3D", "?acl", "acl/", "If-None-Match=x"} {
		for _, method := range []string{"PUT", "DELETE"} {
			ts.expectCode(t, "NotImplemented", method, "/bucket/key?"+query, "")
		}
	}
	ts.expectCode(t, "NotImplemented", "POST", "/bucket/key?append&position=4", "more")
	ts.expectCode(t, "NotImplemented", "PUT", "/bucket/key?x-amz-copy-source=bucket/other", "")
	ts.expectCode(t, "NotImplemented", "PUT", "/bucket/key?versionId=3", "")
	ts.expectCode(t, "NoSuchVersion", "DELETE", "/bucket/key?versionId=3", "")
	ts.expectContent(t, "/bucket/key", "data")
}

func TestForeignRDMARequestsNeverStoreAnEmptyObject(t *testing.T) {
	for _, declineOK := range []bool{false, true} {
		ts := start(t, Config{RDMA: rdma.Config{DeclineOK: declineOK}})
		ts.expectOK(t, "PUT", "/bucket/key", "data", "x-rack-has-rdma", "yes")
		ts.expectOK(t, "PUT", "/bucket/empty", "", "x-amz-rdma-agent", "cuobj", "x-amz-meta-rdma", "yes")
		part := "/bucket/key?partNumber=1&uploadId=" + ts.expectOK(t, "POST", "/bucket/key?uploads", "").element("UploadId")
		for _, target := range []string{"/bucket/key?x-id=PutObject", part} {
			for _, name := range []string{"x-amz-rdma-protocol", "X-AMZ-RDMA-New", "x-amz-rdma", "x-amz-cuobj-token", "x-cuobj-descriptor", "x-rdma-info", "x-rdma-token", "x-amz-meta-rdma-token"} {
				inQuery := target + "&" + url.Values{name: {tokenOf(10)}}.Encode()
				for i, a := range []answer{ts.do(t, "PUT", target, nil, name, tokenOf(10)), ts.do(t, "PUT", inQuery, nil), ts.doPresigned(t, "PUT", inQuery, "")} {
					if a.StatusCode != http.StatusNotImplemented {
						t.Errorf("%s with %s, form %d: %d %s", target, name, i, a.StatusCode, a.body)
					}
				}
			}
		}
		ts.expectCode(t, "NotImplemented", "PUT", "/bucket/key?x-amz-rdma-token="+url.QueryEscape(tokenOf(10)), "")
		ts.expectContent(t, "/bucket/key", "data")
	}
}

func TestIgnoredAmzHeadersMustStillBeSigned(t *testing.T) {
	ts := start(t, Config{})
	r := ts.request(t, "GET", "/bucket", nil)
	signer().Sign(r, "UNSIGNED-PAYLOAD")
	r.Header.Set("X-Amz-New", "1")
	if a := ts.send(t, r); a.code() != "AccessDenied" {
		t.Errorf("%d %s", a.StatusCode, a.body)
	}
}

func TestUploadsThatWouldStoreTheWrongBytesAreRefused(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "data", "Content-Range", "bytes 0-3/4", "x-amz-decoded-content-length", "4")
	for _, partial := range []string{"bytes 0-1/8", "bytes 0-1/*", "bytes 0-7/8"} {
		ts.expectCode(t, "NotImplemented", "PUT", "/bucket/key", "da", "Content-Range", partial)
	}
	ts.expectCode(t, "InvalidRequest", "PUT", "/bucket/key", "1\r\nx\r\n0\r\n\r\n", "Content-Encoding", "aws-chunked", "x-amz-decoded-content-length", "1")
	if a := ts.doPresigned(t, "PUT", "/bucket/key?Content-MD5="+url.QueryEscape(md5B64(nil)), "x"); a.code() != "NotImplemented" {
		t.Errorf("Content-MD5 in the query: %d %s", a.StatusCode, a.body)
	}
	r := ts.request(t, "PUT", "/bucket/key", []byte("0\r\nx-amz-checksum-crc32:AAAAAA==\r\n\r\n"), "x-amz-meta-rdma-token", tokenOf(10),
		"x-amz-decoded-content-length", "0", "x-amz-trailer", "x-amz-checksum-crc32")
	signer().Sign(r, "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
	if a := ts.send(t, r); a.code() != "NotImplemented" {
		t.Errorf("RDMA token with an empty aws-chunked body: %d %s", a.StatusCode, a.body)
	}
	ts.expectContent(t, "/bucket/key", "data")
}
