package copier

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"objstore/metadata"
)

const (
	minPartBytes   = 5 << 20
	usualPartBytes = 64 << 20
	abortTimeout   = 10 * time.Second
)

var errWrongParts = Permanentf("two reads of the source gave different bytes")

// copyParts copies an object with the parts that it was uploaded in, which keeps its ETag.
func (t *Transfer) copyParts(ctx context.Context, o *Original, current string) (string, error) {
	want := expected{checksum: t.keptChecksum(o)}
	if strings.HasSuffix(o.ETag, "-1") && o.Size <= maxPutBytes && !want.checksum.composite() &&
		(t.randomETag(o.Target) || (t.Src.replicating && t.writtenWhole(ctx, o))) {
		body, err := t.open(ctx, o, span{0, o.Size}) // the ETag cannot be kept, and one PUT is cheaper
		if err != nil {
			return "", err
		}
		defer body.Close()
		return t.copyWhole(ctx, o, body, current)
	}
	parts, err := t.originalParts(ctx, o)
	if err != nil {
		return "", err
	}
	sameParts := parts != nil
	if !sameParts {
		parts = evenParts(o.Size)
	}
	if c := want.checksum; c.value != "" && (c.uploadType() == "" || (c.composite() && !sameParts && t.randomETag(o.Target))) {
		t.OnChange("its " + c.algorithm + " checksum is not kept")
		want.checksum = checksum{}
	}
	if sameParts && !t.statesPartChecksums(want) && !o.Encrypted() && !t.randomETag(o.Target) {
		want.etag = o.ETag
		if etag, err := t.upload(ctx, o, parts, want, current); !errors.Is(err, errWrongParts) {
			return etag, err
		}
	}
	read, err := t.readParts(ctx, o, parts, want.checksum.partAlgorithm())
	if err != nil {
		return "", err
	}
	if t.randomETag(o.Target) {
		want.parts, want.checksum = read, cmp.Or(want.checksum, multipartChecksum(read))
	} else {
		want.etag = multipartETag(read)
	}
	if t.statesPartChecksums(want) {
		want.parts = read
	}
	return t.upload(ctx, o, parts, want, current)
}

// writtenWhole tells a fast ETag of objstore, which is random, from that of an upload with one part.
func (t *Transfer) writtenWhole(ctx context.Context, o *Original) bool {
	h, err := t.Src.Head(ctx, t.Src.At(t.Key, o.Version), 1)
	return err == nil && h.Get("X-Amz-Mp-Parts-Count") == ""
}

// statesPartChecksums reports whether each part must bring its checksum. objstore computes them.
func (t *Transfer) statesPartChecksums(want expected) bool {
	return t.Dst.otherVendor && want.checksum.value != ""
}

func (t *Transfer) readParts(ctx context.Context, o *Original, parts []span, algorithm minio.ChecksumType,
) ([]sums, error) {
	read := make([]sums, len(parts))
	return read, t.eachPart(ctx, len(parts), func(ctx context.Context, i int) error {
		body, err := t.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		read[i], err = readSums(body, parts[i].size, algorithm)
		return t.Src.Wrap(err)
	})
}

// originalParts returns nil if the source does not reveal parts that can be uploaded here.
func (t *Transfer) originalParts(ctx context.Context, o *Original) ([]span, error) {
	_, suffix, _ := strings.Cut(o.ETag, "-")
	n, err := strconv.Atoi(suffix)
	if err != nil || n < 1 || n > metadata.MaxParts {
		return nil, nil
	}
	parts := make([]span, n)
	err = t.eachPart(ctx, n, func(ctx context.Context, i int) error {
		h, err := t.Src.Head(ctx, t.Src.At(t.Key, o.Version), i+1)
		parts[i].size, _ = strconv.ParseInt(h.Get("Content-Length"), 10, 64) // 0 fails below
		return err
	})
	if err != nil && Response(err).StatusCode == 0 {
		return nil, err
	}
	var offset int64
	for i, p := range parts {
		if p.size <= 0 || p.size > maxPutBytes || (p.size < minPartBytes && i < n-1) {
			return nil, nil
		}
		parts[i].offset = offset
		offset += p.size
	}
	if offset != o.Size {
		return nil, nil
	}
	return parts, nil
}

