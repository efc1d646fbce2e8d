package s3

import (
	"bufio"
	"bytes"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/minio/crc64nvme"

	"objstore/metadata"
)

// These tests send requests in the forms that common applications use.

// pyarrow sends this header.
func TestAPIVersionHeaderIsIgnored(t *testing.T) {
	start(t, Config{}).expectOK(t, "GET", "/bucket?list-type=2", "", "x-amz-api-version", "2006-03-01")
}

// pyarrow writes "enabled".
func TestChecksumModeInLowerCase(t *testing.T) {
	ts, sum := start(t, Config{}), crcB64([]byte("data"))
	ts.expectOK(t, "PUT", "/bucket/key", "data", "x-amz-checksum-crc32", sum)
	for mode, want := range map[string]string{"enabled": sum, "": ""} {
		if got := ts.expectOK(t, "GET", "/bucket/key", "", "x-amz-checksum-mode", mode).Header.Get("X-Amz-Checksum-Crc32"); got != want {
			t.Errorf("mode %q: checksum %q, expected %q", mode, got, want)
		}
	}
}

// s3fs-fuse sends the header for cp -p.
func TestMetadataDirectiveIsIgnoredOutsideCopyObject(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "data", "x-amz-metadata-directive", "REPLACE")
	ts.expectContent(t, "/bucket/key", "data")
	headers := []string{"x-amz-metadata-directive", "REPLACE", "x-amz-copy-source", "/bucket/key"}
	id := ts.expectOK(t, "POST", "/bucket/key?uploads", "", headers...).element("UploadId")
	ts.expectOK(t, "PUT", "/bucket/key?partNumber=1&uploadId="+id, "", headers...)
}

// s5cmd escapes the source like a query string.
func TestPlusInACopySourceIsASpace(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/a%20b", "space")
	ts.expectOK(t, "PUT", "/bucket/a+b", "plus")
	for source, want := range map[string]string{"bucket/a+b": "space", "bucket%2Fa+b": "space", "bucket/a%2Bb": "plus"} {
		ts.expectOK(t, "PUT", "/bucket/copy", "", "x-amz-copy-source", source)
		ts.expectContent(t, "/bucket/copy", want)
	}
}

func crc64B64(data []byte) string {
	h := crc64nvme.New()
	h.Write(data)
	return b64(h.Sum(nil))
}

func TestServerComputesAMissingPartChecksum(t *testing.T) {
	ts := startEngine(t)
	for _, parts := range [][][]byte{{nil}, {random(9)}, {random(MinPartSize), random(100)}} {
		want := crc64B64(bytes.Join(parts, nil))
		completed := ts.uploadParts(t, "/bucket/key", "CRC64NVME", parts...).element("ChecksumCRC64NVME")
		a := ts.expectOK(t, "GET", "/bucket/key", "", "x-amz-checksum-mode", "ENABLED")
		if completed != want || a.Header.Get("X-Amz-Checksum-Crc64nvme") != want || crc64B64(a.body) != want {
			t.Errorf("completed with %q, read with %v, expected %q", completed, a.Header, want)
		}
	}
}

func TestPartChecksumOfAnotherAlgorithmIsStillVerified(t *testing.T) {
	ts := startEngine(t)
	upload := "/bucket/key?uploadId=" + ts.expectOK(t, "POST", "/bucket/key?uploads", "", "x-amz-checksum-algorithm", "crc64nvme", "x-amz-checksum-type", "full_object").element("UploadId")
	ts.expectCode(t, "BadDigest", "PUT", upload+"&partNumber=1", "data", "x-amz-checksum-crc32", crcB64(nil))
	etag := ts.expectOK(t, "PUT", upload+"&partNumber=1", "data", "x-amz-checksum-crc32", crcB64([]byte("data"))).Header.Get("ETag")
	list := func(extra string) string {
		return "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + etag + "</ETag>" + extra + "</Part></CompleteMultipartUpload>"
	}
	ts.expectCode(t, "InvalidPart", "POST", upload, list("<ChecksumSHA512>AA==</ChecksumSHA512>"))
	a := ts.expectCode(t, "InvalidPart", "POST", upload, list("<ChecksumCRC32>"+crcB64([]byte("data"))+"</ChecksumCRC32>"))
	if !strings.Contains(a.element("Message"), "CRC64NVME") {
		t.Errorf("the error does not name the algorithm: %s", a.body)
	}
	ts.expectCode(t, "BadDigest", "POST", upload, list(""), "x-amz-checksum-crc64nvme", crc64B64(nil))
	ts.expectOK(t, "POST", upload, list("<Size>4</Size><ChecksumMD5/>"), "x-amz-checksum-crc64nvme", crc64B64([]byte("data")), "x-amz-checksum-type", "Full_Object")
}

