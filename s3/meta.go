package s3

import (
	"mime"
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"objstore/internal/format/stamp"
	"objstore/metadata"
	"objstore/s3/apierr"
	"objstore/s3/internal/httpdate"
)

const (
	metaPrefix         = "X-Amz-Meta-"
	defaultContentType = "binary/octet-stream"
)

// systemHeaders are stored with an object and returned with it.
var systemHeaders = [...]string{"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-Type", "Expires"}

// storedHeaders collects what a request wants kept with its object. It is never nil: nil means something else to Copy.
func storedHeaders(h http.Header) ([]metadata.Pair, error) {
	pairs := make([]metadata.Pair, 0, 4)
	total := 0
	for _, name := range systemHeaders {
		v := h[name]
		if v == nil {
			continue
		}
		value := strings.Join(v, ", ")
		if name == "Content-Encoding" {
			value = dropAWSChunked(value)
		}
		if name == "Expires" {
			value = normalizeExpires(value)
		}
		if value == "" || name == "Content-Type" && value == defaultContentType {
			continue
		}
		total += len(name) + len(value)
		pairs = append(pairs, metadata.Pair{Name: name, Value: value})
	}
	pairs, user := userMeta(pairs, h)
	total += user
	for _, p := range pairs {
		user -= stamp.ExemptBytes(p.Name, p.Value)
	}
	if user > metadata.MaxUserMeta {
		return nil, apierr.New(apierr.MetadataTooLarge).With("Size", itoa(int64(user))).With("MaxSizeAllowed", itoa(metadata.MaxUserMeta))
	}
	if total > metadata.MaxHeaders {
		return nil, apierr.Errorf(apierr.MetadataTooLarge, "The headers to be stored exceed %d bytes.", metadata.MaxHeaders)
	}
	return pairs, nil
}

// userMeta appends the x-amz-meta-* headers in order of their names, and returns S3's measure of their size: names
// without the prefix, and values.
func userMeta(pairs []metadata.Pair, h http.Header) ([]metadata.Pair, int) {
	first, size := len(pairs), 0
	for name, values := range h {
		if len(name) <= len(metaPrefix) || !strings.HasPrefix(name, metaPrefix) {
			continue
		}
		p := metadata.Pair{Name: strings.ToLower(name), Value: decodeMetaValue(strings.Join(values, ","))}
		size += len(name) - len(metaPrefix) + len(p.Value)
		pairs = append(pairs, p)
	}
	slices.SortFunc(pairs[first:], func(a, b metadata.Pair) int { return strings.Compare(a.Name, b.Name) })
	return pairs, size
}

// encodeMetaValue turns UTF-8 text that is not printable ASCII into RFC 2047 encoded words, as S3 does. Other bytes
// have no known character set and stay as they are.
func encodeMetaValue(value string) string {
	if !utf8.ValidString(value) {
		return value
	}
	return mime.BEncoding.Encode("UTF-8", value)
}

// decodeMetaValue reverses encodeMetaValue, so that metadata which a client read and writes back still fits the size
// limit. Any other encoded word is stored, and returned, as it was sent. So is one with control characters, which
// nodes of earlier releases would put into a header unencoded.
func decodeMetaValue(value string) string {
	if text, err := new(mime.WordDecoder).DecodeHeader(value); err == nil && encodeMetaValue(text) == value && !strings.ContainsFunc(text, unicode.IsControl) {
		return text
	}
	return value
}

// normalizeExpires rewrites a date in the form that caches read. Other values, such as "0", stay as they are.
func normalizeExpires(value string) string {
	if t, ok := httpdate.Parse(value); ok {
		return t.Format(http.TimeFormat)
	}
	return value
}

// dropAWSChunked removes the transfer form from a Content-Encoding: it says how the body came, not what it is.
func dropAWSChunked(v string) string {
	if !strings.Contains(strings.ToLower(v), "aws-chunked") {
		return v
	}
	var keep []string
	for part := range strings.SplitSeq(v, ",") {
		if part = strings.TrimSpace(part); part != "" && !strings.EqualFold(part, "aws-chunked") {
			keep = append(keep, part)
		}
	}
	return strings.Join(keep, ", ")
}

// setStored puts an object's stored headers on the answer.
func setStored(w *responseWriter, pairs []metadata.Pair) {
	h := w.Header()
	h["Content-Type"] = contentTypeDefault
	for _, p := range pairs {
		if isAmzName(p.Name) {
			p.Value = encodeMetaValue(p.Value)
		}
		h[p.Name] = []string{p.Value}
	}
}

var contentTypeDefault = []string{defaultContentType}

// override applies the response-* parameters, which only a signed request may bring (see anonymous.go).
func (q *request) override() error {
	for _, o := range [...][2]string{
		{"response-content-type", "Content-Type"}, {"response-content-language", "Content-Language"},
		{"response-expires", "Expires"}, {"response-cache-control", "Cache-Control"},
		{"response-content-disposition", "Content-Disposition"}, {"response-content-encoding", "Content-Encoding"},
	} {
		if !q.query.Has(o[0]) {
			continue
		}
		v := q.query.Get(o[0])
		for i := 0; i < len(v); i++ {
			if v[i] < ' ' && v[i] != '\t' || v[i] == 0x7f {
				return apierr.Errorf(apierr.InvalidArgument, "%s holds a control character.", o[0]).With("ArgumentName", o[0])
			}
		}
		if o[1] == "Expires" {
			v = normalizeExpires(v)
		}
		q.w.set(o[1], v)
	}
	return nil
}
