package copier

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7"

	"objstore/metadata"
)

const (
	ownerPart = metadata.MaxParts     // holds WriteRules.UploadMark
	planPart  = metadata.MaxParts - 1 // holds upload.plan
	pageParts = 100                   // fit into smallDocumentBytes

	// maxRetainedAge is by how much adopting an upload may shorten a retention that counts from its start.
	maxRetainedAge = 24 * time.Hour
)

var errWrongParts = Permanentf("two reads of the source gave different bytes")

// upload is the multipart upload of one copy.
//
// A large object takes longer than a link, a process or a leadership may last. So an interrupted
// upload stays open, and the next attempt adopts it and sends the parts that it lacks. S3 does not
// show the headers of an open upload. Two small parts, which are left out of the object, therefore say
// who began it and for what. An object that needs their numbers overwrites them last.
//
// Invariant: an upload is adopted only in place of one that would have the same headers and parts, and
// go on top of the same entry. It is completed only if all its parts give the expected ETag or checksum.
type upload struct {
	*Transfer
	original *Original
	parts    []span
	want     expected
	current  string // the ETag that it goes on top of
	plan     []byte

	id    string
	etags []string // of the parts that the destination has
}

// upload copies an original in these parts, and returns the copy's ETag.
func (t *Transfer) upload(ctx context.Context, o *Original, parts []span, want expected, current string,
) (etag string, err error) {
	h, err := t.creationHeaders(o, want)
	if err != nil {
		return "", err
	}
	if c := want.checksum; c.value != "" {
		h.Set("X-Amz-Checksum-Algorithm", c.algorithm)
		h.Set("X-Amz-Checksum-Type", c.uploadType())
	}
	u := &upload{Transfer: t, original: o, parts: parts, want: want, current: current, etags: make([]string, len(parts))}
	u.plan = u.describe(h)
	t.Uploads.setOpen(t.Dst, t.Key, true)
	if err := u.begin(ctx, h); err != nil {
		return "", err
	}
	etag, err = u.finish(ctx)
	if err == nil || (!resumable(ctx, err) && t.AbortUpload(ctx, u.id)) {
		t.Uploads.setOpen(t.Dst, t.Key, false)
	}
	return etag, err
}

// resumable reports whether a later attempt can go on where err has ended this one.
func resumable(ctx context.Context, err error) bool {
	outage, _ := errors.AsType[OutageError](err)
	return ctx.Err() != nil || Transient(err) || errors.Is(outage.Cause, errInterrupted)
}

// describe returns the plan of an upload with the headers h. It leaves out the stamp's random characters,
// and the end of the retention, which may count from now. The stamp covers the original's.
func (u *upload) describe(h http.Header) []byte {
	h = h.Clone()
	h.Del(StampHeader)
	h.Del(untilHeader)
	s := u.original.stamp
	s.Attempt = strings.TrimRightFunc(s.Attempt, func(c rune) bool { return unicode.IsUpper(c) || unicode.IsDigit(c) })
	return []byte(Digest(Written.Quote(h), s.format("", "", ""), strconv.FormatBool(u.original.stamped),
		fmt.Sprint(u.parts), u.want.etag, u.want.checksum.value, u.current, u.below.UTC().Format(TimeLayout)))
}

// begin adopts an upload, or creates one with the headers h.
func (u *upload) begin(ctx context.Context, h http.Header) (err error) {
	if err := u.adopt(ctx, h.Get(untilHeader) != ""); err != nil {
		return err
	}
	if u.id != "" {
		return u.putMark(ctx, ownerPart, u.UploadMark) // so that an earlier leader no longer aborts it
	}
	if u.id, err = u.StartUpload(ctx, h); err != nil {
		return err
	}
	err = u.persist(ctx, u.storesAnswer, func() (bool, error) {
		if err := u.putMark(ctx, ownerPart, u.UploadMark); err != nil {
			return false, err
		}
		return false, u.putMark(ctx, planPart, u.plan)
	})
	if err != nil {
		u.AbortUpload(ctx, u.id) // nobody would recognize it
	}
	return err
}

// adopt looks for an upload of the key with the same plan, and aborts the owner's others.
func (u *upload) adopt(ctx context.Context, retained bool) error {
	return u.Dst.abortMarkedUnless(ctx, u.Key, only(u.Key), u.Adopts, func(found minio.ObjectMultipartInfo) (bool, error) {
		if u.id != "" || (retained && time.Since(found.Initiated) > maxRetainedAge) {
			return false, nil
		}
		stored, err := u.listParts(ctx, found.UploadID)
		if err != nil || !isUploadMark(stored[planPart], u.plan) {
			return false, err
		}
		u.id = found.UploadID
		u.noteStored(stored)
		return true, nil
	})
}

func (u *upload) putMark(ctx context.Context, part int, mark []byte) error {
	q := Call{Method: http.MethodPut, To: u.Dst.At(u.Key, Version{}), Query: partQuery(u.id, part)}
	if u.statesPartChecksums(u.want) {
		algorithm := u.want.checksum.partAlgorithm()
		q.header = http.Header{algorithm.KeyCapitalized(): {algorithm.EncodeToString(mark)}}
	}
	_, _, err := u.Dst.Send(ctx, q.withDocument(mark))
	return err
}

