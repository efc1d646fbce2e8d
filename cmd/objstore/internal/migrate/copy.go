package migrate

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"objstore/internal/sigv4"
	"objstore/metadata"
)

const (
	metaPrefix     = "X-Amz-Meta-"
	maxPutBytes    = 5 << 30
	smallBodyBytes = 32 << 10 // read into memory, so that it is sent together with the headers
)

// original is a version at the source, with what a read says about it.
type original struct {
	version
	header http.Header
	attrs  attributes
	target encryption // of a new copy
}

func etagOf(h http.Header) string { return strings.Trim(h.Get("Etag"), `"`) }

func servedByMinIO(h http.Header) bool { return strings.HasPrefix(h.Get("Server"), "MinIO") }

func (o *original) encrypted() bool { return o.header.Get(sseHeader) != "" }

func (k *keySync) describe(ctx context.Context, v version, h http.Header) (o *original, err error) {
	o = &original{version: v, header: h, target: k.encryptionFor(h)}
	size := h.Get("Content-Length")
	if etagOf(h) != v.etag && !o.encrypted() || size != "" && size != strconv.FormatInt(v.size, 10) {
		return nil, errChanged
	}
	o.attrs, err = k.src.attributes(ctx, k.src.at(k.key, v), h, true)
	if o.attrs.partial && h.Get(tagCountHeader) != "" && len(o.attrs.tags) == 0 {
		k.note(Skipped, "has tags that the source does not reveal")
	}
	if (o.attrs.mode != "" || o.attrs.hold) && !k.dst.locking && !k.mayConfigure() {
		k.note(Skipped, "its retention or legal hold is not kept; enable object lock on the bucket here")
		o.attrs.mode, o.attrs.until, o.attrs.hold = "", "", false
	}
	return o, err
}

// storedHeaders returns the headers of a response that belong to the object, without a stamp.
func storedHeaders(h http.Header) http.Header {
	stored := http.Header{}
	for name, values := range h {
		switch name {
		case rawExpiresHeader:
			stored.Set("Expires", values[0])
		case "Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-Type":
			stored.Set(name, strings.Join(values, ", "))
		default:
			if strings.HasPrefix(name, metaPrefix) && name != stampHeader {
				stored.Set(name, strings.Join(values, ","))
			}
		}
	}
	return stored
}

// headersDigest summarizes the stored headers, apart from what stores write in different ways.
func headersDigest(h http.Header) string {
	plain := map[string]string{}
	for name, values := range storedHeaders(h) {
		value := values[0]
		if text, err := new(mime.WordDecoder).DecodeHeader(value); err == nil {
			value = text
		}
		if name == "Content-Encoding" {
			value = strings.NewReplacer("aws-chunked", "", ",", "", " ", "").Replace(value)
		}
		if name != "Expires" && value != "" && value != "binary/octet-stream" {
			plain[name] = value
		}
	}
	return digest(fmt.Sprintf("%q", plain))
}

// metadataBytes measures user metadata as the destination does.
func metadataBytes(h http.Header) (n int) {
	for name, values := range h {
		if name, ok := strings.CutPrefix(name, metaPrefix); ok {
			text, err := new(mime.WordDecoder).DecodeHeader(values[0])
			if err != nil || mime.BEncoding.Encode("UTF-8", text) != values[0] {
				text = values[0]
			}
			n += len(name) + len(text)
		}
	}
	return n
}

