package buckets

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"objstore/console/internal/ui"
)

// listRequest asks for one page of objects or versions.
type listRequest struct {
	bucket, prefix, delimiter string
	versions                  bool
	after                     string // a position, or "" for the start
	limit                     int
}

// listPage is the result of a listRequest.
type listPage struct {
	folders []string
	entries []entry
	next    string // the position of the next page, or ""
}

// listPosition names the place after a key or one of its versions. It omits the listing's prefix to keep URLs short.
func listPosition(prefix, key, version string) string {
	return version + ":" + strings.TrimPrefix(key, prefix)
}

func (r *listRequest) query() url.Values {
	// XML cannot carry every key, so the keys must be encoded.
	query := url.Values{"encoding-type": {"url"}, "prefix": {r.prefix}, "max-keys": {strconv.Itoa(r.limit)}}
	if r.delimiter != "" {
		query.Set("delimiter", r.delimiter)
	}
	marker := "marker"
	if r.versions {
		marker = "key-marker"
		query.Set("versions", "")
	}
	if version, rest, ok := strings.Cut(r.after, ":"); ok {
		query.Set(marker, r.prefix+rest)
		if r.versions && version != "" {
			query.Set("version-id-marker", version)
		}
	}
	return query
}

// listResult is the response of ListObjects or ListObjectVersions.
type listResult struct {
	IsTruncated               bool
	NextMarker, NextKeyMarker string
	NextVersion               string   `xml:"NextVersionIdMarker"`
	Folders                   []string `xml:"CommonPrefixes>Prefix"`
	// Elements has all other elements, which keeps versions and delete markers in order.
	Elements []struct {
		XMLName      xml.Name
		Key          string
		Version      string `xml:"VersionId"`
		ETag         string
		IsLatest     bool
		Size         int64
		LastModified time.Time
	} `xml:",any"`
}

func list(c *ui.Call, r *listRequest) (listPage, error) {
	var result listResult
	if _, err := c.S3(&ui.S3Request{Method: http.MethodGet, Bucket: r.bucket, Query: r.query()}, &result); err != nil {
		return listPage{}, err
	}
	return result.page(r.prefix)
}

func (r *listResult) page(prefix string) (page listPage, err error) {
	decode := func(encoded string) string {
		key, failure := url.QueryUnescape(encoded)
		if failure != nil {
			err = fmt.Errorf("decode a listed key: %w", failure)
		}
		return key
	}
	for _, folder := range r.Folders {
		page.folders = append(page.folders, decode(folder))
	}
	for _, e := range r.Elements {
		if kind := e.XMLName.Local; kind == "Contents" || kind == "Version" || kind == "DeleteMarker" {
			if e.Version != nullVersion && e.Version != "" {
				e.ETag = ""
			}
			page.entries = append(page.entries, entry{Key: decode(e.Key), Version: e.Version, ETag: e.ETag, Size: e.Size, Modified: e.LastModified,
				Latest: e.IsLatest || kind == "Contents", Marker: kind == "DeleteMarker"})
		}
	}
	if r.IsTruncated {
		page.next = listPosition(prefix, decode(r.NextMarker+r.NextKeyMarker), r.NextVersion) // a response has one of the two
	}
	return page, err
}

// listVersions returns up to limit versions of one key, newest first.
func listVersions(c *ui.Call, bucket, key, after string, limit int) (listPage, error) {
	page, err := list(c, &listRequest{bucket: bucket, prefix: key, versions: true, after: after, limit: limit + 1})
	return versionsOf(key, page.entries, limit), err
}

// versionsOf selects a key's versions from a listing of limit+1 entries. They come before those of the keys that it prefixes.
func versionsOf(key string, entries []entry, limit int) listPage {
	n := 0
	for n < len(entries) && entries[n].Key == key {
		n++
	}
	if n <= limit {
		return listPage{entries: entries[:n]}
	}
	return listPage{entries: entries[:limit], next: listPosition(key, key, entries[limit-1].Version)}
}
