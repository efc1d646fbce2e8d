package compat

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"objstore/internal/test/must"
)

// Body sizes, named for how a 2+2 cluster stores them.
const (
	inlineSize  = 8 << 10
	segmentSize = 300_001
	mibShards   = 2 << 20 // a file below level 6, and a record from then on
	fileSize    = 3<<20 + 17
	partSize    = 5 << 20 // the minimum for all parts but the last
)

// bucketName names the test's buckets. There is one in each metadata group.
func bucketName(i int) string { return fmt.Sprint("bucket-", i) }

// body returns bytes that compress well but differ by seed and position: runs of one byte, of a length that divides no cell.
// Frozen open uploads depend on this function.
func body(seed string, size int) []byte {
	const runLength = 10_007
	b := []byte(seed)
	for len(b) < size {
		fill := byte(crc32.ChecksumIEEE(fmt.Append(nil, seed, len(b))))
		b = append(b, bytes.Repeat([]byte{fill}, runLength)...)
	}
	return b[:size]
}

func digest(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }

func errorCode(err error) string {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		return api.ErrorCode()
	}
	return ""
}

func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	if errorCode(err) != code {
		t.Fatalf("got %v, want %s", err, code)
	}
}

// writer changes one bucket through one node and records the outcome in a manifest.
type writer struct {
	t      *testing.T
	s3     *s3.Client
	bucket *string
	*contents
}

// writer creates the bucket if the manifest does not have it.
func (m manifest) writer(t *testing.T, via *node, bucket string) writer {
	if m[bucket] == nil {
		m[bucket] = newContents()
		if _, err := via.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &bucket}); err != nil {
			wantCode(t, err, "BucketAlreadyOwnedByYou") // the answer to a retry
		}
	}
	return writer{t, via.s3, &bucket, m[bucket]}
}

// deleteBucket empties and deletes a bucket.
func (m manifest) deleteBucket(t *testing.T, via *node, bucket string) {
	w := m.writer(t, via, bucket)
	for key := range w.Objects {
		w.delete(key)
	}
	if _, err := via.s3.DeleteBucket(t.Context(), &s3.DeleteBucketInput{Bucket: &bucket}); err != nil {
		wantCode(t, err, "NoSuchBucket") // the answer to a retry
	}
	delete(m, bucket)
}

// record notes the digest of what was sent, and the headers that the writing node returns for it.
func (w writer) record(key, sha256 string) {
	w.t.Helper()
	out, err := w.s3.HeadObject(w.t.Context(), &s3.HeadObjectInput{Bucket: w.bucket, Key: &key, ChecksumMode: types.ChecksumModeEnabled})
	must.Succeed(w.t, err)
	w.Objects[key] = object{SHA256: sha256, Headers: objectHeaders(out.ResultMetadata)}
}

func (w writer) put(key string, size int) { w.putWith(key, size, s3.PutObjectInput{}) }

func (w writer) putWith(key string, size int, in s3.PutObjectInput) {
	data := body(key, size)
	in.Bucket = w.bucket
	in.Key = &key
	in.Body = bytes.NewReader(data)
	_, err := w.s3.PutObject(w.t.Context(), &in)
	must.Succeed(w.t, err)
	w.record(key, digest(data))
}

func (w writer) source(key string) *string { return new(*w.bucket + "/" + url.PathEscape(key)) }

func (w writer) copy(from, to string) {
	_, err := w.s3.CopyObject(w.t.Context(), &s3.CopyObjectInput{Bucket: w.bucket, Key: &to, CopySource: w.source(from)})
	must.Succeed(w.t, err)
	w.record(to, w.Objects[from].SHA256)
}

func (w writer) delete(key string) {
	_, err := w.s3.DeleteObject(w.t.Context(), &s3.DeleteObjectInput{Bucket: w.bucket, Key: &key})
	must.Succeed(w.t, err)
	delete(w.Objects, key)
	w.Deleted = append(w.Deleted, key)
}

// openUpload starts a multipart upload with CRC32C checksums and uploads its first parts.
func (w writer) openUpload(key string, checksum types.ChecksumType, sizes ...int) {
	out, err := w.s3.CreateMultipartUpload(w.t.Context(), &s3.CreateMultipartUploadInput{Bucket: w.bucket, Key: &key,
		ChecksumAlgorithm: types.ChecksumAlgorithmCrc32c, ChecksumType: checksum, Metadata: map[string]string{"from": "upload"}})
	must.Succeed(w.t, err)
	w.Uploads[key] = upload{ID: *out.UploadId}
	for _, size := range sizes {
		w.addPart(key, size)
	}
}

func (w writer) addPart(key string, size int) { w.setPart(key, len(w.Uploads[key].Parts), size) }

// setPart replaces the part at an index, or adds one after the last.
func (w writer) setPart(key string, index, size int) {
	u := w.Uploads[key]
	seed := fmt.Sprint(key, index)
	out, err := w.s3.UploadPart(w.t.Context(), &s3.UploadPartInput{Bucket: w.bucket, Key: &key, UploadId: &u.ID,
		PartNumber: new(int32(index + 1)), Body: bytes.NewReader(body(seed, size)), ChecksumAlgorithm: types.ChecksumAlgorithmCrc32c})
	must.Succeed(w.t, err)
	u.Parts = slices.Replace(u.Parts, index, min(index+1, len(u.Parts)), part{seed, size, *out.ETag, *out.ChecksumCRC32C})
	w.Uploads[key] = u
}

