package buckets

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/base/parse"
)

// settingsView is the data of bucket.html.
type settingsView struct {
	Tabs    tabs
	Bucket  string
	Owner   string
	Created time.Time
	Usage   *usage // nil if the viewer may not read it
	Quota   string // the text of the form's field

	Versioning              versioning
	Locked                  bool // versioning cannot be suspended
	Policy, Lock, Lifecycle string
	Encryption              string

	CanSetQuota, CanSetVersioning, CanDelete bool
}

func settingsURL(bucket string) string { return ui.URL("bucket", "bucket", bucket) }

func showSettings(c *ui.Call, bucket string) error {
	can := func(action string) bool { return c.Viewer.Can(action, bucket, "") }
	v := &settingsView{Bucket: bucket, CanSetQuota: c.Viewer.Can("admin:SetBucketQuota", "", ""),
		CanSetVersioning: can("s3:PutBucketVersioning"), CanDelete: can("s3:DeleteBucket")}
	status, err := v.loadUsage(c)
	if err != nil {
		return err
	}
	if status != nil {
		v.setStatus(status)
	} else if err := v.loadSettings(c); err != nil {
		return err
	}
	v.Policy = describe(getSetting(c, bucket, "policy", "s3:GetBucketPolicy"), "Set")
	v.Encryption = defaultEncryption(c, bucket)
	if c.R.PostForm.Has("quota") {
		v.Quota = c.R.PostForm.Get("quota")
	}
	v.Tabs = newTabs(c, bucket, "settings")
	return c.Render("bucket.html", bucket, v)
}

// loadUsage asks the admin API. It returns no status if that is unknown, and an error only if the bucket does not exist.
func (v *settingsView) loadUsage(c *ui.Call) (*admin.BucketStatus, error) {
	isAdmin := c.Viewer.Can("admin:GetBucket", "", "")
	if !isAdmin && !c.Viewer.Can("s3:ListBucket", v.Bucket, "") {
		return nil, nil
	}
	b, err := admin.Bucket{}, c.Outage
	var figures admin.BucketUsage
	if err == nil && isAdmin {
		b, err = c.Admin().Bucket(c.R.Context(), v.Bucket)
	} else if err == nil {
		figures, err = c.Admin().BucketUsage(c.R.Context(), v.Bucket)
	}
	c.NoteOutage(err)
	v.Usage = newUsage(b.Status)
	switch {
	case err == nil && isAdmin:
		v.Owner, v.Created = ownerOf(&b), b.Created
	case err == nil:
		v.Usage = newUsage(&admin.BucketStatus{BucketUsage: figures})
	case ui.StatusOf(err) == http.StatusForbidden:
		v.Usage = nil
	case ui.StatusOf(err) == http.StatusNotFound:
		return nil, err
	default:
		v.Usage.Note = "Usage is unknown: " + c.Message(err)
	}
	return b.Status, nil
}

func (v *settingsView) setStatus(s *admin.BucketStatus) {
	v.Versioning = versioning(s.Versioning)
	v.Locked = s.ObjectLock
	v.Lock = "None"
	v.Lifecycle = "None"
	if s.ObjectLock {
		v.Lock = "On"
	}
	if s.DefaultRetention != "" {
		v.Lock += " (default retention: " + s.DefaultRetention + ")"
	}
	if s.Lifecycle {
		v.Lifecycle = "Set"
	}
	if s.QuotaBytes > 0 {
		v.Quota = quotaText(s.QuotaBytes)
	}
}

// loadSettings asks the S3 API. It returns an error only if the bucket does not exist.
func (v *settingsView) loadSettings(c *ui.Call) error {
	lock := getSetting(c, v.Bucket, "object-lock", "s3:GetBucketObjectLockConfiguration")
	if errorCode(lock) == "NoSuchBucket" {
		return lock
	}
	v.Versioning = knownVersioning(c, v.Bucket)
	v.Locked = lock == nil
	v.Lock = describe(lock, "On")
	v.Lifecycle = describe(getSetting(c, v.Bucket, "lifecycle", "s3:GetLifecycleConfiguration"), "Set")
	return nil
}

// getSetting returns nil if the bucket has a setting.
func getSetting(c *ui.Call, bucket, name, action string) error {
	if !c.Viewer.Can(action, bucket, "") {
		return &ui.Error{Status: http.StatusForbidden}
	}
	_, err := c.S3(subresource(http.MethodGet, bucket, name), new([]byte))
	return err
}

// describe turns the result of getSetting into text.
func describe(err error, present string) string {
	switch {
	case err == nil:
		return present
	case ui.StatusOf(err) == http.StatusForbidden:
		return notPermitted
	case ui.StatusOf(err) == http.StatusNotFound && errorCode(err) != "NoSuchBucket":
		return "None"
	}
	return unknown
}

func errorCode(err error) string {
	if e, ok := errors.AsType[*ui.Error](err); ok {
		return e.Code
	}
	return ""
}

// quotaText returns short text that parseQuota reads as exactly the same size.
func quotaText(bytes int64) string {
	for _, text := range []string{humanize.IBytes(uint64(bytes)), humanize.Bytes(uint64(bytes))} {
		if read, err := parse.Size(text); err == nil && read == bytes {
			return text
		}
	}
	return parse.FormatSize(bytes)
}

// parseQuota returns 0 for no quota. It refuses "0", which could also mean that nothing may be stored.
func parseQuota(text string) (int64, error) {
	switch strings.ToLower(parse.Trim(text)) {
	case "none", "off", "unlimited":
		return 0, nil
	}
	bytes, err := parse.Size(text)
	if err != nil {
		return 0, ui.Invalid("The quota was not changed: %v.", err)
	}
	if bytes == 0 {
		return 0, ui.Invalid(`The quota was not changed. Enter a size above zero, such as 500 GiB, or "none".`)
	}
	return bytes, nil
}

// finishChange returns to the settings with the notice, or with the error.
func finishChange(c *ui.Call, bucket string, err error, notice string) error {
	c.Problem = err
	if err != nil {
		return showSettings(c, bucket)
	}
	return c.Redirect(settingsURL(bucket), notice)
}

func setQuota(c *ui.Call, bucket string) error {
	bytes, err := parseQuota(c.Field("quota"))
	if err == nil {
		err = c.Admin().SetQuota(c.R.Context(), bucket, bytes)
		c.NoteOutage(err)
	}
	if bytes == 0 {
		return finishChange(c, bucket, err, "The bucket has no quota.")
	}
	return finishChange(c, bucket, err, "The quota is "+exactSize(bytes)+".")
}

func setVersioning(c *ui.Call, bucket string) error {
	status := c.Field("status")
	if status != "Enabled" && status != "Suspended" {
		return ui.Invalid("The versioning status must be Enabled or Suspended.")
	}
	body := "<VersioningConfiguration><Status>" + status + "</Status></VersioningConfiguration>"
	_, err := c.S3(putSetting(bucket, "versioning", []byte(body)), nil)
	return finishChange(c, bucket, err, "Versioning is "+strings.ToLower(versioning(strings.ToLower(status)).Label())+".")
}

func deleteBucket(c *ui.Call, bucket string) error {
	_, err := c.S3(&ui.S3Request{Method: http.MethodDelete, Bucket: bucket}, nil)
	if err == nil {
		return c.Redirect(ui.URL("buckets"), "Deleted the bucket "+bucket+".")
	}
	if errorCode(err) == "BucketNotEmpty" {
		err = &ui.Error{Status: http.StatusConflict, Message: "The bucket is not empty. Delete its objects first, including old versions and delete markers."}
	}
	return finishChange(c, bucket, err, "")
}
