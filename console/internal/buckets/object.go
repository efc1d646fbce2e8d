package buckets

import (
	"cmp"
	"maps"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"objstore/console/internal/ui"
)

// fact is a line of a description list.
type fact struct{ Name, Value string }

// objectView is the data of object.html.
type objectView struct {
	Object     row // the version that the URL names, or else the object
	Crumbs     []folder
	Versioning versioning

	Facts, Metadata, Tags []fact
	Missing               string // why there are no facts
	TagsProblem           string

	Versions        []row
	VersionsProblem string
	Pager           ui.Pager
}

func objectURL(page, bucket, key string) string { return ui.URL(page, "bucket", bucket, "key", key) }

// ActionURL returns the address of an action that returns to this page.
func (v *objectView) ActionURL(action string) string {
	return objectURL(action, v.Object.Bucket, v.Object.Key)
}

func showObject(c *ui.Call, bucket string) error {
	_, key, err := c.Object()
	if err != nil {
		return err
	}
	v := &objectView{Crumbs: breadcrumbs(bucket, folderOf(key), false), Versioning: knownVersioning(c, bucket)}
	v.Object = newRow(c.Viewer, bucket, entry{Key: key, Version: c.Query("version")}, v.Versioning)
	if v.Versioning != versioningOff && c.Viewer.Can("s3:ListBucketVersions", bucket, "") {
		v.loadVersions(c)
	}
	request := v.Object.request(http.MethodHead, bucket)
	switch header, err := c.S3(request, nil); {
	case ui.NeedsCustomerKey(header):
		v.Missing = c.Message(err)
	case err != nil:
		marker := header.Get("X-Amz-Delete-Marker") == "true"
		v.Missing = whyMissing(ui.StatusOf(err), marker, v.Object.Version)
		if !marker && len(v.Versions) == 0 {
			c.Problem, v.Missing = &ui.Error{Status: ui.StatusOf(err), Message: v.Missing}, ""
		}
	default:
		if header.Get("X-Amz-Tagging-Count") != "" {
			v.loadTags(c)
		}
		request.Header = http.Header{"X-Amz-Checksum-Mode": {"ENABLED"}}
		if withChecksums, err := c.S3(request, nil); err == nil { // only they can need the KMS
			header = withChecksums
		}
		v.Facts = append(objectFacts(header), lockFacts(header, func(action string) bool { return c.Viewer.Can(action, bucket, key) }, time.Now())...)
		v.Metadata, v.Object.ETag = userMetadata(header), header.Get("ETag")
		modified, _ := http.ParseTime(header.Get("Last-Modified")) // The node always sends it, in whole seconds.
		v.Object.Modified = modified.Add(time.Second - time.Millisecond)
	}
	return c.Render("object.html", bucket+"/"+key, v)
}

func (v *objectView) loadVersions(c *ui.Call) {
	bucket := v.Object.Bucket
	key := v.Object.Key
	query := c.R.URL.Query()
	page, err := listVersions(c, bucket, key, position(query), pageSize)
	if err != nil {
		v.VersionsProblem = c.Message(err)
	}
	v.Versions = newRows(c, bucket, page.entries, v.Versioning)
	v.Pager = newPager(v.Object.Link("object"), query, page.next)
}

func (v *objectView) loadTags(c *ui.Call) {
	request := v.Object.request(http.MethodGet, v.Object.Bucket)
	request.Query.Set("tagging", "")
	var result struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	if _, err := c.S3(request, &result); err != nil {
		v.TagsProblem = c.Message(err)
	}
	for _, tag := range result.Tags {
		v.Tags = append(v.Tags, fact{tag.Key, tag.Value})
	}
}

// whyMissing explains a failed HEAD, whose response has no message.
func whyMissing(status int, marker bool, version string) string {
	switch {
	case marker && version != "":
		return "This version is a delete marker. It has no data."
	case marker:
		return "This object is deleted: its newest version is a delete marker."
	case status == http.StatusNotFound && version != "":
		return "This version does not exist."
	case status == http.StatusNotFound:
		return "This object does not exist."
	case status == http.StatusForbidden:
		return "You may not read this object."
	case status < http.StatusInternalServerError:
		return "The address does not name a valid key and version. Open the object from its bucket."
	}
	return "The object's details are unknown, because the cluster did not answer. Try again."
}

// objectFacts describes an object from its HEAD response.
func objectFacts(header http.Header) []fact {
	var facts []fact
	add := func(name, value string) {
		if value != "" {
			facts = append(facts, fact{name, value})
		}
	}
	if size, err := strconv.ParseInt(header.Get("Content-Length"), 10, 64); err == nil {
		add("Size", exactSize(size))
	}
	if modified, err := http.ParseTime(header.Get("Last-Modified")); err == nil {
		add("Modified", ui.Time(modified))
	}
	add("Version", header.Get("X-Amz-Version-Id"))
	add("ETag", strings.Trim(header.Get("ETag"), `"`))
	for _, algorithm := range []string{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256", "SHA512", "MD5", "XXHASH64", "XXHASH3", "XXHASH128"} {
		add(algorithm, header.Get("X-Amz-Checksum-"+algorithm))
	}
	for _, name := range []string{"Content-Type", "Content-Encoding", "Content-Disposition", "Content-Language", "Cache-Control", "Expires"} {
		add(name, header.Get(name))
	}
	add("Encryption", describeEncryption(header.Get(sseHeader), header.Get(kmsKeyHeader)))
	add("Lifecycle expiry", header.Get("X-Amz-Expiration"))
	return facts
}

// lockFacts describes an object's lock. S3 omits the headers that the viewer may not read, so their absence alone proves nothing.
func lockFacts(header http.Header, can func(action string) bool, now time.Time) []fact {
	retention, hold := notPermitted, notPermitted
	if mode := header.Get("X-Amz-Object-Lock-Mode"); mode != "" {
		retention = "Locked in " + strings.ToLower(mode) + " mode"
		if until, err := time.Parse(time.RFC3339, header.Get("X-Amz-Object-Lock-Retain-Until-Date")); err == nil {
			retention += " until " + ui.Time(until)
			if until.Before(now) {
				retention = "Ended " + ui.Time(until)
			}
		}
	} else if can("s3:GetObjectRetention") {
		retention = "None"
	}
	if status := header.Get("X-Amz-Object-Lock-Legal-Hold"); status == "ON" {
		hold = "On: this version cannot be deleted"
	} else if status != "" || can("s3:GetObjectLegalHold") {
		hold = "Off"
	}
	return []fact{{"Retention", retention}, {"Legal hold", hold}}
}

func userMetadata(header http.Header) []fact {
	var facts []fact
	for _, name := range slices.Sorted(maps.Keys(header)) {
		if short, ok := strings.CutPrefix(name, "X-Amz-Meta-"); ok {
			decoded, _ := new(mime.WordDecoder).DecodeHeader(header.Get(name)) // text in an unknown character set stays encoded
			facts = append(facts, fact{strings.ToLower(short), cmp.Or(decoded, header.Get(name))})
		}
	}
	return facts
}