// listParts returns the parts of an upload by their numbers.
func (u *upload) listParts(ctx context.Context, id string) (map[int]minio.ObjectPart, error) {
	stored, after := map[int]minio.ObjectPart{}, 0
	for range metadata.MaxParts/pageParts + 1 {
		page, err := u.Dst.Client.ListObjectParts(ctx, u.Dst.Bucket, u.Dst.Stored(u.Key), id, after, pageParts)
		if err != nil {
			return nil, u.Dst.Wrap(err)
		}
		for _, p := range page.ObjectParts[:min(len(page.ObjectParts), pageParts)] {
			stored[p.PartNumber], after = p, p.PartNumber
		}
		if !page.IsTruncated {
			return stored, nil
		}
	}
	return nil, u.Dst.Wrap(Permanentf("the listing of an upload's parts does not end"))
}

// noteStored records the parts that have arrived, which include those whose response was lost.
func (u *upload) noteStored(stored map[int]minio.ObjectPart) {
	for i, part := range u.parts {
		p := stored[i+1]
		if p.Size == part.size && !isUploadMark(p, u.plan) && !isUploadMark(p, u.UploadMark) {
			u.etags[i] = strings.Trim(p.ETag, `"`)
		}
	}
}

func (u *upload) storesAnswer(ctx context.Context) error {
	if _, err := u.Dst.Client.ListObjectParts(ctx, u.Dst.Bucket, u.Dst.Stored(u.Key), u.id, 0, 1); err != nil {
		return err
	}
	return u.sourceAnswers(ctx, u.original)
}

// finish sends the missing parts, and completes the upload. Unlike other writes, that may be repeated,
// because one upload becomes at most one version.
func (u *upload) finish(ctx context.Context) (etag string, err error) {
	first := true
	round := func() (progressed bool, err error) {
		if !first {
			stored, err := u.listParts(ctx, u.id)
			if err != nil {
				return false, err
			}
			u.noteStored(stored)
		}
		first = false
		work := partWork{overLink: true, do: u.putPart}
		for _, etag := range u.etags {
			work.done = append(work.done, etag != "")
		}
		if progressed, err = u.Uploads.round(ctx, work); err == nil {
			etag, err = u.complete(ctx)
		}
		return progressed, err
	}
	err = u.persist(ctx, u.storesAnswer, round)
	if Response(err).Code == "InvalidPart" { // a request that arrived late has given its part another random ETag
		err = u.persist(ctx, u.storesAnswer, round)
	}
	if err == nil && !u.want.confirmedBy(etag) {
		return "", errors.New("the destination did not confirm the upload")
	}
	return etag, err
}

func (u *upload) putPart(ctx context.Context, i int) error {
	body, err := u.open(ctx, u.original, u.parts[i])
	if err != nil {
		return err
	}
	defer body.Close()
	h := http.Header{"X-Amz-Objstore-Etag": {"md5"}}
	if u.want.parts != nil {
		h = http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(u.want.parts[i].md5)}}
	}
	if u.statesPartChecksums(u.want) {
		h.Set(u.want.checksum.partAlgorithm().Key(), base64.StdEncoding.EncodeToString(u.want.parts[i].added))
	}
	etag, err := u.put(ctx, partQuery(u.id, i+1), h, body, u.parts[i].size)
	if err != nil {
		return err
	}
	if etag == "" {
		return u.Dst.Wrap(Permanentf("it did not confirm part %d", i+1))
	}
	u.etags[i] = etag
	return nil
}

// complete returns the ETag in the destination's answer, which may have none in spite of status 200.
func (u *upload) complete(ctx context.Context) (string, error) {
	c := u.want.checksum
	stored, listed := make([]sums, len(u.parts)), make([]Element, len(u.parts))
	for i, etag := range u.etags {
		stored[i].md5, _ = hex.DecodeString(etag) // if it must be an MD5 and is none, the check below fails
		listed[i] = NewElement("Part", "", NewElement("PartNumber", strconv.Itoa(i+1)), NewElement("ETag", etag))
		if u.statesPartChecksums(u.want) {
			listed[i].Children = append(listed[i].Children,
				NewElement("Checksum"+c.partAlgorithm().String(), base64.StdEncoding.EncodeToString(u.want.parts[i].added)))
		}
	}
	if !u.want.confirmedBy(multipartETag(stored)) {
		return "", errWrongParts
	}
	q := Call{Method: http.MethodPost, To: u.Dst.At(u.Key, Version{}), Query: url.Values{"uploadId": {u.id}},
		header: u.stateTime(condition(u.current), u.original.Version)}
	if c.value != "" && (!c.composite() || u.want.etag == u.original.ETag || u.want.etag == "") {
		q.header.Set(checksumPrefix+c.algorithm, c.value)
	}
	if u.statesPartChecksums(u.want) {
		q.header.Set("X-Amz-Checksum-Type", c.uploadType())
	}
	doc, answer, err := u.Dst.Send(ctx, q.withDocument(NewElement("CompleteMultipartUpload", "", listed...).Bytes()))
	if err != nil {
		return "", err
	}
	u.committed = answer
	var completed struct{ ETag string }
	err = xml.Unmarshal(doc, &completed)
	return strings.Trim(completed.ETag, `"`), u.Dst.Wrap(err)
}

func partQuery(uploadID string, n int) url.Values {
	return url.Values{"uploadId": {uploadID}, "partNumber": {strconv.Itoa(n)}}
}
