package copier

import (
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestEvenPartsStayWithinTheLimitsOfS3(t *testing.T) {
	for _, size := range []int64{1, usualPartBytes, maxPutBytes + 1, 10_000 * usualPartBytes, 5 << 40} {
		parts := evenParts(size)
		last := parts[len(parts)-1]
		if len(parts) >= planPart || last.offset+last.size != size ||
			slices.ContainsFunc(parts, func(s span) bool { return s.size > maxPutBytes }) {
			t.Errorf("%d bytes: %d parts, the last %+v", size, len(parts), last)
		}
	}
}

func FuzzStamp(f *testing.F) {
	f.Add("an ID+%", "key")
	f.Fuzz(func(t *testing.T, id, key string) {
		s := NewStamp(Version{ID: id}, Attributes{})
		s.Source = Digest(key)[:len(key)%2*IDLength]
		text := s.format("b", key, "etag")
		if got := parseStamp(text, "b", key, "etag"); got != s {
			t.Errorf("got %+v, want %+v", got, s)
		}
		for _, void := range []Stamp{parseStamp(text, "b", key+"2", "etag"),
			parseStamp(text, "b", key, "edited"), parseStamp(id, "b", key, id)} {
			if void != (Stamp{}) {
				t.Errorf("accepted %+v", void)
			}
		}
	})
}

func TestMetadataIsNeverShortened(t *testing.T) {
	tr := &Transfer{Dst: &Bucket{Store: &Store{}}}
	o := &Original{Header: http.Header{"X-Amz-Meta-A": {strings.Repeat("x", 2048)}}}
	wantError(t, tr.chooseMetadata(t.Context(), o), "")
	if _, err := tr.creationHeaders(o, expected{}); err == nil || Transient(err) {
		t.Errorf("got %v, want a permanent failure", err)
	}
}
