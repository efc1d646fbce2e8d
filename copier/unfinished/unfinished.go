// Package unfinished lists and aborts a bucket's unfinished multipart uploads, for objstore uploads
// and the console.
//
// A job that is killed during a save leaves its parts behind. They count against the quota, and no
// listing of objects shows them. S3 tells only when an upload began, which does not distinguish a
// dead writer from a slow one. So this package also reads the time of each upload's newest part.
// S3 has no conditional abort, so callers measure an upload immediately before they abort it.
package unfinished

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// partsPerPage keeps each answer within the memory that a console request has without reserving more.
const partsPerPage = "200"

// ErrGone means that an upload has been completed or aborted.
var ErrGone = errors.New("the upload is no longer open")

// Bucket sends one S3 request to a bucket, and returns the response's body. The error is ErrGone for
// NoSuchUpload.
type Bucket func(ctx context.Context, method, key string, query url.Values) ([]byte, error)

// Upload is one unfinished upload.
type Upload struct {
	Key     string    `json:"key"`
	ID      string    `json:"upload_id" xml:"UploadId"`
	Started time.Time `json:"started" xml:"Initiated"`
	Active  time.Time `json:"active"` // Measure sets it to the time of the newest part, or else to Started.
	Bytes   int64     `json:"bytes"`  // Measure sets it to the size of all parts.
}

// List returns up to limit uploads that follow another, in the order of their keys. It does not
// measure them. The zero Upload comes before the first.
func (b Bucket) List(ctx context.Context, prefix string, after Upload, limit int) (page []Upload, more bool, err error) {
	// XML cannot carry every key, so the keys must be encoded.
	query := url.Values{"uploads": {""}, "encoding-type": {"url"}, "prefix": {prefix}, "max-uploads": {strconv.Itoa(limit)}}
	if after.Key != "" {
		query.Set("key-marker", after.Key)
		query.Set("upload-id-marker", after.ID)
	}
	document, err := b(ctx, http.MethodGet, "", query)
	if err != nil {
		return nil, false, err
	}
	return parseUploads(document, after)
}

func parseUploads(document []byte, after Upload) (page []Upload, more bool, err error) {
	var result struct {
		XMLName      xml.Name `xml:"ListMultipartUploadsResult"`
		EncodingType string
		IsTruncated  bool
		Upload       []Upload
	}
	if err := xml.Unmarshal(document, &result); err != nil {
		return nil, false, fmt.Errorf("read the list of uploads: %w", err)
	}
	for _, u := range result.Upload {
		if result.EncodingType == "url" {
			u.Key, err = url.QueryUnescape(u.Key)
		}
		// Without its key or ID, the abort of an upload would delete the bucket or an object.
		if err != nil || u.Key == "" || u.ID == "" || (u.Key == after.Key && u.ID == after.ID) {
			return nil, false, fmt.Errorf("the list of uploads has an invalid or repeated entry for %q", u.Key)
		}
		page = append(page, u)
	}
	if result.IsTruncated && len(page) == 0 {
		return nil, false, errors.New("the list of uploads is incomplete, but has no entry to continue from")
	}
	return page, result.IsTruncated, nil
}

// Measure sets an upload's size and the time of its last activity.
func (b Bucket) Measure(ctx context.Context, u *Upload) error {
	u.Active, u.Bytes = u.Started, 0
	for after := 0; ; {
		query := url.Values{"uploadId": {u.ID}, "part-number-marker": {strconv.Itoa(after)}, "max-parts": {partsPerPage}}
		document, err := b(ctx, http.MethodGet, u.Key, query)
		if err != nil {
			return err
		}
		if after, err = u.addParts(document, after); err != nil || after == 0 {
			return err
		}
	}
}

// addParts adds a page of parts, and returns the marker of the next page or 0.
func (u *Upload) addParts(document []byte, after int) (next int, err error) {
	var result struct {
		XMLName              xml.Name `xml:"ListPartsResult"`
		IsTruncated          bool
		NextPartNumberMarker int
		Part                 []struct {
			LastModified time.Time
			Size         int64
		}
	}
	if err := xml.Unmarshal(document, &result); err != nil {
		return 0, fmt.Errorf("read the list of parts: %w", err)
	}
	for _, part := range result.Part {
		u.Bytes += part.Size
		if part.LastModified.After(u.Active) {
			u.Active = part.LastModified
		}
	}
	if !result.IsTruncated {
		return 0, nil
	}
	if result.NextPartNumberMarker <= after {
		return 0, errors.New("the list of parts is incomplete, but names no next page")
	}
	return result.NextPartNumberMarker, nil
}

// Abort deletes an upload's parts. Its writer can then no longer complete it.
func (b Bucket) Abort(ctx context.Context, u *Upload) error {
	_, err := b(ctx, http.MethodDelete, u.Key, url.Values{"uploadId": {u.ID}})
	return err
}