// creationHeaders returns the headers that create a copy.
func (k *keySync) creationHeaders(o *original, want expected) (http.Header, error) {
	h, s := storedHeaders(o.header), newStamp(o.version, o.attrs)
	s.source, s.headers = k.record[idField], headersDigest(o.header)[:idLength]
	if k.currentOnly {
		s.id = currentID
	}
	h.Set(stampHeader, s.format(k.dst.bucket, k.dst.stored(k.key), cmp.Or(want.etag, want.checksum.value)))
	if metadataBytes(h) > metadata.MaxUserMeta {
		h.Del(stampHeader) // an equal ETag then identifies the copy
		if metadataBytes(h) > metadata.MaxUserMeta || want.etag != o.etag {
			return nil, permanentf("its metadata does not fit into 2 KiB; shorten it at the source, or use --exclude")
		}
		k.note(Changed, "its metadata has no room for the original time and version ID")
	}
	k.wrote[s.attempt] = o.attrs
	maps.Copy(h, o.target.header())
	if pairs := o.header.Get(kmsContextHeader); pairs != "" && o.target.opaque() && !k.IgnoreEncryption {
		h.Set(kmsContextHeader, pairs)
	}
	if len(o.attrs.tags) > 0 {
		tags := url.Values{}
		for key, value := range o.attrs.tags {
			tags.Set(key, value)
		}
		h.Set("X-Amz-Tagging", sigv4.CanonicalQuery(tags))
	}
	if k.defaultRetention || o.attrs.mode != "" || o.attrs.hold {
		h.Set(modeHeader, governance)
		h.Set(untilHeader, placeholderUntil)
	}
	return h, nil
}

// condition makes a write depend on the current ETag, which is empty for none.
func condition(current string) http.Header {
	if current == "" {
		return http.Header{"If-None-Match": {"*"}}
	}
	return http.Header{"If-Match": {`"` + current + `"`}}
}

func (k *keySync) noteChanges(o *original, etag string, here encryption) {
	k.noteEncryption(o, here)
	if etag != o.etag && !here.opaque() {
		k.note(Changed, "has another ETag here; the copy was checked against a second read")
	}
	if class := o.header.Get("X-Amz-Storage-Class"); class != "" && class != "STANDARD" {
		k.note(Changed, "storage class "+class+" becomes STANDARD")
	}
	if o.header.Get("X-Amz-Website-Redirect-Location") != "" {
		k.note(Skipped, "website redirects are not supported")
	}
	if o.header.Get("X-Amz-Missing-Meta") != "" {
		k.note(Skipped, "has metadata that the source cannot return")
	}
}

// copy adds a version on top of the current ETag, and returns the new one. newer will follow it.
//
// The copy's ETag is known before it is written, and other bytes are never committed. Usually it
// is the source's ETag, which checks the whole way from the first upload at no cost here. Where
// that is no MD5, a separate read computes it. SSE-KMS gives the copy a random ETag, so there the
// destination checks the MD5 of each request, and a checksum identifies the copy.
func (k *keySync) copy(ctx context.Context, v version, newer []version, current string) (etag string, err error) {
	var body io.ReadCloser
	var h http.Header
	inParts := strings.Contains(v.etag, "-") && v.size > 0 || v.size > maxPutBytes
	if inParts || k.DryRun {
		h, err = k.src.head(ctx, k.src.at(k.key, v), 0)
	} else {
		body, h, err = k.src.get(ctx, k.src.at(k.key, v), http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}})
	}
	if err != nil {
		return "", err
	}
	if body != nil {
		defer body.Close()
	}
	o, err := k.describe(ctx, v, h)
	if err == nil {
		err = k.checkExpiry(o, newer)
	}
	if err == nil {
		err = k.probeEncryption(ctx, o.target)
	}
	switch {
	case err != nil:
	case k.DryRun:
		if !o.target.opaque() {
			etag = o.etag
		}
		_, err = k.creationHeaders(o, expected{etag: etag})
	case inParts:
		etag, err = k.copyParts(ctx, o, current)
	default:
		etag, err = k.copyWhole(ctx, o, body, current)
	}
	if err == nil {
		k.noteChanges(o, etag, o.target)
	}
	return etag, err
}

