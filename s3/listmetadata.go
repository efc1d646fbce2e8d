package s3

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"objstore/metadata"
	"objstore/object"
)

// With metadata=true, MinIO lists each object's headers and tags, and `mc find` filters by them. mc
// sends the parameter for diff and mirror too, so it cannot be refused. An entry shows only what its
// caller could read with HeadObject and GetObjectTagging. Such pages are short, so that they fit
// into slotBytes once their versions have been read.

const (
	maxDescribedKeys  = 100
	maxDescribedBytes = 128 << 10 // of XML for a page; one entry has at most about 100 KiB
	maxVersionBytes   = 24 << 10  // with the most headers and tags, while it is looked up
)

// descriptions holds the additional XML for the entries of a page.
type descriptions map[*metadata.Entry]string

// listedVersion is an entry of a page, with the ID that addresses it. That is zero in a listing of objects.
type listedVersion struct {
	*metadata.Entry
	id metadata.VersionID
}

// describedPage returns the page that list returns. For a request with metadata=true, it lowers l.Max
// until the page fits, and fills q.described.
func describedPage[P any](q *request, l *listing, list func() (P, error), entries func(P) []listedVersion) (P, error) {
	if !strings.EqualFold(q.query.Get("metadata"), "true") {
		return list()
	}
	for l.Max = min(l.Max, maxDescribedKeys); ; l.Max = max(1, l.Max/4) {
		page, err := list()
		if err != nil {
			return page, err
		}
		if fits, err := q.describeEntries(entries(page)); fits || err != nil {
			return page, err
		}
	}
}

func listedObjects(page object.ListResult) (entries []listedVersion) {
	for i := range page.Entries {
		entries = append(entries, listedVersion{Entry: &page.Entries[i]})
	}
	return entries
}

func listedVersions(page object.ListVersionsResult) (entries []listedVersion) {
	for i := range page.Versions {
		if v := &page.Versions[i]; !v.DeleteMarker {
			entries = append(entries, listedVersion{&v.Entry, v.VersionID()})
		}
	}
	return entries
}

func (q *request) describeEntries(entries []listedVersion) (fits bool, err error) {
	if len(entries) == 0 {
		return true, nil
	}
	if err := q.hold(int64(len(entries)) * maxVersionBytes); err != nil {
		return false, err
	}
	defer q.shrink(slotBytes)
	lookups := make([]object.BatchEntry, len(entries))
	for i, e := range entries {
		lookups[i] = object.BatchEntry{Key: e.Key, Version: e.id}
	}
	found, err := q.openBatch(lookups, false)
	if err != nil {
		return false, err
	}
	defer found.Close()
	q.described = make(descriptions, len(entries))
	size := 0
	for i, e := range entries {
		v, err := found.Results[i].Version, found.Results[i].Err
		if isAbsent(err) { // deleted since the listing
			continue
		} else if err != nil {
			return false, err
		}
		if v.ID != e.Version { // replaced since the listing; an entry must not mix two objects
			*e.Entry = metadata.Entry{Key: e.Key, Version: v.ID, Size: v.Size, ETag: v.ETag, ModTime: v.ModTime}
		}
		text, err := q.describeEntry(e, v)
		size += len(text)
		if err != nil || (size > maxDescribedBytes && i > 0) {
			return false, err
		}
		q.described[e.Entry] = text
	}
	return true, nil
}

// describeEntry returns the UserMetadata and UserTags elements that the caller may see.
func (q *request) describeEntry(e listedVersion, v *metadata.Version) (string, error) {
	p := permission{target: target{q.bucket, e.Key}, version: e.id.String(), optional: true,
		tags: &objectTags{known: true, version: v.ID, pairs: v.Tags}}
	var x xmlBuf
	allowed, err := q.may(p.with("s3:GetObject"))
	if allowed {
		x.userMetadata(v.Headers)
	}
	if err != nil || len(v.Tags) == 0 {
		return string(x.b), err
	}
	if allowed, err = q.may(p.with("s3:GetObjectTagging")); allowed {
		tags := url.Values{}
		for _, tag := range v.Tags {
			tags.Set(tag.Name, tag.Value)
		}
		x.elem("UserTags", tags.Encode())
	}
	return string(x.b), err
}

// userMetadata writes each header as an element, in MinIO's letter case. It omits a header that XML
// cannot hold, which would make the whole page unreadable.
func (x *xmlBuf) userMetadata(headers []metadata.Pair) {
	x.open("UserMetadata")
	if !slices.ContainsFunc(headers, func(h metadata.Pair) bool { return h.Name == "Content-Type" }) {
		x.elem("content-type", defaultContentType)
	}
	for _, h := range headers {
		name := strings.ToLower(h.Name)
		if strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
			continue
		}
		if isAmzName(name) {
			name = http.CanonicalHeaderKey(name)
		}
		x.elem(name, h.Value)
	}
	x.close("UserMetadata")
}
