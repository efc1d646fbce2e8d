package s3

import (
	"strconv"
	"strings"

	"objstore/metadata"
	"objstore/s3/apierr"
)

// span is a run of body bytes.
type span struct{ off, n int64 }

// parseRange reads a Range header for a body of this size. ok is false when the header is to be ignored, as AWS ignores
// what is malformed and a list of several ranges; an error is 416.
func parseRange(h string, size int64) (s span, ok bool, err error) {
	switch r := rangeSelection(h); {
	case r.By == metadata.SelectAll:
		return span{}, false, nil
	case r.Count == 0 || r.Start >= size:
		return span{}, false, unsatisfiable(h, size)
	case r.By == metadata.SelectSuffix:
		n := min(r.Count, size)
		return span{size - n, n}, true, nil
	default:
		return span{r.Start, min(r.Count, size-r.Start)}, true, nil
	}
}

// rangeSelection reads a Range header before the body's size is known. A header that is to be ignored selects all.
func rangeSelection(h string) (all metadata.PartSelection) {
	spec, found := strings.CutPrefix(strings.ToLower(h), "bytes=")
	first, last, dash := strings.Cut(strings.TrimSpace(spec), "-")
	if !found || !dash || strings.IndexByte(spec, ',') >= 0 {
		return all
	}
	if first == "" {
		n, ok := parseOffset(last)
		if !ok {
			return all
		}
		return metadata.PartSelection{By: metadata.SelectSuffix, Count: n}
	}
	from, ok := parseOffset(first)
	if !ok {
		return all
	}
	to := int64(1<<63 - 2)
	if last != "" {
		if to, ok = parseOffset(last); !ok || to < from {
			return all
		}
	}
	return metadata.PartSelection{By: metadata.SelectBytes, Start: from, Count: to - from + 1}
}

// parseOffset reads a decimal without a sign; one too large for int64 is as large as can be.
func parseOffset(s string) (int64, bool) {
	if s == "" {
		return 0, false
	}
	for i := 0; i < len(s); i++ {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 1<<63 - 2, true
	}
	return min(n, 1<<63-2), true
}

func unsatisfiable(h string, size int64) error {
	return apierr.New(apierr.InvalidRange).With("RangeRequested", printable(h)).With("ActualObjectSize", itoa(size))
}

// contentRange is the header's value.
func (s span) contentRange(size int64) string {
	return "bytes " + itoa(s.off) + "-" + itoa(s.off+s.n-1) + "/" + itoa(size)
}

// partSpan finds the bytes of part n, counted from 1. An object that was put in one piece has one part.
func partSpan(v *metadata.Version, n int) (span, error) {
	count := 1
	if v.Multipart() {
		count = v.PartCount()
	}
	if n > count {
		return span{}, apierr.New(apierr.InvalidPartNumber).With("PartNumberRequested", itoa(int64(n))).With("ActualPartCount", itoa(int64(count)))
	}
	if !v.Multipart() {
		return span{0, v.Size}, nil
	}
	return span{v.PartOffset(n - 1), v.PartAt(n - 1).Size}, nil
}
