package copier

import (
	"bytes"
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
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	maxPutBytes    = 5 << 30
	smallBodyBytes = 32 << 10 // read into memory, so that it is sent together with the headers
)

// WriteRules say how the copies in a bucket are written.
type WriteRules struct {
	SourceID   string   // names the source in stamps
	UploadMark []byte   // sent as the highest part of each upload; see AbortMarked
	Adopts     [][]byte // the marks of the uploads that may be continued
	Uploads    *Uploads

	CurrentOnly      bool // originals are copied without their histories
	KeepTimes        bool
	AllChecksums     bool // the destination is objstore, which stores every kind of checksum
	DefaultRetention bool // the destination's bucket has one
	DryRun           bool

	DefaultEncryption Encryption // of the destination's bucket
	KMSKey            string     // if set, replaces each of the source's KMS keys
	IgnoreEncryption  bool       // copies get the default encryption, which may be none
}

// Transfer copies versions of one key, one at a time.
type Transfer struct {
	WriteRules
	Src, Dst *Bucket
	Key      string

	Wrote    map[string]Attributes                      // receives the originals' attributes, by the attempt in each stamp
	OnChange func(text string)                          // told how a copy differs from its original
	OnRead   func(ctx context.Context, bytes int) error // called concurrently for the bytes to send; may wait

	committed http.Header // of the response that last added or removed a version
	below     time.Time   // of the entry that the next copy goes on top of, if known
}

// Original is a version at the source, with what a read says about it.
type Original struct {
	Version
	Header http.Header
	Attrs  Attributes
	Target Encryption // of a new copy

	// chooseMetadata sets these.
	stored   http.Header
	stamp    Stamp
	md5Parts bool // objstore has said so of each part's ETag
	stamped  bool // if not, the copy has no room for the stamp, and only an equal ETag identifies it
}

// ETagOf returns the ETag in a response, without quotes.
func ETagOf(h http.Header) string { return strings.Trim(h.Get("Etag"), `"`) }

func servedByMinIO(h http.Header) bool { return strings.HasPrefix(h.Get("Server"), "MinIO") }

// Encrypted reports whether the source stores the version encrypted.
func (o *Original) Encrypted() bool { return o.Header.Get(sseHeader) != "" }

// Describe checks a version's headers against its listing, and reads its attributes.
func (t *Transfer) Describe(ctx context.Context, v Version, h http.Header) (o *Original, err error) {
	o = &Original{Version: v, Header: h, Target: t.encryptionFor(EncryptionOf(h))}
	size := h.Get("Content-Length")
	if (ETagOf(h) != v.ETag && !o.Encrypted()) || (size != "" && size != strconv.FormatInt(v.Size, 10)) {
		return nil, ErrChanged
	}
	o.Attrs, err = t.Src.Attributes(ctx, t.Src.At(t.Key, v), h, true)
	return o, err
}

// condition makes a write depend on the current ETag, which is empty for none.
func condition(current string) http.Header {
	if current == "" {
		return http.Header{"If-None-Match": {"*"}}
	}
	return http.Header{"If-Match": {`"` + current + `"`}}
}

// Copy adds a version on top of the current ETag, and returns the new one. admit sees the
// original before anything is written.
//
// The copy's ETag is known before it is written, and other bytes are never committed. Usually it
// is the source's ETag, which checks the whole way from the first upload at no cost here. Where
// that is no MD5, a separate read computes it. SSE-KMS gives the copy a random ETag, so there the
// destination checks the MD5 of each request, and a checksum identifies the copy. The original's
// checksum can also check and identify a multipart copy, which saves the separate read.
func (t *Transfer) Copy(ctx context.Context, v Version, current string, admit func(*Original) error,
) (o *Original, etag string, err error) {
	var body io.ReadCloser
	var h http.Header
	if t.inParts(v) || t.DryRun {
		h, err = t.Src.Head(ctx, t.Src.At(t.Key, v), 0)
	} else {
		body, h, err = t.Src.get(ctx, t.Src.At(t.Key, v), http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}})
	}
	if err != nil {
		return nil, "", err
	}
	if body != nil {
		defer body.Close()
	}
	if o, err = t.Describe(ctx, v, h); err == nil {
		err = admit(o)
	}
	if err == nil {
		err = t.chooseMetadata(ctx, o)
	}
	switch {
	case err != nil:
	case t.DryRun:
		if !t.randomETag(o.Target) {
			etag = o.ETag
		}
		_, err = t.creationHeaders(o, expected{etag: etag})
	case t.inParts(v):
		etag, err = t.copyParts(ctx, o, current)
	default:
		etag, err = t.copyWhole(ctx, o, body, current)
	}
	return o, etag, err
}

