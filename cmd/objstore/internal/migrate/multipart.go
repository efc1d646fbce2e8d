package migrate

import (
	"cmp"
	"context"
	"crypto/md5"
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

	"golang.org/x/sync/errgroup"

	"objstore/metadata"
)

const (
	minPartBytes   = 5 << 20
	usualPartBytes = 64 << 20
	abortTimeout   = 10 * time.Second

	// uploadMark is sent as the highest part of each upload, and left out of the object. By it, a
	// later run tells the uploads of a killed one from those of users.
	uploadMark = "objstore migrate"
)

var errWrongParts = permanentf("two reads of the source gave different bytes")

// copyParts copies an object with the parts that it was uploaded in, which keeps its ETag.
func (k *keySync) copyParts(ctx context.Context, o *original, current string) (string, error) {
	parts, err := k.originalParts(ctx, o)
	if err != nil {
		return "", err
	}
	if parts == nil {
		parts = evenParts(o.size)
	} else if !o.encrypted() {
		if err := k.upload(ctx, o, parts, o.etag, current); !errors.Is(err, errWrongParts) {
			return o.etag, err
		}
	}
	sums := make([][]byte, len(parts))
	err = k.eachPart(ctx, len(parts), func(ctx context.Context, i int) error {
		body, err := k.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		sums[i], err = hashBody(md5.New(), body, parts[i].size)
		return k.src.wrap(err)
	})
	if err != nil {
		return "", err
	}
	etag := multipartETag(sums)
	return etag, k.upload(ctx, o, parts, etag, current)
}

func multipartETag(sums [][]byte) string {
	return fmt.Sprintf("%x-%d", md5.Sum(slices.Concat(sums...)), len(sums))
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

// upload completes a multipart upload only if its parts add up to etag.
func (k *keySync) upload(ctx context.Context, o *original, parts []span, etag, current string) (err error) {
	id, err := k.createUpload(ctx, o, etag)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
			defer cancel()
			_ = k.dst.client.AbortMultipartUpload(ctx, k.name, k.key, id) // or the next run does
		}
	}()
	to := k.dst.at(k.key, version{})
	part := func(n int) url.Values { return url.Values{"uploadId": {id}, "partNumber": {strconv.Itoa(n)}} }
	mark := request{method: http.MethodPut, to: to, query: part(metadata.MaxParts)}
	if _, _, err := k.dst.send(ctx, mark.withDocument([]byte(uploadMark))); err != nil {
		return err
	}
	sums, listed := make([][]byte, len(parts)), make([]element, len(parts))
	err = k.eachPart(ctx, len(parts), func(ctx context.Context, i int) error {
		body, err := k.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		defer body.Close()
		sum, err := k.put(ctx, part(i+1), http.Header{"X-Amz-Objstore-Etag": {"md5"}}, body, parts[i].size)
		if err != nil {
			return err
		}
		listed[i] = newElement("Part", "", newElement("PartNumber", strconv.Itoa(i+1)), newElement("ETag", sum))
		sums[i], err = hex.DecodeString(sum)
		return err
	})
	if err != nil {
		return err
	}
	if multipartETag(sums) != etag {
		return errWrongParts
	}
	q := request{method: http.MethodPost, to: to, query: url.Values{"uploadId": {id}}, header: condition(current)}
	// A checksum of the parts' checksums holds only for the same parts.
	if algorithm, value := o.checksum(); value != "" && (etag == o.etag || !strings.Contains(value, "-")) &&
		o.checksumType() != "" {
		q.header.Set(checksumPrefix+algorithm, value)
	}
	doc, _, err := k.dst.send(ctx, q.withDocument(newElement("CompleteMultipartUpload", "", listed...).bytes()))
	if err == nil && !strings.Contains(string(doc), etag) {
		err = errors.New("the destination did not confirm the upload")
	}
	return err
}

// checksumType returns the type with which a multipart upload can keep the checksum, or "".
func (o *original) checksumType() string {
	switch algorithm, value := o.checksum(); {
	case strings.Contains(value, "-") && algorithm != "CRC64NVME":
		return "COMPOSITE"
	case !strings.Contains(value, "-") && strings.HasPrefix(algorithm, "CRC"):
		return "FULL_OBJECT"
	}
	return ""
}

func (k *keySync) createUpload(ctx context.Context, o *original, etag string) (string, error) {
	h, err := k.creationHeaders(o, etag)
	if err != nil {
		return "", err
	}
	if algorithm, _ := o.checksum(); o.checksumType() != "" {
		h.Set("X-Amz-Checksum-Algorithm", algorithm)
		h.Set("X-Amz-Checksum-Type", o.checksumType())
	} else if algorithm != "" {
		k.note(Changed, "its "+algorithm+" checksum is not kept")
	}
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

// abortLeftovers frees the uploads of a killed run, which can then no longer complete either.
func (b *bucketSync) abortLeftovers(ctx context.Context) error {
	mark := fmt.Sprintf("%x", md5.Sum([]byte(uploadMark)))
	for key, id := "", ""; ; {
		page, err := b.dst.client.ListMultipartUploads(ctx, b.name, "", key, id, "", 0)
		if err != nil {
			return b.dst.wrap(err)
		}
		for _, u := range page.Uploads {
			last, err := b.dst.client.ListObjectParts(ctx, b.name, u.Key, u.UploadID, metadata.MaxParts-1, 1)
			if err == nil && len(last.ObjectParts) == 1 && strings.Contains(last.ObjectParts[0].ETag, mark) {
				err = b.dst.client.AbortMultipartUpload(ctx, b.name, u.Key, u.UploadID)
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