func TestNonASCIIMetadataIsReturnedAsRFC2047(t *testing.T) {
	ts := startEngine(t)
	roundTrip := func(value string) string {
		ts.expectOK(t, "PUT", "/bucket/key", "", "x-amz-meta-town", value)
		return ts.expectOK(t, "HEAD", "/bucket/key", "").Header.Get("X-Amz-Meta-Town")
	}
	for _, text := range []string{"Köln", strings.Repeat("ö", 1000)} {
		word := roundTrip(text)
		if decoded, err := new(mime.WordDecoder).DecodeHeader(word); err != nil || decoded != text || word == text {
			t.Errorf("%q came back as %q: %v", text, word, err)
		}
		if again := roundTrip(word); again != word {
			t.Errorf("%q came back as %q", word, again)
		}
	}
}

func TestMetadataStoredByEarlierReleasesStaysReadable(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "")
	for stored, want := range map[string]string{"Köln": "=?UTF-8?b?S8O2bG4=?=", "=?UTF-8?Q?K=C3=B6ln?=": "=?UTF-8?Q?K=C3=B6ln?=", "K\xf6ln": "K\xf6ln"} {
		ts.engine.set(func() {
			ts.engine.buckets["bucket"].objects["key"].v.Headers = []metadata.Pair{{Name: "x-amz-meta-town", Value: stored}, {Name: "Content-Disposition", Value: stored}}
		})
		if h := ts.expectOK(t, "HEAD", "/bucket/key", "").Header; h.Get("X-Amz-Meta-Town") != want || h.Get("Content-Disposition") != stored {
			t.Errorf("%q is read as %q", stored, h)
		}
	}
}

func FuzzMetaValue(f *testing.F) {
	for _, seed := range []string{"plain", "Köln", "=?UTF-8?b?S8O2bG4=?=", "=?UTF-8?b?YQ==?=", "=?UTF-8?b?DQo=?=", "a\r\nb"} {
		f.Add(seed)
	}
	unprintable := func(r rune) bool { return r > '~' || (r < ' ' && r != '\t') }
	f.Fuzz(func(t *testing.T, sent string) {
		if stored := decodeMetaValue(sent); stored != sent && strings.ContainsAny(stored, "\x00\r\n") {
			t.Errorf("%q is stored as %q", sent, stored)
		}
		got := encodeMetaValue(decodeMetaValue(sent))
		if (!strings.ContainsFunc(sent, unprintable) && got != sent) || (utf8.ValidString(sent) && strings.ContainsFunc(got, unprintable)) {
			t.Errorf("%q came back as %q", sent, got)
		}
	})
}

func TestInvalidBucketNameGivesTheReason(t *testing.T) {
	ts := start(t, Config{})
	for name, reason := range map[string]string{"a.-b": "must not contain", "a-.b": "must not contain", "256.1.1.1": "IP address", "Abc": "lower-case"} {
		message := ts.expectCode(t, "InvalidBucketName", "PUT", "/"+name, "").element("Message")
		if !strings.HasPrefix(message, "Invalid bucket name") || !strings.Contains(message, reason) {
			t.Errorf("%s: %s", name, message)
		}
	}
}

func TestJavaScriptV3PresignedChecksumPlaceholderIsIgnored(t *testing.T) {
	ts := startEngine(t)
	id := ts.expectOK(t, "POST", "/bucket/key?uploads", "", "x-amz-checksum-algorithm", "CRC32").element("UploadId")
	for _, target := range []string{"/bucket/key?x-id=PutObject", "/bucket/key?partNumber=1&uploadId=" + id} {
		for sum, want := range map[string]string{"AAAAAA==": "(200)", crcB64([]byte("data")): "(200)", crcB64([]byte("other")): "BadDigest"} {
			a := ts.doPresigned(t, "PUT", target+"&x-amz-sdk-checksum-algorithm=CRC32&x-amz-checksum-crc32="+url.QueryEscape(sum), "data")
			if a.code() != want || a.Header.Get("X-Amz-Checksum-Crc32") == "AAAAAA==" {
				t.Errorf("%s with %s: %v %s, expected %s", target, sum, a.Header, a.body, want)
			}
		}
		r := ts.request(t, "PUT", target, []byte("data"), "x-amz-checksum-crc32", "AAAAAA==")
		signer().Presign(r, time.Hour, "x-amz-checksum-crc32")
		if a := ts.send(t, r); a.code() != "BadDigest" {
			t.Errorf("%s with the placeholder in a header: %d %s", target, a.StatusCode, a.body)
		}
	}
	ts.expectContent(t, "/bucket/key", "data")
}

func TestEmptyContinuationTokenGivesTheFirstPage(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/a", "")
	ts.expectOK(t, "PUT", "/bucket/b", "")
	for after, first := range map[string]string{"": "a", "a": "b"} {
		a := ts.expectOK(t, "GET", "/bucket?list-type=2&continuation-token=&start-after="+after, "")
		if a.element("Key") != first || !bytes.Contains(a.body, []byte("<ContinuationToken></")) {
			t.Errorf("after %q: %s", after, a.body)
		}
	}
}

