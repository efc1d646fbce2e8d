package buckets

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
)

// bucketsView is the data of buckets.html.
type bucketsView struct {
	Filter   string
	Total    int // of the buckets that match Filter
	Rows     []bucketRow
	Pager    ui.Pager
	HasUsage bool
	Notes    []string

	CanList, CanCreate bool
}

type bucketRow struct {
	Name, URL, Owner string
	Created          time.Time
	Usage            *usage
}

func showBuckets(c *ui.Call) error {
	v := &bucketsView{Filter: strings.ToLower(parse.Trim(c.Query("filter")))}
	all, err := v.load(c)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(b admin.Bucket) bool { return !strings.Contains(b.Name, v.Filter) })
	page, pager := ui.Paginate(all, pageSize, c.Query("page"), func(number string) string { return ui.URL("buckets", "filter", v.Filter, "page", number) })
	v.Total, v.Pager = len(all), pager
	for _, b := range page {
		r := bucketRow{Name: b.Name, URL: ui.URL("objects", "bucket", b.Name), Created: b.Created}
		if v.HasUsage {
			r.Owner, r.Usage = ownerOf(&b), newUsage(b.Status)
			if note := r.Usage.Note; note != "" && !slices.Contains(v.Notes, note) {
				v.Notes = append(v.Notes, note)
			}
			if !c.Viewer.Can("s3:ListBucket", b.Name, "") {
				r.URL = settingsURL(b.Name)
			}
		}
		v.Rows = append(v.Rows, r)
	}
	// A policy may allow only some names. Searching for such a name offers the form.
	v.CanCreate = c.Viewer.Can("s3:CreateBucket", cmp.Or(c.Field("name"), v.Filter), "") || c.Viewer.Can("s3:CreateBucket", "", "")
	return c.Render("buckets.html", "Buckets", v)
}

// load returns the buckets that the viewer may see, sorted by name. The admin API's list has them all, and their usage.
func (v *bucketsView) load(c *ui.Call) ([]admin.Bucket, error) {
	adminErr := c.Outage
	if adminErr == nil && c.Viewer.Can("admin:ListBuckets", "", "") {
		var list admin.BucketList
		if list, adminErr = c.Admin().Buckets(c.R.Context()); adminErr == nil {
			v.CanList, v.HasUsage = true, true
			return list.Buckets, nil
		}
		c.NoteOutage(adminErr)
		v.Notes = append(v.Notes, "Usage is unknown: "+c.Message(adminErr))
	}
	if !c.Viewer.Can("s3:ListAllMyBuckets", "", "") {
		return nil, adminErr
	}
	v.CanList = true
	return listBuckets(c)
}

func listBuckets(c *ui.Call) ([]admin.Bucket, error) {
	var all []admin.Bucket
	for query := (url.Values{}); ; {
		var result struct {
			Buckets []struct {
				Name         string
				CreationDate time.Time
			} `xml:"Buckets>Bucket"`
			ContinuationToken string
		}
		if _, err := c.S3(&ui.S3Request{Method: http.MethodGet, Query: query}, &result); err != nil {
			return nil, err
		}
		for _, b := range result.Buckets {
			all = append(all, admin.Bucket{Name: b.Name, Created: b.CreationDate})
		}
		if result.ContinuationToken == "" {
			return all, nil
		}
		query.Set("continuation-token", result.ContinuationToken)
	}
}

func ownerOf(b *admin.Bucket) string { return cmp.Or(b.Owner, "(removed user)") }

// splitPath reads "bucket", "bucket/prefix" or "s3://bucket/prefix".
func splitPath(text string) (bucket, prefix string) {
	bucket, prefix, _ = strings.Cut(strings.TrimPrefix(parse.Trim(text), "s3://"), "/")
	return bucket, prefix
}

func openBucket(c *ui.Call) error {
	bucket, prefix := splitPath(c.Query("path"))
	return c.Redirect(listingURL("objects", strings.ToLower(bucket), prefix, false), "")
}

func createBucket(c *ui.Call) error {
	name, prefix := splitPath(c.Field("name"))
	if prefix != "" {
		c.Problem = ui.Invalid("A bucket's name cannot contain a slash. Create the bucket first, then a folder in it.")
	} else {
		c.Problem = addBucket(c, name)
	}
	if c.Problem != nil {
		return showBuckets(c)
	}
	return c.Redirect(ui.URL("objects", "bucket", name), "Created the bucket "+name+".")
}

func addBucket(c *ui.Call, name string) error {
	if err := checkName(c, name); err != nil {
		return err
	}
	// S3 reports success to an owner who creates a bucket again, who might then take it for an empty one.
	if c.Viewer.Can("s3:CreateBucket", name, "") && c.Viewer.Can("s3:ListBucket", name, "") {
		if _, err := c.S3(&ui.S3Request{Method: http.MethodHead, Bucket: name}, nil); err == nil {
			return &ui.Error{Status: http.StatusConflict, Message: "The bucket " + name + " already exists. Choose another name."}
		}
		if c.Outage != nil {
			return c.Outage
		}
	}
	_, err := c.S3(&ui.S3Request{Method: http.MethodPut, Bucket: name}, nil)
	return err
}
