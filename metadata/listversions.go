package metadata

import (
	"bytes"
	"strings"

	"objstore/metadata/host"
)

// VersionEntry is one row of a version listing.
type VersionEntry struct {
	Entry
	Seq          uint64
	Versioned    bool
	DeleteMarker bool
	Latest       bool   // it is the newest version of its key
	Tags         []Pair // only with Query.WithTags
	Lock         Lock
}

// VersionID returns the ID that addresses the version.
func (e *VersionEntry) VersionID() VersionID { return versionIDOf(e.Versioned, e.Seq, e.Version) }

// maxListedTags is how many bytes of tags end a page early.
const maxListedTags = 512 << 10

const minVersionEntry = 1 + minCurrentRow + 6

func appendVersionEntry(b []byte, e *VersionEntry) []byte {
	row := currentRow{Version: e.Version, Seq: e.Seq, Size: e.Size, ETag: e.ETag, ModTime: e.ModTime, Algorithm: e.Algorithm,
		Composite: e.Composite, Versioned: e.Versioned}
	b = appendBool(appendBool(row.append(appendStr(b, e.Key)), e.DeleteMarker), e.Latest)
	return e.Lock.append(appendList(b, e.Tags, appendPair))
}

func readVersionEntry(d *dec) (e VersionEntry) {
	e.Key = d.str()
	row := readCurrent(d)
	row.fill(&e.Entry)
	e.Seq, e.Versioned = row.Seq, row.Versioned
	e.DeleteMarker = d.bool()
	e.Latest = d.bool()
	e.Tags = list(d, minPair, readPair)
	e.Lock = readLock(d)
	return e
}

// commonPrefix returns the start of key, up to and including the first delimiter after the query's prefix.
func (q *Query) commonPrefix(key string) (string, bool) {
	if rest, ok := strings.CutPrefix(key, q.Prefix); ok && q.Delimiter != "" {
		if i := strings.Index(rest, q.Delimiter); i >= 0 {
			return key[:len(q.Prefix)+i+len(q.Delimiter)], true
		}
	}
	return "", false
}

// versionsUnder returns the range of the v/ rows of all keys with a prefix.
func (x *reader) versionsUnder(prefix string) (lower, upper []byte) {
	return x.k.bounds(tagVersion, appendEscaped(nil, prefix)...)
}

// versionsAfter returns the row key at which a listing continues after the query's markers.
func (x *reader) versionsAfter(q *Query) ([]byte, error) {
	if prefix, ok := q.commonPrefix(q.After); ok {
		_, end := x.versionsUnder(prefix)
		return end, nil
	}
	first, end := x.k.bounds(tagVersion, appendKeyPart(nil, q.After)...)
	seq := q.Target.Seq
	switch {
	case q.Target.IsZero():
		return end, nil
	case q.Target.Null:
		var ok bool
		var err error
		if seq, ok, err = x.nullSeq(q.After); !ok || err != nil {
			return first, err // it was deleted, and its place is unknown: repeating versions is better than skipping them
		}
	}
	return append(bytes.Clone(x.k.version(q.After, seq)), 0), nil
}

// listVersions answers QueryVersions. A page continues after Answer.Next and, if that is a key, the last entry's version.
func (x *reader) listVersions(q *Query, a *Answer) (err error) {
	lower, upper := x.versionsUnder(q.Prefix)
	var last string // the key or common prefix before the iterator
	var resumed summary
	if q.After != "" {
		after, err := x.versionsAfter(q)
		if err != nil {
			return err
		}
		if bytes.Compare(after, lower) > 0 {
			lower = after
		}
		if resumed, _, err = x.latest(q.After); err != nil {
			return err
		}
	}
	if q.Max == 0 || bytes.Compare(lower, upper) >= 0 {
		return nil
	}
	it, err := x.r.Iter(lower, upper)
	if err != nil {
		return err
	}
	defer func() {
		host.CompactIfSparse(it)
		closeErr := it.Close()
		if err == nil {
			err = closeErr
		}
	}()
	tagBytes := 0
	for ok := it.Next(); ok; {
		if len(a.Versions)+len(a.Prefixes) == q.Max || tagBytes > maxListedTags {
			a.Truncated, a.Next = true, last
			return nil
		}
		key, _, err := splitKeyPart(it.Key()[len(x.k.prefix)+1:])
		if err != nil {
			return err
		}
		if prefix, common := q.commonPrefix(key); common {
			a.Prefixes, last = append(a.Prefixes, strings.Clone(prefix)), prefix
			_, end := x.versionsUnder(prefix)
			ok = bytes.Compare(end, upper) < 0 && it.SeekGE(end)
			continue
		}
		v, err := decodeListedRow(it.Value(), key)
		if err != nil {
			return err
		}
		e := VersionEntry{Key: key, Seq: v.Seq, Versioned: v.Versioned, DeleteMarker: v.DeleteMarker, Lock: v.Lock,
			Latest: key != last && (key != q.After || v.Seq == resumed.Seq)}
		row := currentOf(&v)
		row.fill(&e.Entry)
		if q.WithTags {
			e.Tags = v.Tags
			for _, tag := range v.Tags {
				tagBytes += len(tag.Name) + len(tag.Value)
			}
		}
		a.Versions, last = append(a.Versions, e), key
		ok = it.Next()
	}
	return nil
}