// curl -X PUT sends no Content-Length. Go's client always does, so the test writes the request itself.
func TestAnEmptyBodyNeedsNoContentLength(t *testing.T) {
	ts := start(t, Config{})
	for path, want := range map[string]int{"/second": http.StatusOK, "/bucket/key": http.StatusOK} {
		r := ts.request(t, "PUT", path, nil)
		signer().Sign(r, "UNSIGNED-PAYLOAD")
		conn, err := net.Dial("tcp", r.URL.Host)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "PUT %s HTTP/1.1\r\nHost: %s\r\n", path, r.URL.Host)
		if err := r.Header.Write(conn); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(conn, "\r\n")
		if res, err := http.ReadResponse(bufio.NewReader(conn), r); err != nil || res.StatusCode != want {
			t.Errorf("%s: %v, %v, expected %d", path, res, err, want)
		}
	}
}

func TestEnumeratedValuesInAnyCase(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/a%20b", "data", "x-amz-acl", "Private", "x-amz-storage-class", "standard", "x-amz-object-lock-legal-hold", "off", "x-amz-tagging", "")
	ts.expectOK(t, "PUT", "/bucket/a%20b", "", "x-amz-copy-source", "bucket/a%20b", "x-amz-metadata-directive", "replace")
	ts.expectCode(t, "(206)", "GET", "/bucket/a%20b", "", "Range", "Bytes=1-2")
	if a := ts.expectOK(t, "GET", "/bucket?list-type=2&encoding-type=URL&fetch-owner=True", ""); a.element("Key") != "a%20b" || a.element("Owner") == "" {
		t.Errorf("%s", a.body)
	}
	const doc = "<Delete><Quiet> tRue </Quiet><Object><Key>a b</Key></Object></Delete>"
	if a := ts.expectOK(t, "POST", "/bucket?delete", doc, "Content-MD5", md5B64([]byte(doc))); a.element("Deleted") != "" {
		t.Errorf("%s", a.body)
	}
}

func TestDatesInEverySpelling(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	lastModified := ts.expectOK(t, "HEAD", "/bucket/key", "").Header.Get("Last-Modified")
	modified, err := http.ParseTime(lastModified)
	if err != nil {
		t.Fatal(err)
	}
	for _, layout := range []string{time.RFC1123, time.RFC1123Z, time.RFC3339, "20060102T150405Z"} {
		same, earlier := modified.UTC().Format(layout), modified.UTC().Add(-time.Second).Format(layout)
		ts.expectCode(t, "(304)", "GET", "/bucket/key", "", "If-Modified-Since", same)
		ts.expectCode(t, "PreconditionFailed", "GET", "/bucket/key", "", "If-Unmodified-Since", earlier)
		ts.expectCode(t, "(206)", "GET", "/bucket/key", "", "If-Range", same, "Range", "bytes=1-")
		ts.expectCode(t, "PreconditionFailed", "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/key", "x-amz-copy-source-if-modified-since", same)
		ts.expectCode(t, "PreconditionFailed", "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/key", "x-amz-copy-source-if-unmodified-since", earlier)
		ts.expectOK(t, "PUT", "/bucket/cached", "", "Expires", same)
		for _, target := range []string{"/bucket/cached", "/bucket/key?response-expires=" + url.QueryEscape(same)} {
			if got := ts.expectOK(t, "HEAD", target, "").Header.Get("Expires"); got != lastModified {
				t.Errorf("%s: Expires %q came back as %q", target, same, got)
			}
		}
	}
	ts.expectCode(t, "InvalidArgument", "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/key", "x-amz-copy-source-if-unmodified-since", "yesterday")
}

func TestARefusedWriteNamesItsCondition(t *testing.T) {
	ts := start(t, Config{})
	ts.expectOK(t, "PUT", "/bucket/key", "data")
	const source = "x-amz-copy-source"
	for _, c := range []struct {
		want, method string
		headers      []string
	}{
		{"If-None-Match", "PUT", []string{"If-None-Match", "*"}},
		{"If-Match", "PUT", []string{"If-Match", "other"}},
		{"If-Match", "DELETE", []string{"If-Match", "other"}},
		{"", "PUT", []string{"If-Match", "other", "If-None-Match", "another"}},
		{"If-Match", "PUT", []string{"If-None-Match", "other", source, "bucket/key",
			source + "-if-match", "other", "x-amz-metadata-directive", "REPLACE"}},
	} {
		a := ts.expectCode(t, "PreconditionFailed", c.method, "/bucket/key", "", c.headers...)
		if a.element("Condition") != c.want || strings.Count(string(a.body), "<Condition>") > 1 {
			t.Errorf("%s with %q: %s, expected the condition %q", c.method, c.headers, a.body, c.want)
		}
	}
}
