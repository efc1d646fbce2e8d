package metadata

import (
	"runtime"
	"strings"
	"testing"
)

func TestListingAVersionDoesNotCopyItsHeaders(t *testing.T) {
	const rows, headerBytes = 1000, 16 << 10
	row := appendVersionRow(nil, &Version{ETag: "etag", Tags: []Pair{{"tag", "value"}},
		Headers: []Pair{{"x-amz-meta-a", strings.Repeat("v", headerBytes)}}})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range rows {
		if v, err := decodeListedRow(row, "key"); err != nil || v.ETag != "etag" || len(v.Tags) != 1 {
			t.Fatalf("%+v, %v", v, err)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / rows; each > headerBytes/4 {
		t.Errorf("a row allocates %d bytes", each)
	}
}