func (k *keySync) copyWhole(ctx context.Context, o *original, body io.ReadCloser, current string,
) (string, error) {
	var want expected
	if c := k.keptChecksum(o); !c.composite() {
		want.checksum = c
	}
	sum, err := hex.DecodeString(o.etag)
	needsMD5 := err != nil || len(sum) != md5.Size || o.encrypted()
	needsChecksum := o.target.opaque() && want.checksum.value == ""
	if needsMD5 || needsChecksum {
		read, err := readSums(body, o.size)
		if err != nil {
			return "", k.src.wrap(err)
		}
		if needsMD5 {
			sum = read.md5
		}
		if needsChecksum {
			want.checksum = checksum{addedChecksum.String(), base64.StdEncoding.EncodeToString(read.added)}
		}
		if body, err = k.open(ctx, o, span{0, o.size}); err != nil {
			return "", err
		}
		defer body.Close()
	}
	if !o.target.opaque() {
		want.etag = hex.EncodeToString(sum)
	}
	h, err := k.creationHeaders(o, want)
	if err != nil {
		return "", err
	}
	maps.Copy(h, k.stateTime(condition(current), o.version))
	h.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum))
	if c := want.checksum; c.value != "" {
		h.Set(checksumPrefix+c.algorithm, c.value)
	}
	etag, err := k.put(ctx, nil, h, body, o.size)
	if err == nil && !want.confirmedBy(etag) {
		err = permanentf("the destination stored it with a wrong ETag")
	}
	return etag, err
}

// put sends an object or a part, and returns its ETag.
func (k *keySync) put(ctx context.Context, query url.Values, h http.Header, body io.Reader, size int64,
) (string, error) {
	body = &sourceReader{body, k}
	if size <= smallBodyBytes {
		data := make([]byte, size)
		if _, err := io.ReadFull(body, data); err != nil {
			return "", err
		}
		body = bytes.NewReader(data)
	}
	_, answer, err := k.dst.send(ctx, request{http.MethodPut, k.dst.at(k.key, version{}), query, h, body, size})
	return etagOf(answer), err
}

// sourceReader reports progress, and names the source in an error that ends an upload.
type sourceReader struct {
	body io.Reader
	key  *keySync
}

func (r *sourceReader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	r.key.advance(int64(n))
	r.key.progress.bytes.Add(int64(n))
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("read from the %w: %w", errSource, err)
	}
	return n, err
}

// span is a range of an object's bytes.
type span struct{ offset, size int64 }

// open reads a range, and fails if the object has been replaced.
func (k *keySync) open(ctx context.Context, o *original, s span) (io.ReadCloser, error) {
	h := http.Header{}
	if s.size != o.size {
		h.Set("Range", fmt.Sprintf("bytes=%d-%d", s.offset, s.offset+s.size-1))
	}
	body, answer, err := k.src.get(ctx, k.src.at(k.key, o.version), h)
	// For an empty, encrypted folder object, MinIO's HEAD and GET give different ETags.
	bothEmpty := o.size == 0 && answer.Get("Content-Length") == "0"
	if err == nil && etagOf(answer) != etagOf(o.header) && !bothEmpty {
		body.Close()
		return nil, errChanged
	}
	return body, err
}

// hashBody reads and closes a body, which must have this size.
func hashBody(h hash.Hash, body io.ReadCloser, size int64) ([]byte, error) {
	defer body.Close()
	n, err := io.Copy(h, io.LimitReader(body, size+1))
	if err == nil && n != size {
		err = fmt.Errorf("read %d bytes, expected %d", n, size)
	}
	return h.Sum(nil), err
}

// sameBytes reads a version from both stores.
func (k *keySync) sameBytes(ctx context.Context, o *original, l *local) (bool, error) {
	body, err := k.open(ctx, o, span{0, o.size})
	if err != nil {
		return false, err
	}
	defer body.Close()
	want, err := hashBody(sha256.New(), io.NopCloser(&sourceReader{body, k}), o.size)
	if err != nil {
		return false, err
	}
	if body, _, err = k.dst.get(ctx, k.dst.at(k.key, l.version), nil); err != nil {
		return false, err
	}
	got, err := hashBody(sha256.New(), body, o.size)
	if err != nil || !bytes.Equal(got, want) {
		return false, k.dst.wrap(err)
	}
	k.log.add(Counts{Verified: 1})
	return true, nil
}