func evenParts(size int64) (parts []span) {
	step := max(usualPartBytes, size/metadata.MaxParts+1)
	for offset := int64(0); offset < size; offset += step {
		parts = append(parts, span{offset, min(step, size-offset)})
	}
	return parts
}

// eachPart works on parts in parallel, with retries. All objects share the slots, so that one large
// object uses them all and many do not multiply them.
func (t *Transfer) eachPart(ctx context.Context, n int, do func(context.Context, int) error) error {
	g, partCtx := errgroup.WithContext(ctx)
	for i := 0; i < n && t.PartSlots.Acquire(partCtx, 1) == nil; i++ {
		g.Go(func() error {
			defer t.PartSlots.Release(1)
			return t.Dst.retryBriefly(partCtx, func() error { return do(partCtx, i) })
		})
	}
	return cmp.Or(g.Wait(), ctx.Err())
}

// upload completes a multipart upload only if its parts are as expected, and returns its ETag.
func (t *Transfer) upload(ctx context.Context, o *Original, parts []span, want expected, current string,
) (etag string, err error) {
	h, err := t.creationHeaders(o, want)
	if err != nil {
		return "", err
	}
	c := want.checksum
	if c.value != "" {
		h.Set("X-Amz-Checksum-Algorithm", c.algorithm)
		h.Set("X-Amz-Checksum-Type", c.uploadType())
	}
	id, err := t.StartUpload(ctx, h)
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			t.AbortUpload(ctx, id)
		}
	}()
	listed, err := t.putParts(ctx, o, id, parts, want)
	if err != nil {
		return "", err
	}
	q := Call{Method: http.MethodPost, To: t.Dst.At(t.Key, Version{}), Query: url.Values{"uploadId": {id}},
		header: t.stateTime(condition(current), o.Version)}
	if c.value != "" && (!c.composite() || want.etag == o.ETag || want.etag == "") {
		q.header.Set(checksumPrefix+c.algorithm, c.value)
	}
	if t.statesPartChecksums(want) {
		q.header.Set("X-Amz-Checksum-Type", c.uploadType())
	}
	doc, answer, err := t.Dst.Send(ctx, q.withDocument(NewElement("CompleteMultipartUpload", "", listed...).Bytes()))
	if err != nil {
		return "", err
	}
	t.committed = answer
	var completed struct{ ETag string }
	err = xml.Unmarshal(doc, &completed)
	if etag = strings.Trim(completed.ETag, `"`); err != nil || !want.confirmedBy(etag) {
		return "", errors.New("the destination did not confirm the upload")
	}
	return etag, nil
}

func partQuery(uploadID string, n int) url.Values {
	return url.Values{"uploadId": {uploadID}, "partNumber": {strconv.Itoa(n)}}
}

