package copier

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"

	"objstore/metadata"
)

const (
	minPartBytes   = 5 << 20
	usualPartBytes = 64 << 20
)

// inParts reports whether the copy of a version may be a multipart upload.
func (t *Transfer) inParts(v Version) bool {
	return (strings.Contains(v.ETag, "-") && v.Size > 0) || v.Size > maxPutBytes || t.tooLong(v.Size, v.Size)
}

// tooLong reports whether a part of an object should be cut. One request has the speed of one
// connection, and an interruption loses all of it. Cutting changes the ETag, so migrate, whose copies
// replace their originals, does not.
func (t *Transfer) tooLong(partBytes, objectBytes int64) bool {
	return t.Dst.replicating && partBytes > 2*evenPartBytes(objectBytes)
}

// copyParts copies an object, if possible with the parts that it was uploaded in, which keeps its ETag.
func (t *Transfer) copyParts(ctx context.Context, o *Original, current string) (string, error) {
	c := t.keptChecksum(o)
	needsCut := func(s span) bool { // an upload cannot keep the SHA of a whole object
		return t.tooLong(s.size, o.Size) && o.stamped && (c.value == "" || c.uploadType() != "")
	}
	if all := (span{0, o.Size}); !needsCut(all) && !c.composite() && t.fitsOnePut(ctx, o) {
		body, err := t.open(ctx, o, all)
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
	sameParts := parts != nil && !slices.ContainsFunc(parts, needsCut)
	if !sameParts {
		parts = evenParts(o.Size)
	}
	if c.value != "" && (c.uploadType() == "" || (c.composite() && !sameParts && t.randomETag(o.Target))) {
		t.OnChange("its " + c.algorithm + " checksum is not kept")
		c = checksum{}
	}

	// The stamp names the copy's ETag or checksum, so one of them must be known before the upload.
	want := expected{checksum: c}
	switch {
	case t.statesPartChecksums(want):
	case sameParts && t.hasMD5ETag(o) && !t.randomETag(o.Target):
		etag, err := t.upload(ctx, o, parts, expected{etag: o.ETag, checksum: c}, current)
		if !errors.Is(err, errWrongParts) {
			return etag, err
		}
		t.Src.opaqueETags.Store(true)
	case c.value != "" && o.stamped && (sameParts || !c.composite()):
		return t.upload(ctx, o, parts, want, current)
	}
	read, err := t.readParts(ctx, o, parts, c.partAlgorithm())
	if err != nil {
		return "", err
	}
	if t.randomETag(o.Target) {
		want.parts, want.checksum = read, cmp.Or(c, multipartChecksum(read))
	} else {
		want.etag = multipartETag(read)
	}
	if t.statesPartChecksums(want) {
		want.parts = read
	}
	return t.upload(ctx, o, parts, want, current)
}

// hasMD5ETag reports whether a multipart ETag comes from the MD5s of the parts, as S3 specifies for an
// unencrypted object. In objstore it may come from fast ETags, which only its parts show.
func (t *Transfer) hasMD5ETag(o *Original) bool {
	fromObjstore := o.Header.Get("Server") == "objstore" || o.Header.Get("X-Objstore-Features") != ""
	return !o.Encrypted() && (!fromObjstore || o.md5Parts) && !t.Src.opaqueETags.Load()
}

// fitsOnePut reports whether one PUT keeps as much as a multipart upload, which costs more.
func (t *Transfer) fitsOnePut(ctx context.Context, o *Original) bool {
	switch _, count, multipart := strings.Cut(o.ETag, "-"); {
	case o.Size > maxPutBytes:
		return false
	case count == "1":
		return t.randomETag(o.Target) || (t.Src.replicating && t.writtenWhole(ctx, o))
	default:
		return !multipart
	}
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
	work := partWork{done: make([]bool, len(parts)), overLink: !t.Src.replicating}
	work.do = func(ctx context.Context, i int) error {
		body, err := t.open(ctx, o, parts[i])
		if err != nil {
			return err
		}
		read[i], err = readSums(body, parts[i].size, algorithm)
		return t.Src.Wrap(err)
	}
	return read, t.readEachPart(ctx, o, work)
}

// originalParts returns nil if the source does not reveal parts that can be uploaded here.
func (t *Transfer) originalParts(ctx context.Context, o *Original) ([]span, error) {
	_, suffix, _ := strings.Cut(o.ETag, "-")
	n, err := strconv.Atoi(suffix)
	if err != nil || n < 1 || n > metadata.MaxParts {
		return nil, nil
	}
	parts, isMD5 := make([]span, n), make([]bool, n)
	err = t.readEachPart(ctx, o, partWork{done: make([]bool, n), do: func(ctx context.Context, i int) error {
		h, err := t.Src.Head(ctx, t.Src.At(t.Key, o.Version), i+1)
		parts[i].size, _ = strconv.ParseInt(h.Get("Content-Length"), 10, 64) // 0 fails below
		isMD5[i] = h.Get("X-Amz-Objstore-Etag") == "md5"
		return err
	}})
	if err != nil && (Response(err).StatusCode == 0 || Transient(err)) {
		return nil, err
	}
	o.md5Parts = !slices.Contains(isMD5, false)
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

// evenPartBytes leaves the numbers of the marks free.
func evenPartBytes(size int64) int64 { return max(usualPartBytes, size/(planPart-1)+1) }

func evenParts(size int64) (parts []span) {
	step := evenPartBytes(size)
	for offset := int64(0); offset < size; offset += step {
		parts = append(parts, span{offset, min(step, size-offset)})
	}
	return parts
}
