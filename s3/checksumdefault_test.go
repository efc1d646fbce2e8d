package s3

import (
	"encoding/base64"
	"hash/crc64"
	"io"
	"strings"
	"testing"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/base/hash/crcmath"
	"objstore/s3/auth/authtest"
	"objstore/s3/rdma"
)

func TestOnlyCheapUploadsGetADefaultChecksum(t *testing.T) {
	const header, mode = "X-Amz-Checksum-Crc64nvme", "X-Amz-Checksum-Mode"
	s := startSDKServer(t)
	for _, c := range []struct {
		size int
		etag string
		sum  bool
	}{
		{0, "md5", true}, {maxDefaultTableCRC, "fast", true}, {maxDefaultCRC, "fast", hasFastCRC()},
		{maxDefaultCRC + 1, "fast", false}, {minBatchedMD5 - 1, "md5", hasFastCRC()}, {minBatchedMD5, "md5", false},
	} {
		body, want := strings.Repeat("1234567", c.size)[:c.size], ""
		if c.sum {
			reference := crc64.New(crc64.MakeTable(crcmath.NVME))
			reference.Write([]byte(body))
			want = base64.StdEncoding.EncodeToString(reference.Sum(nil))
		}
		s.expectHeaders(s.expectOK(t, "PUT", "/bucket/key", body, etagHeader, c.etag), header, want)
		s.expectHeaders(s.expectOK(t, "HEAD", "/bucket/key", "", mode, "ENABLED"), header, want)
		s.expectHeaders(s.do(t, "GET", "/bucket/key", nil, mode, "ENABLED", "Range", "bytes=0-1"), header, "")
		out, err := s.client.GetObject(t.Context(), &awss3.GetObjectInput{Bucket: new("bucket"), Key: new("key"),
			ChecksumMode: types.ChecksumModeEnabled})
		s.check(out, err)
		s.check(io.Copy(io.Discard, out.Body)) // the SDK verifies it
		out.Body.Close()

		s.uploadParts(t, "/bucket/source", "", []byte(body)) // which has no checksum to inherit
		copied := s.expectOK(t, "PUT", "/bucket/copy", "", "x-amz-copy-source", "bucket/source", etagHeader, c.etag)
		if got := copied.element("ChecksumCRC64NVME"); got != want {
			t.Errorf("%+v: the copy has the checksum %q, expected %q", c, got, want)
		}
	}
	s.expectHeaders(s.expectOK(t, "PUT", "/bucket/key", "", "x-amz-checksum-crc32", "AAAAAA=="), header, "")
	s.expectCode(t, "BadDigest", "PUT", "/bucket/key", "data", header, "AAAAAAAAAAA=")
}

func TestAnRDMAUploadHasNoDefaultChecksumAndNoSignedPayload(t *testing.T) {
	s := startTeam(t)
	s.serve(Config{}, func(deps *Deps) { deps.RDMA = &memory{b: []byte("data")} })
	s.expect(s.root, "(200)", "PUT /locked", "", lockEnabledHeader, "true")
	put := func(code string, headers ...string) answer {
		headers = append(headers, "X-Amz-Rdma-Token", tokenOf(4))
		r := s.request(t, "PUT", "/locked/key", nil, headers...)
		signerOf(s.root).Sign(r, authtest.Hash(nil))
		return s.expectOf(code, r)
	}
	if sum := put("(200)").Header.Get("X-Amz-Checksum-Crc64nvme"); sum != "" {
		t.Errorf("the object has the checksum %s", sum)
	}
	put("InvalidRequest", "x-amz-object-lock-legal-hold", "ON")
}

func TestAnRDMAReadOmitsOnlyAChecksumThatMayBeTheDefault(t *testing.T) {
	const crc64Header, crc32Header, mode = "X-Amz-Checksum-Crc64nvme", "X-Amz-Checksum-Crc32", "X-Amz-Checksum-Mode"
	s := startTeam(t)
	s.serve(Config{RDMA: rdma.Config{DeclineOK: true}}, func(deps *Deps) { deps.RDMA = &memory{b: make([]byte, minBatchedMD5)} })
	for _, c := range []struct {
		size         int
		header       string
		byUploader   bool
		sentWithRDMA bool
	}{
		{maxDefaultTableCRC, crc64Header, false, false},
		{minBatchedMD5 - 1, crc64Header, true, false},
		{minBatchedMD5, crc64Header, true, true},
		{maxDefaultTableCRC, crc32Header, true, true},
	} {
		body, sum := make([]byte, c.size), crc64.New(crc64.MakeTable(crcmath.NVME))
		sum.Write(body)
		want := map[string]string{crc64Header: base64.StdEncoding.EncodeToString(sum.Sum(nil)), crc32Header: crcB64(body)}[c.header]
		var promise []string
		if c.byUploader {
			promise = []string{c.header, want}
		}
		s.expect(s.root, "(200)", "PUT /bucket/key", string(body), promise...)
		read := func(method string, window int) string {
			return s.expect(s.root, "(200)", method+" /bucket/key", "", mode, "ENABLED", rdma.HeaderToken, tokenOf(window)).Header.Get(c.header)
		}
		if got := read("GET", c.size); (got == want) != c.sentWithRDMA {
			t.Errorf("%+v: a GET over RDMA has the checksum %q", c, got)
		}
		if head, declined := read("HEAD", c.size), read("GET", c.size-1); head != want || declined != want {
			t.Errorf("%+v: a HEAD has the checksum %q, and a GET that went on over HTTP %q", c, head, declined)
		}
	}
}
