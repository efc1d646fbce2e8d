package copier

import (
	"context"
	"net/http"
	"strings"
)

// Inspected is a listed version, with what its headers say.
type Inspected struct {
	Version
	Stamp      Stamp  // zero on markers, and on what users wrote
	Headers    string // digest of the stored headers
	Encryption Encryption
	delivered  bool // its own bucket's replication has copied it
	crowded    bool // its metadata may leave no room for a stamp

	AttributeHeaders http.Header // from which the caller can read attrs
	Attrs            Attributes
}

// Stamped reports whether the version has a valid stamp.
func (l *Inspected) Stamped() bool { return l.Stamp != Stamp{} }

// Rewritten reports whether a user changed a copy's headers, and kept its bytes and its stamp.
func (l *Inspected) Rewritten() bool { return !strings.HasPrefix(l.Headers, l.Stamp.headers) }

// Retagged reports whether a copy's tags or lock have changed since it was made, by a user or by a run.
func (l *Inspected) Retagged() bool { return !l.Stamp.madeWith(l.Attrs) }

// ReadStamp fills in l from the headers of its version, which must not be a marker.
func (b *Bucket) ReadStamp(ctx context.Context, key string, l *Inspected) error {
	h, err := b.Head(ctx, b.At(key, l.Version), 0)
	if err != nil {
		return err
	}
	l.Encryption, l.Headers = EncryptionOf(h), HeadersDigest(h)
	l.crowded = crowded(h)
	l.delivered = h.Get("X-Amz-Replication-Status") == "COMPLETED"
	// MinIO's listing and HEAD can give different ETags for an encrypted object.
	if ETagOf(h) != l.ETag && (!b.otherVendor || l.Encryption.Algorithm == "") {
		return ErrChanged
	}
	for _, content := range []string{l.ETag, checksumOf(h).value} {
		l.Stamp = parseStamp(h.Get(StampHeader), b.Bucket, b.Stored(key), content)
		if l.Stamped() {
			break
		}
	}
	if l.Rewritten() && Matches(l.Stamp.headers, func(f Form) string { return headersDigest(f, h)[:IDLength] }) {
		l.Stamp.headers = l.Headers[:IDLength] // An older release has made the copy.
	}
	for _, name := range []string{TagCountHeader, modeHeader, untilHeader, holdHeader} {
		if value := h.Get(name); value != "" {
			if l.AttributeHeaders == nil {
				l.AttributeHeaders = http.Header{}
			}
			l.AttributeHeaders.Set(name, value)
		}
	}
	return nil
}
