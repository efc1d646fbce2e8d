package filecopy

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"

	"objstore/internal/base/hash/crcmath"
)

const hashChunkBytes = 256 << 10

var (
	algorithms = []minio.ChecksumType{minio.ChecksumCRC64NVME, minio.ChecksumCRC32C, minio.ChecksumCRC32,
		minio.ChecksumSHA256, minio.ChecksumSHA1, minio.ChecksumSHA512, minio.ChecksumMD5,
		minio.ChecksumXXHash64, minio.ChecksumXXHash3, minio.ChecksumXXHash128}
	polynomials = map[minio.ChecksumType]uint64{minio.ChecksumCRC64NVME: crcmath.NVME,
		minio.ChecksumCRC32C: crc32.Castagnoli, minio.ChecksumCRC32: crc32.IEEE}
)

// checksum covers all bytes of an object or a part. Zero is none.
type checksum struct {
	algorithm minio.ChecksumType
	value     []byte
}

// parseChecksum reads ALGORITHM:BASE64. Anything else is none, including a composite checksum.
func parseChecksum(text string) checksum {
	name, encoded, _ := strings.Cut(text, ":")
	value, err := base64.StdEncoding.DecodeString(encoded)
	for _, a := range algorithms {
		if err == nil && a.String() == name && len(value) == a.RawByteLen() {
			return checksum{a, value}
		}
	}
	return checksum{}
}

func checksumIn(h http.Header) checksum {
	for _, a := range algorithms {
		if value := h.Get(a.Key()); value != "" {
			return parseChecksum(a.String() + ":" + value)
		}
	}
	return checksum{}
}

func (c checksum) isCRC() bool { return polynomials[c.algorithm] != 0 }

func sumOf(algorithm minio.ChecksumType, data []byte) []byte {
	h := algorithm.Hasher()
	h.Write(data)
	return h.Sum(nil)
}

// joinCRCs returns the CRC of all pieces, given that of each.
func joinCRCs(algorithm minio.ChecksumType, p pieces, sums [][]byte) []byte {
	size := algorithm.RawByteLen()
	var whole uint64
	for i, sum := range sums {
		var padded [8]byte
		copy(padded[8-size:], sum)
		_, n := p.at(i)
		whole = crcmath.Combine(whole, binary.BigEndian.Uint64(padded[:]), n, uint(8*size), polynomials[algorithm])
	}
	return binary.BigEndian.AppendUint64(nil, whole)[8-size:]
}

// readAt fills p. A file that ends earlier has changed since its size was read.
func readAt(data io.ReaderAt, p []byte, offset int64) error {
	_, err := data.ReadAt(p, offset)
	if err == io.EOF {
		return errChanged
	}
	return err
}

func hashRange(ctx context.Context, h hash.Hash, data io.ReaderAt, offset, n int64) ([]byte, error) {
	chunk := make([]byte, min(n, hashChunkBytes))
	for end := offset + n; offset < end && ctx.Err() == nil; offset += int64(len(chunk)) {
		chunk = chunk[:min(end-offset, int64(len(chunk)))]
		if err := readAt(data, chunk, offset); err != nil {
			return nil, err
		}
		h.Write(chunk)
	}
	return h.Sum(nil), ctx.Err()
}

// verdict is the result of a comparison. It means nothing beside an error.
type verdict int

const (
	unknown verdict = iota
	equal
	different
)

func verdictOf(got, want []byte) verdict {
	if bytes.Equal(got, want) {
		return equal
	}
	return different
}

// purpose says how much evidence a comparison needs.
type purpose int

const (
	// toVerify looks for damage in a download. Any checksum will do.
	toVerify purpose = iota
	// toSkip needs proof that two files are equal. A CRC of 32 bits is none: it is the same for all
	// files of one size that end with their own CRC.
	toSkip
)

func (p purpose) accepts(c checksum) bool {
	return len(c.value) > crc32.Size || (p == toVerify && c.value != nil)
}

