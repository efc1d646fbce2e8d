package s3

import (
	"strings"
	"testing"

	"objstore/metadata"
)

func TestAStampIsExemptFromTheMetadataLimit(t *testing.T) {
	s := startSmallParts(t)
	write := func(code string, userBytes, stampBytes int) {
		t.Helper()
		headers := []string{"X-Amz-Meta-A", strings.Repeat("u", userBytes-len("a")),
			"X-Amz-Meta-Objstore-Source", strings.Repeat("s", stampBytes-len("objstore-source"))}
		s.expectCode(t, code, "PUT", "/bucket/k", "body", headers...)
		s.expectCode(t, code, "POST", "/bucket/k?uploads", "", headers...)
	}
	write("(200)", metadata.MaxUserMeta-200, 200)
	write("(200)", metadata.MaxUserMeta, 512)
	write("MetadataTooLarge", metadata.MaxUserMeta, 513)
	write("MetadataTooLarge", metadata.MaxUserMeta+1, 200)
	s.expectOK(t, "PUT", "/bucket/copy", "", "X-Amz-Copy-Source", "bucket/k")
}
