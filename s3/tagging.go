package s3

import (
	"encoding/xml"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// MaxTaggingXML is the size limit of a tag set in bytes. The largest valid one fits, with every character escaped.
const MaxTaggingXML = 256 << 10

// taggingState holds the tags of a request, once parsed.
type taggingState struct {
	parsed bool
	tags   []metadata.Pair
	err    error
}

// requestTags returns the tags that the request sets, from its header or its body, sorted by key. It parses them once.
func (q *request) requestTags() ([]metadata.Pair, error) {
	if s := &q.tagging; !s.parsed {
		s.parsed = true
		s.tags, s.err = q.readTags()
	}
	return q.tagging.tags, q.tagging.err
}

func (q *request) readTags() ([]metadata.Pair, error) {
	switch {
	case q.op.name == "PutObjectTagging":
		return q.readTaggingXML(metadata.MaxObjectTags)
	case q.op.name == "PutBucketTagging":
		return q.readTaggingXML(metadata.MaxBucketTags)
	case !objectCreations.includes(&q.op.operation):
		return nil, nil
	}
	if q.op.name == "CopyObject" {
		if replace, err := q.replaces("X-Amz-Tagging-Directive"); !replace {
			return nil, err
		}
	}
	return parseTagHeader(q.r.Header.Get("X-Amz-Tagging"))
}

// parseTagHeader parses x-amz-tagging, which has the form of a URL query.
func parseTagHeader(header string) ([]metadata.Pair, error) {
	var tags []metadata.Pair
	for field := range strings.SplitSeq(header, "&") {
		if field == "" {
			continue
		}
		if len(tags) == metadata.MaxObjectTags {
			return nil, apierr.Errorf(apierr.InvalidTag, "x-amz-tagging has too many tags. The limit is %d.", metadata.MaxObjectTags)
		}
		key, value, _ := strings.Cut(field, "=")
		key, keyErr := url.QueryUnescape(key)
		value, valueErr := url.QueryUnescape(value)
		if keyErr != nil || valueErr != nil {
			return nil, apierr.Errorf(apierr.InvalidArgument, "x-amz-tagging must be URL-encoded, as in team=ml&stage=raw%%20data.").With("ArgumentName", "x-amz-tagging")
		}
		tags = append(tags, metadata.Pair{Name: key, Value: value})
	}
	return checkTags(tags, metadata.MaxObjectTags)
}

type taggingXML struct {
	XMLName xml.Name    `xml:"Tagging"`
	Sets    []tagSetXML `xml:"TagSet"`

	limit int // of tags, at which decoding stops; 0 is that of a bucket
}

type tagSetXML struct {
	Tags []struct {
		Key   *string `xml:"Key"`
		Value string  `xml:"Value"`
	} `xml:"Tag"`
	Other []unknownXML `xml:",any"`
}

// tags returns the document's tags, of which there may be up to limit.
func (in *taggingXML) tags(limit int) ([]metadata.Pair, error) {
	if len(in.Sets) != 1 || len(in.Sets[0].Other) > 0 {
		return nil, apierr.Errorf(apierr.MalformedXML, "Tagging must have one TagSet, which holds only Tag elements.")
	}
	var tags []metadata.Pair
	for _, tag := range in.Sets[0].Tags {
		if tag.Key == nil {
			return nil, apierr.Errorf(apierr.MalformedXML, "Tag %d has no Key.", len(tags)+1)
		}
		tags = append(tags, metadata.Pair{Name: *tag.Key, Value: tag.Value})
	}
	return checkTags(tags, limit)
}

func (q *request) readTaggingXML(limit int) ([]metadata.Pair, error) {
	in := taggingXML{limit: limit}
	if err := q.readRequiredXML(MaxTaggingXML, false, &in); err != nil {
		return nil, err
	}
	return in.tags(limit)
}

// checkTags sorts tags by key and enforces S3's rules for them.
func checkTags(tags []metadata.Pair, limit int) ([]metadata.Pair, error) {
	if len(tags) > limit {
		return nil, apierr.Errorf(apierr.InvalidTag, "The request has %d tags. The limit is %d.", len(tags), limit)
	}
	slices.SortFunc(tags, func(a, b metadata.Pair) int { return strings.Compare(a.Name, b.Name) })
	for i, tag := range tags {
		var problem string
		switch {
		case tag.Name == "" || utf8.RuneCountInString(tag.Name) > metadata.MaxTagKey:
			problem = "A tag key must have 1 to " + itoa(metadata.MaxTagKey) + " characters."
		case utf8.RuneCountInString(tag.Value) > metadata.MaxTagValue:
			problem = "A tag value can have at most " + itoa(metadata.MaxTagValue) + " characters."
		case strings.ContainsFunc(tag.Name, forbiddenInTag) || strings.ContainsFunc(tag.Value, forbiddenInTag):
			problem = "A tag can contain only letters, numbers, spaces and + - = . _ : / @."
		case strings.HasPrefix(strings.ToLower(tag.Name), "aws:"):
			problem = "Tag keys that start with aws: are reserved."
		case i > 0 && tag.Name == tags[i-1].Name:
			problem = "Two tags have the same key."
		default:
			continue
		}
		return nil, apierr.Errorf(apierr.InvalidTag, "%s", problem).With("TagKey", printable(tag.Name))
	}
	return tags, nil
}

func forbiddenInTag(r rune) bool {
	return !unicode.In(r, unicode.L, unicode.M, unicode.N, unicode.Z) && !strings.ContainsRune("+-=._:/@", r)
}

func (q *request) sendTags(tags []metadata.Pair) error {
	x := newXML()
	x.raw("<Tagging" + xmlNS + "><TagSet>")
	for _, tag := range tags {
		x.open("Tag")
		x.elem("Key", tag.Name)
		x.elem("Value", tag.Value)
		x.close("Tag")
	}
	x.raw("</TagSet></Tagging>")
	return q.sendXML(http.StatusOK, x)
}

// setTagCount adds x-amz-tagging-count, if the caller may read the tags. S3 leaves out a count of 0.
// A LocalReader gets it, and so needs no second request to tell absent tags from hidden ones.
func (q *request) setTagCount(v *metadata.Version) {
	if len(v.Tags) == 0 && q.localReader() == nil {
		return
	}
	action := "s3:GetObjectTagging"
	if q.query.Has("versionId") {
		action = "s3:GetObjectVersionTagging"
	}
	if q.mayAlso(action) {
		q.w.set("X-Amz-Tagging-Count", itoa(int64(len(v.Tags))))
	}
}

func getBucketTagging(q *request) error {
	status, err := q.bucketStatus()
	if err != nil {
		return err
	}
	if len(status.Settings.Tags) == 0 {
		return apierr.New(apierr.NoSuchTagSet)
	}
	return q.sendTags(status.Settings.Tags)
}

func putBucketTagging(q *request) error {
	tags, err := q.requestTags()
	if err != nil {
		return err
	}
	return q.setBucketTags(tags)
}

func deleteBucketTagging(q *request) error {
	return q.setBucketTags(nil)
}

func (q *request) setBucketTags(tags []metadata.Pair) error {
	if err := q.configureBucket(metadata.SetTags, metadata.BucketSettings{Tags: tags}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}

func getObjectTagging(q *request) error {
	v, err := q.stat()
	if err != nil {
		return err
	}
	q.setVersionID(v)
	return q.sendTags(v.Tags)
}

func putObjectTagging(q *request) error {
	tags, err := q.requestTags()
	if err != nil {
		return err
	}
	if err := q.updateVersion(&object.UpdateRequest{Tags: &tags}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func deleteObjectTagging(q *request) error {
	if err := q.updateVersion(&object.UpdateRequest{Tags: new([]metadata.Pair)}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}
