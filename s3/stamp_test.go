package s3

import (
	"strings"
	"testing"

	"objstore/internal/format"
	"objstore/metadata"
)

func TestAStampIsExemptFromTheMetadataLimitAtItsFormatLevel(t *testing.T) {
	s := startAtLevel(t, format.ExemptStamps-1)
	write := func(code string, userBytes, stampBytes int) {
		t.Helper()
		headers := []string{"X-Amz-Meta-A", strings.Repeat("u", userBytes-len("a")),
			"X-Amz-Meta-Objstore-Source", strings.Repeat("s", stampBytes-len("objstore-source"))}
		s.expectCode(t, code, "PUT", "/bucket/k", "body", headers...)
		s.expectCode(t, code, "POST", "/bucket/k?uploads", "", headers...)
	}
	write("(200)", metadata.MaxUserMeta-200, 200)
	write("NotImplemented", metadata.MaxUserMeta-200, 201)
	s.setLevel(format.ExemptStamps)
	write("(200)", metadata.MaxUserMeta, 512)
	write("MetadataTooLarge", metadata.MaxUserMeta, 513)
	write("MetadataTooLarge", metadata.MaxUserMeta+1, 200)
	s.expectOK(t, "PUT", "/bucket/copy", "", "X-Amz-Copy-Source", "bucket/k")
}