func (t *Transfer) copyWhole(ctx context.Context, o *Original, body io.ReadCloser, current string,
) (string, error) {
	var want expected
	if c := t.keptChecksum(o); !c.composite() {
		want.checksum = c
	}
	sum, err := hex.DecodeString(o.ETag)
	needsMD5 := err != nil || len(sum) != md5.Size || o.Encrypted()
	needsChecksum := t.randomETag(o.Target) && want.checksum.value == ""
	if needsMD5 || needsChecksum {
		read, err := readSums(body, o.Size, addedChecksum)
		if err != nil {
			return "", t.Src.Wrap(err)
		}
		if needsMD5 {
			sum = read.md5
		}
		if needsChecksum {
			want.checksum = checksum{addedChecksum.String(), base64.StdEncoding.EncodeToString(read.added)}
		}
		if body, err = t.open(ctx, o, span{0, o.Size}); err != nil {
			return "", err
		}
		defer body.Close()
	}
	if !t.randomETag(o.Target) {
		want.etag = hex.EncodeToString(sum)
	}
	h, err := t.creationHeaders(o, want)
	if err != nil {
		return "", err
	}
	maps.Copy(h, t.stateTime(condition(current), o.Version))
	h.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum))
	if c := want.checksum; c.value != "" {
		h.Set(checksumPrefix+c.algorithm, c.value)
	}
	etag, err := t.put(ctx, nil, h, body, o.Size)
	if err == nil && !want.confirmedBy(etag) {
		err = Permanentf("the destination stored it with a wrong ETag")
	}
	return etag, err
}

// put sends an object or a part, and returns its ETag.
func (t *Transfer) put(ctx context.Context, query url.Values, h http.Header, body io.Reader, size int64,
) (string, error) {
	body = &sourceReader{ctx, body, t}
	if size <= smallBodyBytes {
		data := make([]byte, size)
		if _, err := io.ReadFull(body, data); err != nil {
			return "", err
		}
		body = bytes.NewReader(data)
	} else if t.Dst.replicating {
		ctx, body = withPacedBody(ctx, body)
	}
	_, answer, err := t.Dst.Send(ctx, Call{http.MethodPut, t.Dst.At(t.Key, Version{}), query, h, body, size})
	if query == nil {
		t.committed = answer
	}
	return ETagOf(answer), err
}

// sourceReader reports progress, and names the source in an error that ends an upload.
type sourceReader struct {
	ctx      context.Context
	body     io.Reader
	transfer *Transfer
}

func (r *sourceReader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	if err := r.transfer.OnRead(r.ctx, n); err != nil {
		return 0, err
	}
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("read from the %w: %w", ErrSource, err)
	}
	return n, err
}

// span is a range of an object's bytes.
type span struct{ offset, size int64 }

// open reads a range, and fails if the object has been replaced.
func (t *Transfer) open(ctx context.Context, o *Original, s span) (io.ReadCloser, error) {
	h := http.Header{}
	if s.size != o.Size {
		h.Set("Range", fmt.Sprintf("bytes=%d-%d", s.offset, s.offset+s.size-1))
	}
	body, answer, err := t.Src.get(ctx, t.Src.At(t.Key, o.Version), h)
	// For an empty, encrypted folder object, MinIO's HEAD and GET give different ETags.
	bothEmpty := o.Size == 0 && answer.Get("Content-Length") == "0"
	if err == nil && ETagOf(answer) != ETagOf(o.Header) && !bothEmpty {
		body.Close()
		return nil, ErrChanged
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

// SameBytes reads a version from both stores.
func (t *Transfer) SameBytes(ctx context.Context, o *Original, copied Version) (bool, error) {
	body, err := t.open(ctx, o, span{0, o.Size})
	if err != nil {
		return false, err
	}
	defer body.Close()
	want, err := hashBody(sha256.New(), io.NopCloser(&sourceReader{ctx, body, t}), o.Size)
	if err != nil {
		return false, err
	}
	if body, _, err = t.Dst.get(ctx, t.Dst.At(t.Key, copied), nil); err != nil {
		return false, err
	}
	got, err := hashBody(sha256.New(), body, o.Size)
	if err != nil || !bytes.Equal(got, want) {
		return false, t.Dst.Wrap(err)
	}
	return true, nil
}

// ErrChanged means that a listing is out of date.
var ErrChanged = Permanentf("it changed while it was copied; run the command again")

// Outdated reports whether a failure may be due to a change since the key was listed.
func Outdated(err error) bool {
	r := Response(err)
	return errors.Is(err, ErrChanged) || r.Code == "BadDigest" ||
		r.StatusCode == http.StatusPreconditionFailed || r.StatusCode == http.StatusNotFound
}
