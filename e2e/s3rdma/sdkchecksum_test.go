package s3rdma

import (
	"bytes"
	"context"
	"os/exec"
	"strings"
	"testing"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// TestBoto3ReadsOverRDMADespiteChecksums shows the limit that docs/clients.md describes, and its
// remedy. An SDK compares an object's checksum with the HTTP body, which is empty after RDMA.
func TestBoto3ReadsOverRDMADespiteChecksums(t *testing.T) {
	// boto3 verifies CRC64NVME only with awscrt. s3fs selects the pinned boto3 over Debian's old one.
	python := testcluster.Python(t, "boto3", "awscrt", "s3fs")
	const n = 1000 // small enough for a default checksum on any CPU
	c, source := start(t, 1), testrand.Stream(t)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	b := c.buffer(cl, n)
	for _, test := range []struct{ name, upload, validation, want string }{
		{"the server's default checksum", "when_required", "when_supported", "ChecksumCRC64NVME 1000"},
		{"the uploader's checksum", "when_supported", "when_supported", "ChecksumCRC32 FlexibleChecksumError"},
		{"the uploader's checksum, with the advised setting", "when_supported", "when_required", "ChecksumCRC32 1000"},
	} {
		body := random(source, n)
		ctx, cancel := context.WithTimeout(t.Context(), hangs)
		cmd := exec.CommandContext(ctx, python, "testdata/boto3_get.py", c.token(b, 0, n), test.upload)
		cmd.Env = append(withoutAdapter(t, c.pythonEnv()), "AWS_RESPONSE_CHECKSUM_VALIDATION="+test.validation)
		cmd.Stdin = bytes.NewReader(body)
		out, err := cmd.CombinedOutput()
		cancel()
		if got := strings.TrimSpace(string(out)); err != nil || got != test.want {
			t.Errorf("%s: got %q, %v; expected %q", test.name, got, err, test.want)
		}
		if !bytes.Equal(b.Bytes(), body) {
			t.Errorf("%s: the buffer does not hold the object", test.name)
		}
	}
}
