package migrate

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"
)

const (
	stampHeader = "X-Amz-Meta-Objstore-Source"
	timeLayout  = "2006-01-02T15:04:05.000Z"
	currentID   = "current" // in place of the ID, if the original was copied as the key's current version
)

// stamp is the metadata entry that ties a copy to its original.
//
// A copy gets a new version ID, and two versions may have the same bytes. Listings
// therefore cannot say which original a version here stands for, or whether a user wrote it. The
// stamp can, and is committed together with the copy.
//
// Clients carry metadata along when they copy or edit an object. So a stamp ends with a digest of
// the copy's bucket, key and ETag, and is void on any other object. With SSE-KMS the ETag is not
// known before the write, and the copy's checksum takes its place.
type stamp struct {
	modified, id string // of the original, readable for people
	origin       string // see version.origin
	attributes   string // digest of the tags and lock when the copy was made
	attempt      string // random: tells a second write of ours from a user's CopyObject

	// Release 0.3 wrote neither of these. It reads six fields, so they share the field of attempt.
	source  string // the ID in the source's record
	headers string // start of the headersDigest when the copy was made
}

func digest(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return hex.EncodeToString(sum[:8])
}

// origin identifies a version of a key at the source. The null version can be replaced, so its
// time counts too.
func (v version) origin() string {
	if v.null() {
		return digest(v.modified.UTC().Format(timeLayout), v.etag)
	}
	return digest(v.id, v.etag)
}

func (v version) null() bool { return v.id == "" || v.id == nullVersion }

// names reports whether v is the original, even if only one of the two was listed with its ID.
func (s stamp) names(v version) bool {
	switch {
	case s.id == currentID:
		v.id = ""
	case v.id == "" && s.modified == v.modified.UTC().Format(timeLayout):
		v.id = s.id
	}
	return s.origin == v.origin()
}

func newStamp(original version, a attributes) stamp {
	return stamp{modified: original.modified.UTC().Format(timeLayout), id: cmp.Or(original.id, nullVersion),
		origin: original.origin(), attributes: a.digest(), attempt: rand.Text()[:8]}
}

func (s stamp) format(bucket, key, content string) string {
	writer := s.attempt + "." + s.source + "." + s.headers
	return strings.Join([]string{s.modified, url.QueryEscape(s.id), s.origin, s.attributes, writer,
		digest(bucket, key, content)}, " ")
}

// parseStamp returns zero unless text was written for this object.
func parseStamp(text, bucket, key, content string) stamp {
	f := strings.Split(text, " ")
	if len(f) != 6 || f[5] != digest(bucket, key, content) {
		return stamp{}
	}
	id, err := url.QueryUnescape(f[1])
	if err != nil {
		return stamp{}
	}
	attempt, rest, _ := strings.Cut(f[4], ".")
	source, headers, _ := strings.Cut(rest, ".")
	return stamp{f[0], id, f[2], f[3], attempt, source, headers}
}