// putParts sends the UploadMark and the parts, and returns the list for the completion.
func (t *Transfer) putParts(ctx context.Context, o *Original, id string, parts []span, want expected,
) ([]Element, error) {
	mark := Call{Method: http.MethodPut, To: t.Dst.At(t.Key, Version{}), Query: partQuery(id, metadata.MaxParts)}
	algorithm := want.checksum.partAlgorithm()
	if t.statesPartChecksums(want) {
		mark.header = http.Header{algorithm.KeyCapitalized(): {algorithm.EncodeToString(t.UploadMark)}}
	}
	if _, _, err := t.Dst.Send(ctx, mark.withDocument(t.UploadMark)); err != nil {
		return nil, err
	}
	stored, listed := make([]sums, len(parts)), make([]Element, len(parts))
	err := t.eachPart(ctx, len(parts), func(ctx context.Context, i int) error {
		body, err := t.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		defer body.Close()
		h := http.Header{"X-Amz-Objstore-Etag": {"md5"}}
		if want.parts != nil {
			h = http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(want.parts[i].md5)}}
		}
		if t.statesPartChecksums(want) {
			h.Set(algorithm.Key(), base64.StdEncoding.EncodeToString(want.parts[i].added))
		}
		etag, err := t.put(ctx, partQuery(id, i+1), h, body, parts[i].size)
		if err != nil {
			return err
		}
		listed[i] = NewElement("Part", "", NewElement("PartNumber", strconv.Itoa(i+1)), NewElement("ETag", etag))
		if sum := h.Get(algorithm.Key()); sum != "" {
			listed[i].Children = append(listed[i].Children, NewElement("Checksum"+algorithm.String(), sum))
		}
		stored[i].md5, err = hex.DecodeString(etag)
		return err
	})
	if err == nil && !want.confirmedBy(multipartETag(stored)) {
		err = errWrongParts
	}
	return listed, err
}

// AbortUpload tries to abort an upload, even after ctx has ended.
func (t *Transfer) AbortUpload(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = t.Dst.Client.AbortMultipartUpload(ctx, t.Dst.Bucket, t.Dst.Stored(t.Key), id) // the next run frees any parts
}

// StartUpload creates a multipart upload, and returns its ID.
func (t *Transfer) StartUpload(ctx context.Context, h http.Header) (string, error) {
	to := t.Dst.At(t.Key, Version{})
	doc, _, err := t.Dst.Send(ctx, Call{Method: http.MethodPost, To: to, Query: to.query("uploads"), header: h})
	if err != nil {
		return "", err
	}
	var created struct {
		ID string `xml:"UploadId"`
	}
	err = xml.Unmarshal(doc, &created)
	return created.ID, t.Dst.Wrap(err)
}

// isUploadMark recognizes the part by its ETag or, where that is random, by its checksum.
func isUploadMark(p minio.ObjectPart, mark []byte) bool {
	return strings.Contains(p.ETag, fmt.Sprintf("%x", md5.Sum(mark))) ||
		(p.Size == int64(len(mark)) && slices.ContainsFunc(checksumAlgorithms, func(a minio.ChecksumType) bool {
			return p.Checksum(a) == a.EncodeToString(mark)
		}))
}

// AbortMarked aborts the uploads of selected keys that have one of these marks. They can then no
// longer complete, even if their writer is still running.
func (b *Bucket) AbortMarked(ctx context.Context, prefix string, selects func(key string) bool, marks ...[]byte) error {
	listing, size := b.listingContext(ctx), 0
	if b.replicating {
		size = pageEntries // a store's default may be larger
	}
	for key, id := "", ""; ; {
		page, err := b.Client.ListMultipartUploads(listing, b.Bucket, b.Stored(prefix), key, id, "", size)
		if err != nil {
			return b.Wrap(err)
		}
		for _, u := range page.Uploads {
			if !selects(b.atSource(u.Key)) {
				continue
			}
			last, err := b.Client.ListObjectParts(ctx, b.Bucket, u.Key, u.UploadID, metadata.MaxParts-1, 1)
			if err == nil && len(last.ObjectParts) == 1 &&
				slices.ContainsFunc(marks, func(mark []byte) bool { return isUploadMark(last.ObjectParts[0], mark) }) {
				err = b.Client.AbortMultipartUpload(ctx, b.Bucket, u.Key, u.UploadID)
			}
			if err != nil && Response(err).Code != "NoSuchUpload" {
				return b.Wrap(err)
			}
		}
		if !page.IsTruncated {
			return nil
		}
		key, id = page.NextKeyMarker, page.NextUploadIDMarker
	}
}
