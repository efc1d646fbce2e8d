package migrate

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

// uploadMark is sent as the highest part of each upload, and left out of the object. By it, a later
// run tells the uploads of a killed one from those of users and of other sources.
func (b *bucketSync) uploadMark() []byte { return []byte("objstore migrate" + b.record[idField]) }

var errWrongParts = permanentf("two reads of the source gave different bytes")

// copyParts copies an object with the parts that it was uploaded in, which keeps its ETag.
func (k *keySync) copyParts(ctx context.Context, o *original, current string) (string, error) {
	want := expected{checksum: k.keptChecksum(o)}
	if o.target.opaque() && strings.HasSuffix(o.etag, "-1") && o.size <= maxPutBytes && !want.checksum.composite() {
		body, err := k.open(ctx, o, span{0, o.size}) // the ETag cannot be kept, and one PUT is cheaper
		if err != nil {
			return "", err
		}
		defer body.Close()
		return k.copyWhole(ctx, o, body, current)
	}
	parts, err := k.originalParts(ctx, o)
	if err != nil {
		return "", err
	}
	sameParts := parts != nil
	if !sameParts {
		parts = evenParts(o.size)
	}
	if c := want.checksum; c.value != "" && (c.uploadType() == "" || c.composite() && !sameParts && o.target.opaque()) {
		k.note(Changed, "its "+c.algorithm+" checksum is not kept")
		want.checksum = checksum{}
	}
	if sameParts && !o.encrypted() && !o.target.opaque() {
		want.etag = o.etag
		if etag, err := k.upload(ctx, o, parts, want, current); !errors.Is(err, errWrongParts) {
			return etag, err
		}
	}
	read, err := k.readParts(ctx, o, parts)
	if err != nil {
		return "", err
	}
	if o.target.opaque() {
		want.parts, want.checksum = read, cmp.Or(want.checksum, multipartChecksum(read))
	} else {
		want.etag = multipartETag(read)
	}
	return k.upload(ctx, o, parts, want, current)
}

func (k *keySync) readParts(ctx context.Context, o *original, parts []span) ([]sums, error) {
	read := make([]sums, len(parts))
	return read, k.eachPart(ctx, len(parts), func(ctx context.Context, i int) error {
		body, err := k.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		read[i], err = readSums(body, parts[i].size)
		return k.src.wrap(err)
	})
}

// originalParts returns nil if the source does not reveal parts that can be uploaded here.
func (k *keySync) originalParts(ctx context.Context, o *original) ([]span, error) {
	_, suffix, _ := strings.Cut(o.etag, "-")
	n, err := strconv.Atoi(suffix)
	if err != nil || n < 1 || n > metadata.MaxParts {
		return nil, nil
	}
	parts := make([]span, n)
	err = k.eachPart(ctx, n, func(ctx context.Context, i int) error {
		h, err := k.src.head(ctx, k.src.at(k.key, o.version), i+1)
		parts[i].size, _ = strconv.ParseInt(h.Get("Content-Length"), 10, 64) // 0 fails below
		return err
	})
	if err != nil && response(err).StatusCode == 0 {
		return nil, err
	}
	var offset int64
	for i, p := range parts {
		if p.size <= 0 || p.size > maxPutBytes || p.size < minPartBytes && i < n-1 {
			return nil, nil
		}
		parts[i].offset = offset
		offset += p.size
	}
	if offset != o.size {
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
func (k *keySync) eachPart(ctx context.Context, n int, do func(context.Context, int) error) error {
	g, partCtx := errgroup.WithContext(ctx)
	for i := 0; i < n && k.partSlots.Acquire(partCtx, 1) == nil; i++ {
		g.Go(func() error {
			defer k.partSlots.Release(1)
			return withRetries(partCtx, func() error { return do(partCtx, i) })
		})
	}
	return cmp.Or(g.Wait(), ctx.Err())
}

// upload completes a multipart upload only if its parts are as expected, and returns its ETag.
func (k *keySync) upload(ctx context.Context, o *original, parts []span, want expected, current string,
) (etag string, err error) {
	h, err := k.creationHeaders(o, want)
	if err != nil {
		return "", err
	}
	c := want.checksum
	if c.value != "" {
		h.Set("X-Amz-Checksum-Algorithm", c.algorithm)
		h.Set("X-Amz-Checksum-Type", c.uploadType())
	}
	id, err := k.startUpload(ctx, h)
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			k.abortUpload(ctx, id)
		}
	}()
	listed, err := k.putParts(ctx, o, id, parts, want)
	if err != nil {
		return "", err
	}
	q := request{method: http.MethodPost, to: k.dst.at(k.key, version{}), query: url.Values{"uploadId": {id}},
		header: k.stateTime(condition(current), o.version)}
	if c.value != "" && (!c.composite() || want.etag == o.etag || want.etag == "") {
		q.header.Set(checksumPrefix+c.algorithm, c.value)
	}
	doc, _, err := k.dst.send(ctx, q.withDocument(newElement("CompleteMultipartUpload", "", listed...).bytes()))
	if err != nil {
		return "", err
	}
	var completed struct{ ETag string }
	err = xml.Unmarshal(doc, &completed)
	if etag = strings.Trim(completed.ETag, `"`); err != nil || !want.confirmedBy(etag) {
		return "", errors.New("the destination did not confirm the upload")
	}
	return etag, nil
}

