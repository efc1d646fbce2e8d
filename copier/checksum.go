package copier

import (
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

const (
	checksumPrefix = "X-Amz-Checksum-"

	// addedChecksum is given to a copy that has neither a predictable ETag nor its original's checksum.
	addedChecksum = minio.ChecksumCRC32C
)

var (
	// newerAlgorithms are stored by objstore, but not by every other destination.
	newerAlgorithms = []minio.ChecksumType{minio.ChecksumSHA512, minio.ChecksumMD5,
		minio.ChecksumXXHash64, minio.ChecksumXXHash3, minio.ChecksumXXHash128}
	checksumAlgorithms = append([]minio.ChecksumType{minio.ChecksumCRC64NVME, minio.ChecksumCRC32C,
		minio.ChecksumCRC32, minio.ChecksumSHA256, minio.ChecksumSHA1}, newerAlgorithms...)
)

// checksum is an object's S3 checksum. Zero is none.
type checksum struct{ algorithm, value string }

func checksumOf(h http.Header) checksum {
	for _, algorithm := range checksumAlgorithms {
		if value := h.Get(algorithm.Key()); value != "" {
			return checksum{algorithm.String(), value}
		}
	}
	return checksum{}
}

// keptChecksum returns an original's checksum, if the destination can store it.
func (t *Transfer) keptChecksum(o *Original) checksum {
	c := checksumOf(o.Header)
	isNew := func(a minio.ChecksumType) bool { return a.String() == c.algorithm }
	if !t.AllChecksums && slices.ContainsFunc(newerAlgorithms, isNew) {
		t.OnChange("its " + c.algorithm + " checksum is not kept")
		return checksum{}
	}
	return c
}

// partAlgorithm returns the algorithm for the parts of an upload with the checksum c, which may be zero.
func (c checksum) partAlgorithm() minio.ChecksumType {
	for _, a := range checksumAlgorithms {
		if a.String() == c.algorithm {
			return a
		}
	}
	return addedChecksum
}

// composite reports whether c is a checksum of the parts' checksums, which holds only for the same parts.
func (c checksum) composite() bool { return strings.Contains(c.value, "-") }

// uploadType returns the type with which a multipart upload can keep the checksum, or "".
func (c checksum) uploadType() string {
	switch {
	case c.composite() && c.algorithm != "CRC64NVME":
		return "COMPOSITE"
	case !c.composite() && strings.HasPrefix(c.algorithm, "CRC"):
		return "FULL_OBJECT"
	}
	return ""
}

// expected is what the destination must compute for a copy before it may be committed.
type expected struct {
	etag     string   // empty if it is random or unknown
	checksum checksum // has a value if etag is empty
	parts    []sums   // set for a multipart upload if each part must state its sums
}

func (e expected) confirmedBy(etag string) bool {
	return etag != "" && (e.etag == "" || e.etag == etag)
}

// sums are the MD5 and a checksum of an object or a part.
type sums struct{ md5, added []byte }

// readSums reads and closes a body, which must have this size.
func readSums(body io.ReadCloser, size int64, algorithm minio.ChecksumType) (sums, error) {
	defer body.Close()
	added := algorithm.Hasher()
	sum, err := hashBody(md5.New(), io.NopCloser(io.TeeReader(body, added)), size)
	return sums{sum, added.Sum(nil)}, err
}

func multipartETag(parts []sums) string {
	h := md5.New()
	for _, p := range parts {
		h.Write(p.md5)
	}
	return fmt.Sprintf("%x-%d", h.Sum(nil), len(parts))
}

func multipartChecksum(parts []sums) checksum {
	var all []byte
	for _, p := range parts {
		all = append(all, p.added...)
	}
	return checksum{addedChecksum.String(), fmt.Sprintf("%s-%d", addedChecksum.EncodeToString(all), len(parts))}
}
