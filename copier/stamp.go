package copier

import (
	"cmp"
	"crypto/rand"
	"net/url"
	"strings"
)

const (
	StampHeader = "X-Amz-Meta-Objstore-Source"
	TimeLayout  = "2006-01-02T15:04:05.000Z"
	IDLength    = 8         // of the source and the headers in a stamp
	CurrentID   = "current" // in place of the ID, if the original was copied as the key's current version

	// keptTimePrefix starts the Attempt of a copy that was to get exactly its original's time.
	// The random characters are never in lower case.
	keptTimePrefix = "t"
)

// Stamp is the metadata entry that ties a copy to its original.
//
// A copy gets a new version ID, and two versions may have the same bytes. Listings
// therefore cannot say which original a version here stands for, or whether a user wrote it. The
// Stamp can, and is committed together with the copy.
//
// Clients carry metadata along when they copy or edit an object. So a stamp ends with a digest of
// the copy's bucket, key and ETag, and is void on any other object. With SSE-KMS the ETag is not
// known before the write, and the copy's checksum takes its place.
type Stamp struct {
	modified, ID string // of the original, readable for people
	Origin       string // see Version.Origin
	attributes   string // digest of the tags and lock when the copy was made
	Attempt      string // random: tells a second write of ours from a user's CopyObject

	// Release 0.3 wrote neither of these. It reads six fields, so they share the field of attempt.
	Source  string // the ID in the source's record
	headers string // start of the HeadersDigest when the copy was made
}

// Origin identifies a version of a key at the source. The null version can be replaced, so its
// time counts too.
func (v Version) Origin() string {
	if v.Null() {
		return Digest(v.Modified.UTC().Format(TimeLayout), v.ETag)
	}
	return Digest(v.ID, v.ETag)
}

// Null reports whether v was written without versioning.
func (v Version) Null() bool { return v.ID == "" || v.ID == NullVersion }

// Names reports whether v is the original, even if only one of the two was listed with its ID.
func (s Stamp) Names(v Version) bool {
	switch {
	case s.ID == CurrentID:
		v.ID = ""
	case v.ID == "" && s.modified == v.Modified.UTC().Format(TimeLayout):
		v.ID = s.ID
	}
	return s.Origin == v.Origin()
}

// NewStamp returns the stamp for one attempt to copy a version.
func NewStamp(original Version, a Attributes) Stamp {
	return Stamp{modified: original.Modified.UTC().Format(TimeLayout), ID: cmp.Or(original.ID, NullVersion),
		Origin: original.Origin(), attributes: a.Digest(), Attempt: rand.Text()[:8]}
}

// madeWith reports whether the copy was made with these tags and this lock.
func (s Stamp) madeWith(a Attributes) bool { return Matches(s.attributes, a.digest) }

func (s Stamp) format(bucket, key, content string) string {
	writer := s.Attempt + "." + s.Source + "." + s.headers
	return strings.Join([]string{s.modified, url.QueryEscape(s.ID), s.Origin, s.attributes, writer,
		Digest(bucket, key, content)}, " ")
}

// parseStamp returns zero unless text was written for this object.
func parseStamp(text, bucket, key, content string) Stamp {
	if !Matches(text[strings.LastIndex(text, " ")+1:], func(f Form) string { return f.Digest(bucket, key, content) }) {
		return Stamp{}
	}
	return stampOf(text)
}

// stampOf is parseStamp for whichever object the text was written.
func stampOf(text string) Stamp {
	f := strings.Split(text, " ")
	if len(f) != 6 {
		return Stamp{}
	}
	id, err := url.QueryUnescape(f[1])
	if err != nil {
		return Stamp{}
	}
	attempt, rest, _ := strings.Cut(f[4], ".")
	source, headers, _ := strings.Cut(rest, ".")
	return Stamp{f[0], id, f[2], f[3], attempt, source, headers}
}
