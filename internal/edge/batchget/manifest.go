package batchget

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
)

const (
	// ContentTypeManifest marks a response that is only the manifest.
	ContentTypeManifest = "application/json"
	// ContentTypeBodies marks a response with the manifest's length, the manifest and the bodies.
	ContentTypeBodies = "application/octet-stream"
	// MaxManifestBytes bounds an encoded manifest, whose messages may quote every key.
	MaxManifestBytes = 8 << 20
	// StatusOK is the status of every successful entry, including a range.
	StatusOK = 200

	// GainHeader asks for Result.RewriteGain in a request with Head.
	GainHeader = "X-Amz-Objstore-Rewrite-Gain"

	prefixLen = 8
)

// The values of Result.RewriteGain.
const (
	GainsNothing    = "nothing"
	GainsLife       = "life"       // The new object would expire more than a day later.
	GainsEncryption = "encryption" // The bucket's default mode is stronger than the object's.
)

// Manifest has one result for each entry, in request order.
type Manifest struct {
	Results []Result `json:"results"`
}

// Result is the outcome of one entry. A failed entry has only Status, Code and Message.
type Result struct {
	Status    int    `json:"status"`
	Code      string `json:"code,omitempty"` // an S3 error code
	Message   string `json:"message,omitempty"`
	ETag      string `json:"etag,omitempty"` // without quotes
	VersionID string `json:"versionId,omitempty"`
	Size      int64  `json:"size,omitempty"`   // of the whole object
	At        int64  `json:"at,omitempty"`     // the body's position in the client's buffer
	Length    int64  `json:"length,omitempty"` // of the body; 0 with Request.Head

	// Checksum is that of the whole object, as ALGORITHM:VALUE, if x-amz-checksum-mode asked for it.
	Checksum string `json:"checksum,omitempty"`

	// RewriteGain is what a PUT of the same bytes would gain, if GainHeader asked and the node knows it.
	RewriteGain string `json:"rewriteGain,omitempty"`
}

// OK reports whether the entry succeeded.
func (r *Result) OK() bool { return r.Status == StatusOK }

// Encode returns the manifest's JSON. Unlike json.Marshal it does not escape HTML, which could make
// a key that a message quotes six times as long as it was in the request.
func (m *Manifest) Encode() ([]byte, error) {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	err := e.Encode(m)
	return bytes.TrimSpace(text.Bytes()), err
}

// Frame returns an encoded manifest with its length before it, as ReadManifest expects.
func Frame(manifest []byte) []byte {
	framed := make([]byte, 0, prefixLen+len(manifest))
	return append(binary.BigEndian.AppendUint64(framed, uint64(len(manifest))), manifest...)
}

// ReadManifest reads the start of a ContentTypeBodies response, and leaves r at the first body.
func ReadManifest(r io.Reader, entries int) (*Manifest, error) {
	var prefix [prefixLen]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, fmt.Errorf("read the manifest's length: %w", err)
	}
	n := binary.BigEndian.Uint64(prefix[:])
	if n > MaxManifestBytes {
		return nil, fmt.Errorf("a manifest of %d bytes exceeds the limit of %d", n, MaxManifestBytes)
	}
	text := make([]byte, n)
	if _, err := io.ReadFull(r, text); err != nil {
		return nil, fmt.Errorf("read the manifest: %w", err)
	}
	return ParseManifest(text, entries)
}

// ParseManifest decodes the answer to a request with the given number of entries. It ignores
// unknown fields. At+Length does not overflow, but the caller must check it against its buffer.
func ParseManifest(text []byte, entries int) (*Manifest, error) {
	m := &Manifest{Results: make([]Result, 0, entries)}
	if err := json.Unmarshal(text, m); err != nil {
		return nil, fmt.Errorf("decode the manifest: %w", err)
	}
	if len(m.Results) != entries {
		return nil, fmt.Errorf("the manifest has %d results for %d entries", len(m.Results), entries)
	}
	for i := range m.Results {
		if r := &m.Results[i]; !r.valid() {
			return nil, fmt.Errorf("the manifest's result %d is invalid: status %d, size %d, at %d, length %d",
				i, r.Status, r.Size, r.At, r.Length)
		}
	}
	return m, nil
}

func (r *Result) valid() bool {
	if !r.OK() {
		return r.Status >= 300 && r.At == 0 && r.Length == 0
	}
	return 0 <= r.Length && r.Length <= r.Size && 0 <= r.At && r.At <= math.MaxInt64-r.Length
}
