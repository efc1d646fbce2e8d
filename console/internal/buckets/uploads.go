package buckets

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/console/internal/ui"
	"objstore/copier/unfinished"
)

// measureTime is how long a page may spend on the parts of its uploads.
const measureTime = 5 * time.Second

// uploadsView is the data of uploads.html.
type uploadsView struct {
	Tabs     tabs
	Bucket   string
	Rows     []uploadRow
	CanAbort bool // The viewer may abort at least one of the rows.
	Pager    ui.Pager
}

type uploadRow struct {
	unfinished.Upload

	Measured bool   // Active and Bytes are known.
	Target   string // It names the upload in the form, and is empty if the viewer may not abort it.
}

// Ago returns a text such as "3 hours ago".
func (r uploadRow) Ago() string { return humanize.Time(r.Active) }

// uploadsOf sends requests for a bucket's uploads as the viewer.
func uploadsOf(c *ui.Call, bucket string) unfinished.Bucket {
	return func(_ context.Context, method, key string, query url.Values) (document []byte, err error) {
		var result any
		if method == http.MethodGet {
			result = &document
		}
		_, err = c.S3(&ui.S3Request{Method: method, Bucket: bucket, Key: key, Query: query}, result)
		if errorCode(err) == "NoSuchUpload" {
			err = unfinished.ErrGone
		}
		return document, err
	}
}

func uploadsURL(bucket string) string { return ui.URL("bucket/uploads", "bucket", bucket) }

func showUploads(c *ui.Call, bucket string) error {
	ctx, uploads := c.R.Context(), uploadsOf(c, bucket)
	var after unfinished.Upload
	after.ID, after.Key, _ = strings.Cut(position(c.R.URL.Query()), ":")
	page, more, err := uploads.List(ctx, "", after, pageSize)
	if err != nil {
		return err
	}
	v := &uploadsView{Tabs: newTabs(c, bucket, "uploads"), Bucket: bucket}
	began, next := time.Now(), ""
	for _, u := range page {
		row := uploadRow{Upload: u}
		if time.Since(began) < measureTime && c.Viewer.Can("s3:ListMultipartUploadParts", bucket, u.Key) {
			row.Measured = uploads.Measure(ctx, &row.Upload) == nil
		}
		if !row.Measured {
			row.Active = began
		}
		if c.Viewer.Can("s3:AbortMultipartUpload", bucket, u.Key) {
			row.Target = url.Values{"key": {u.Key}, "id": {u.ID}, "active": {row.Active.Format(time.RFC3339Nano)}}.Encode()
			v.CanAbort = true
		}
		if more {
			next = u.ID + ":" + u.Key
		}
		v.Rows = append(v.Rows, row)
	}
	v.Pager = newPager(uploadsURL(bucket), c.R.URL.Query(), next)
	return c.Render("uploads.html", bucket, v)
}

// parseUploads reads the targets of a form.
func parseUploads(targets []string) (shown []unfinished.Upload, err error) {
	if len(targets) == 0 || len(targets) > pageSize {
		return nil, ui.Invalid("Select 1 to %d uploads to abort.", pageSize)
	}
	for _, target := range targets {
		fields, _ := url.ParseQuery(target) // A field that cannot be read is missing below.
		u := unfinished.Upload{Key: fields.Get("key"), ID: fields.Get("id")}
		if u.Active, err = time.Parse(time.RFC3339Nano, fields.Get("active")); err != nil || u.Key == "" || u.ID == "" {
			return nil, ui.Invalid("The form is incomplete, so nothing was aborted. Reload the page and try again.")
		}
		shown = append(shown, u)
	}
	return shown, nil
}

// abortUploads aborts the selected uploads, except those that have stored a part since the page
// showed them. It stops at the first error.
func abortUploads(c *ui.Call, bucket string) error {
	selected, err := parseUploads(c.R.PostForm["target"])
	if err != nil {
		return err
	}
	ctx, uploads := c.R.Context(), uploadsOf(c, bucket)
	var aborted, freed, active int64
	for _, shown := range selected {
		current := shown
		if err = uploads.Measure(ctx, &current); err == nil && current.Active.After(shown.Active) {
			active++
			continue
		} else if err == nil {
			err = uploads.Abort(ctx, &current)
		}
		if err == nil {
			aborted, freed = aborted+1, freed+current.Bytes
		} else if !errors.Is(err, unfinished.ErrGone) {
			c.Problem = &ui.Error{Status: ui.StatusOf(err), Message: fmt.Sprintf("Aborted %d of %s, and stopped at %s: %s",
				aborted, ui.Plural(int64(len(selected)), "upload"), ui.Visible(shown.Key), c.Message(err))}
			return showUploads(c, bucket)
		}
	}
	notice := fmt.Sprintf("Aborted %s, which held %s.", ui.Plural(aborted, "upload"), ui.Bytes(float64(freed)))
	if gone := int64(len(selected)) - aborted - active; gone > 0 {
		notice += fmt.Sprintf(" %s had already been completed or aborted.", ui.Plural(gone, "upload"))
	}
	if active > 0 {
		notice += fmt.Sprintf(" Kept %s whose writer has stored another part meanwhile.", ui.Plural(active, "upload"))
	}
	return c.Redirect(uploadsURL(bucket), notice)
}