// putParts sends the uploadMark and the parts, and returns the list for the completion.
func (k *keySync) putParts(ctx context.Context, o *original, id string, parts []span, want expected,
) ([]element, error) {
	part := func(n int) url.Values { return url.Values{"uploadId": {id}, "partNumber": {strconv.Itoa(n)}} }
	mark := request{method: http.MethodPut, to: k.dst.at(k.key, version{}), query: part(metadata.MaxParts)}
	if _, _, err := k.dst.send(ctx, mark.withDocument(k.uploadMark())); err != nil {
		return nil, err
	}
	stored, listed := make([]sums, len(parts)), make([]element, len(parts))
	err := k.eachPart(ctx, len(parts), func(ctx context.Context, i int) error {
		body, err := k.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		defer body.Close()
		h := http.Header{"X-Amz-Objstore-Etag": {"md5"}}
		if want.parts != nil {
			h = http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(want.parts[i].md5)}}
		}
		etag, err := k.put(ctx, part(i+1), h, body, parts[i].size)
		if err != nil {
			return err
		}
		listed[i] = newElement("Part", "", newElement("PartNumber", strconv.Itoa(i+1)), newElement("ETag", etag))
		stored[i].md5, err = hex.DecodeString(etag)
		return err
	})
	if err == nil && !want.confirmedBy(multipartETag(stored)) {
		err = errWrongParts
	}
	return listed, err
}

func (k *keySync) abortUpload(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	_ = k.dst.client.AbortMultipartUpload(ctx, k.dst.bucket, k.dst.stored(k.key), id) // the next run frees any parts
}

func (k *keySync) startUpload(ctx context.Context, h http.Header) (string, error) {
	to := k.dst.at(k.key, version{})
	doc, _, err := k.dst.send(ctx, request{method: http.MethodPost, to: to, query: to.query("uploads"), header: h})
	if err != nil {
		return "", err
	}
	var created struct {
		ID string `xml:"UploadId"`
	}
	err = xml.Unmarshal(doc, &created)
	return created.ID, k.dst.wrap(err)
}

// isUploadMark recognizes the part by its ETag or, where that is random, by its checksum.
func isUploadMark(p minio.ObjectPart, mark []byte) bool {
	return strings.Contains(p.ETag, fmt.Sprintf("%x", md5.Sum(mark))) ||
		p.Size == int64(len(mark)) && slices.ContainsFunc(checksumAlgorithms, func(a minio.ChecksumType) bool {
			return p.Checksum(a) == a.EncodeToString(mark)
		})
}

// abortLeftovers frees the uploads of a killed run, which can then no longer complete either.
func (b *bucketSync) abortLeftovers(ctx context.Context) error {
	for key, id := "", ""; ; {
		page, err := b.dst.client.ListMultipartUploads(ctx, b.dst.bucket, b.dst.stored(b.Prefix), key, id, "", 0)
		if err != nil {
			return b.dst.wrap(err)
		}
		for _, u := range page.Uploads {
			if !b.selects(b.dst.atSource(u.Key)) {
				continue // another run may be writing it
			}
			last, err := b.dst.client.ListObjectParts(ctx, b.dst.bucket, u.Key, u.UploadID, metadata.MaxParts-1, 1)
			if err == nil && len(last.ObjectParts) == 1 && isUploadMark(last.ObjectParts[0], b.uploadMark()) {
				err = b.dst.client.AbortMultipartUpload(ctx, b.dst.bucket, u.Key, u.UploadID)
			}
			if err != nil && response(err).Code != "NoSuchUpload" {
				return b.dst.wrap(err)
			}
		}
		if !page.IsTruncated {
			return nil
		}
		key, id = page.NextKeyMarker, page.NextUploadIDMarker
	}
}