// compare compares an object with as many bytes of data, without reading the object. It uses the
// object's checksum, or else its ETag or the checksums of its parts. An ETag may be random though
// it looks like an MD5, so a match proves more than a mismatch does.
func (r *run) compare(ctx context.Context, o object, data io.ReaderAt, p purpose) (verdict, error) {
	if o.size == 0 {
		return equal, nil
	}
	if p.accepts(o.checksum) {
		return r.compareChecksum(ctx, o.checksum, data, o.size)
	}
	byETag := unknown
	if want, ok := o.md5(); ok {
		got, err := hashRange(ctx, md5.New(), data, 0, o.size)
		if byETag = verdictOf(got, want); err != nil || byETag == equal {
			return byETag, err
		}
	}
	if o.header == nil {
		var err error
		if o, err = r.store.head(ctx, o.key, o.etag, 0); err != nil {
			return unknown, err
		}
		if p.accepts(o.checksum) {
			return r.compareChecksum(ctx, o.checksum, data, o.size)
		}
	}
	if o.partCount() > 0 {
		return r.compareParts(ctx, o, data, p)
	}
	if o.randomETag {
		return unknown, nil
	}
	return byETag, nil
}

// md5 returns the ETag if that may be the MD5 of the object.
func (o object) md5() (sum []byte, ok bool) {
	sum, err := hex.DecodeString(o.etag)
	return sum, err == nil && len(sum) == md5.Size && !o.randomETag
}

// partCount is 0 unless the ETag is that of a multipart upload.
func (o object) partCount() int {
	_, suffix, _ := strings.Cut(o.etag, "-")
	if count, err := strconv.Atoi(suffix); err == nil && count >= 1 && count <= maxParts {
		return count
	}
	return 0
}

func (r *run) compareChecksum(ctx context.Context, c checksum, data io.ReaderAt, size int64) (verdict, error) {
	if !c.isCRC() || size <= pieceBytes {
		got, err := hashRange(ctx, c.algorithm.Hasher(), data, 0, size)
		return verdictOf(got, c.value), err
	}
	cut := partsOf(size)
	sums := make([][]byte, cut.count())
	err := each(ctx, len(sums), r.width(size), func(ctx context.Context, i int) (err error) {
		offset, n := cut.at(i)
		sums[i], err = hashRange(ctx, c.algorithm.Hasher(), data, offset, n)
		return err
	})
	return verdictOf(joinCRCs(c.algorithm, cut, sums), c.value), err
}

// compareParts compares with the parts' checksums or, to skip, with the MD5 of their MD5s.
func (r *run) compareParts(ctx context.Context, o object, data io.ReaderAt, p purpose) (verdict, error) {
	parts, err := r.headParts(ctx, o, p)
	if err != nil || parts == nil {
		return unknown, err
	}
	count := len(parts)
	offsets := make([]int64, count+1)
	byChecksum := true
	var want []byte
	for i, part := range parts {
		offsets[i+1] = offsets[i] + part.size
		byChecksum = byChecksum && p.accepts(part.checksum)
		want = append(want, part.checksum.value...)
	}
	sums := make([][]byte, count)
	err = each(ctx, count, r.width(o.size), func(ctx context.Context, i int) (err error) {
		h := md5.New()
		if byChecksum {
			h = parts[i].checksum.algorithm.Hasher()
		}
		sums[i], err = hashRange(ctx, h, data, offsets[i], parts[i].size)
		return err
	})
	got := slices.Concat(sums...)
	if byChecksum {
		return verdictOf(got, want), err
	}
	if fmt.Sprintf("%x-%d", md5.Sum(got), count) == o.etag {
		return equal, err
	}
	return unknown, err
}

// headParts returns nil if there are none, or if what the store says of them cannot serve the purpose.
func (r *run) headParts(ctx context.Context, o object, p purpose) ([]object, error) {
	parts := make([]object, o.partCount())
	if len(parts) == 0 {
		return nil, nil
	}
	var err error
	if parts[0], err = r.store.head(ctx, o.key, o.etag, 1); err == nil {
		if !p.accepts(parts[0].checksum) && (p == toVerify || o.randomETag) {
			return nil, nil
		}
		err = each(ctx, len(parts)-1, r.width(o.size), func(ctx context.Context, i int) (err error) {
			parts[i+1], err = r.store.head(ctx, o.key, o.etag, i+2)
			return err
		})
	}
	if s := status(err); s == http.StatusBadRequest || s == http.StatusRequestedRangeNotSatisfiable || s == http.StatusNotImplemented {
		return nil, nil // the store does not describe parts
	}
	var size int64
	for _, part := range parts {
		size += part.size
	}
	if err != nil || size != o.size {
		return nil, err
	}
	return parts, nil
}