// copyPart adds a part by copying an object that put wrote with this size.
func (w writer) copyPart(key, from string, size int) {
	u := w.Uploads[key]
	out, err := w.s3.UploadPartCopy(w.t.Context(), &s3.UploadPartCopyInput{Bucket: w.bucket, Key: &key, UploadId: &u.ID,
		PartNumber: new(int32(len(u.Parts) + 1)), CopySource: w.source(from)})
	must.Succeed(w.t, err)
	u.Parts = append(u.Parts, part{from, size, *out.CopyPartResult.ETag, *out.CopyPartResult.ChecksumCRC32C})
	w.Uploads[key] = u
}

func (w writer) complete(key string) error {
	u := w.Uploads[key]
	var list types.CompletedMultipartUpload
	var data []byte
	for i, p := range u.Parts {
		list.Parts = append(list.Parts, types.CompletedPart{PartNumber: new(int32(i + 1)), ETag: &p.ETag, ChecksumCRC32C: &p.CRC32C})
		data = append(data, body(p.Seed, p.Size)...)
	}
	_, err := w.s3.CompleteMultipartUpload(w.t.Context(), &s3.CompleteMultipartUploadInput{Bucket: w.bucket, Key: &key, UploadId: &u.ID, MultipartUpload: &list})
	if err == nil {
		delete(w.Uploads, key)
		w.record(key, digest(data))
	}
	return err
}

// finishUploads adds a last part to every open upload and completes it.
func (w writer) finishUploads() {
	for key := range w.Uploads {
		w.addPart(key, segmentSize)
		must.Succeed(w.t, w.complete(key))
	}
}

// writeBasic stores one object in each form, and leaves garbage and refusals behind.
func (w writer) writeBasic(prefix string) {
	w.put(prefix+"empty", 0)
	w.put(prefix+"inline", inlineSize)
	w.put(prefix+"segment", segmentSize)
	w.put(prefix+"file", fileSize)
	w.put(prefix+"overwritten", segmentSize)
	w.put(prefix+"overwritten", inlineSize+1)
	w.put(prefix+"deleted", segmentSize)
	w.delete(prefix + "deleted")

	ctx, key := w.t.Context(), prefix+"inline"
	_, err := w.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: w.bucket, Key: &key, IfNoneMatch: new("*"), Body: bytes.NewReader(body(key, segmentSize))})
	wantCode(w.t, err, "PreconditionFailed")
	_, err = w.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: w.bucket, Key: &key, IfMatch: new(`"other"`)})
	wantCode(w.t, err, "PreconditionFailed")
	_, err = w.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: w.bucket, Key: new(prefix + "deleted"), IfMatch: new(`"other"`)})
	wantCode(w.t, err, "NoSuchKey")
	_, err = w.s3.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: w.bucket})
	wantCode(w.t, err, "BucketNotEmpty")
}

// writeAll stores every kind of object.
func (w writer) writeAll(prefix string) {
	w.writeBasic(prefix)
	w.put(prefix+"odd key/ü 日本+%&?//", 1)
	w.put(prefix+strings.Repeat("k", 1024-len(prefix)), inlineSize+1)
	w.putWith(prefix+"headers", 100, s3.PutObjectInput{ContentType: new("text/plain"), CacheControl: new("no-cache"), ContentLanguage: new("en"),
		ContentDisposition: new(`attachment; filename="a b"`), ContentEncoding: new("br"), Metadata: map[string]string{"one": "1", "two": "a, b"}})
	for _, algorithm := range []types.ChecksumAlgorithm{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"} {
		w.putWith(prefix+string(algorithm), inlineSize+1, s3.PutObjectInput{ChecksumAlgorithm: algorithm})
	}
	for _, name := range []string{"headers", "SHA256", "file"} {
		w.copy(prefix+name, prefix+name+"-copy")
	}
	w.delete(prefix + "file") // its copy must survive

	w.openUpload(prefix+"multipart", types.ChecksumTypeComposite, partSize)
	w.copyPart(prefix+"multipart", prefix+"segment", segmentSize)
	must.Succeed(w.t, w.complete(prefix+"multipart"))
	w.openUpload(prefix+"one-part", types.ChecksumTypeFullObject, 100)
	must.Succeed(w.t, w.complete(prefix+"one-part"))
	w.openUpload(prefix+"open", types.ChecksumTypeFullObject, partSize)
	w.openUpload(prefix+"open-empty", types.ChecksumTypeComposite)

	key := prefix + "aborted"
	w.openUpload(key, types.ChecksumTypeComposite, 100, 100)
	wantCode(w.t, w.complete(key), "EntityTooSmall")
	if _, err := w.s3.AbortMultipartUpload(w.t.Context(), &s3.AbortMultipartUploadInput{Bucket: w.bucket, Key: &key, UploadId: new(w.Uploads[key].ID)}); err != nil {
		wantCode(w.t, err, "NoSuchUpload") // the answer to a retry
	}
	wantCode(w.t, w.complete(key), "NoSuchUpload")
	delete(w.Uploads, key)
}
