package blobtest

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
	"objstore/metadata"
	"objstore/object"
)

// Put stores an object, or fails the test.
func (h *Harness) Put(key string, body []byte) object.PutResult {
	h.T.Helper()
	res, err := h.Engine.Put(h.T.Context(), h.Request(key, body))
	if err != nil {
		h.T.Fatalf("put of %d bytes: %v", len(body), err)
	}
	return res
}

// Request returns the request that Put would send.
func (h *Harness) Request(key string, body []byte) *object.PutRequest {
	return &object.PutRequest{Bucket: Bucket, Key: key, Body: BodyOf(body)}
}

// BodyOf is a body with an MD5 ETag, as the edge makes it.
func BodyOf(b []byte) object.Body {
	d := md5.New()
	return object.Body{Reader: bytes.NewReader(b), Length: int64(len(b)), Digests: []hash.Hash{d},
		Seal: func() (object.Sealed, error) { return object.Sealed{ETag: hex.EncodeToString(d.Sum(nil))}, nil }}
}

// ETagOf returns the ETag of an unencrypted body.
func ETagOf(b []byte) string {
	s := md5.Sum(b)
	return hex.EncodeToString(s[:])
}

// Open opens an object with its body, or fails the test.
func (h *Harness) Open(key string) *object.Object {
	h.T.Helper()
	o, err := h.Engine.OpenParts(h.T.Context(), Bucket, key, true, metadata.PartSelection{})
	if err != nil {
		h.T.Fatalf("open %q: %v", key, err)
	}
	return o
}

// Read returns n bytes of an object, from offset off.
func (h *Harness) Read(key string, off, n int64) ([]byte, error) {
	h.T.Helper()
	b := bytes.NewBuffer(make([]byte, 0, max(0, min(n, 64<<20))))
	err := h.Open(key).WriteRange(h.T.Context(), To(b), off, n)
	return b.Bytes(), err
}

// Expect reads a whole object back.
func (h *Harness) Expect(key string, want []byte) {
	h.T.Helper()
	got, err := h.Read(key, 0, int64(len(want)))
	if err != nil {
		h.T.Fatalf("read %q of %d bytes: %v", key, len(want), err)
	}
	if !bytes.Equal(got, want) {
		h.T.Fatalf("read %q: %d bytes came back wrong (expected %d)", key, len(got), len(want))
	}
}

// ExpectNoKey fails the test unless the key is known to be absent.
func (h *Harness) ExpectNoKey(key string) {
	h.T.Helper()
	if _, err := h.Engine.OpenParts(h.T.Context(), Bucket, key, true, metadata.PartSelection{}); !oerr.Is(err, oerr.NoSuchKey) {
		h.T.Fatalf("open %q: %v, expected %s", key, err, oerr.NoSuchKey)
	}
}

// RandomBody returns n bytes that depend only on seed and n.
func RandomBody(seed uint64, n int) []byte {
	return testrand.Bytes(n, seed, n)
}

// PutWith stores an encrypted object.
func (h *Harness) PutWith(enc object.Encryption, key string, body []byte) error {
	req := h.Request(key, body)
	req.Encryption = enc
	_, err := h.Engine.Put(h.T.Context(), req)
	return err
}

// Verify reads a range, and may be called from any goroutine.
func (h *Harness) Verify(key string, off int, want []byte) {
	v := &Verifier{Want: want}
	if err := h.Open(key).WriteRange(h.T.Context(), To(v), int64(off), int64(len(want))); err != nil || len(v.Want) > 0 {
		h.T.Errorf("read of %d bytes at %d of %s: %d are missing, %v", len(want), off, key, len(v.Want), err)
	}
}

// CreateUpload opens a multipart upload.
func (h *Harness) CreateUpload(key string) ident.ID {
	h.T.Helper()
	id, err := h.Engine.CreateUpload(h.T.Context(), &object.CreateUploadRequest{Bucket: Bucket, Key: key,
		Headers: []metadata.Pair{{Name: "Content-Type", Value: "x/y"}}})
	if err != nil {
		h.T.Fatal(err)
	}
	return id
}

// PutPart stores a part, and returns its entry for CompleteOf.
func (h *Harness) PutPart(key string, id ident.ID, number int, body []byte) metadata.CompletePart {
	h.T.Helper()
	p, err := h.Engine.PutPart(h.T.Context(), &object.PutPartRequest{Bucket: Bucket, Key: key,
		UploadID: id, Number: number, Body: BodyOf(body)})
	if err != nil {
		h.T.Fatal(err)
	}
	if p.ETag != ETagOf(body) || p.Size != int64(len(body)) || int(p.Number) != number || p.ModTime == 0 {
		h.T.Fatalf("part %+v", p)
	}
	return metadata.CompletePart{Number: p.Number, ETag: p.ETag}
}

// CompleteOf returns a request to complete an upload.
func CompleteOf(key string, id ident.ID, parts ...metadata.CompletePart) *object.CompleteRequest {
	return &object.CompleteRequest{Bucket: Bucket, Key: key, UploadID: id, Parts: parts, MinPartSize: 1 << 20,
		Seal: func(u *metadata.Upload, parts []metadata.Part) (object.Sealed, error) {
			return object.Sealed{ETag: fmt.Sprintf("%s-%d", parts[0].ETag[:8], len(parts))}, nil
		}}
}

// OpenBatch also returns the clipped range of each entry that was found.
func (h *Harness) OpenBatch(entries []object.BatchEntry) (b *object.Batch, ranges []object.BatchRange) {
	h.T.Helper()
	b, err := h.Engine.OpenBatch(h.T.Context(), Bucket, entries, true)
	if err != nil {
		h.T.Fatal(err)
	}
	for i, entry := range entries {
		if v := b.Results[i].Version; v != nil {
			ranges = append(ranges, object.BatchRange{Entry: i, Offset: entry.Offset,
				Length: int64(min(uint64(entry.Length), uint64(v.Size-entry.Offset)))})
		}
	}
	return b, ranges
}

// WriteBatch sends the ranges of a batch to w.
func (h *Harness) WriteBatch(w io.Writer, entries []object.BatchEntry) error {
	b, ranges := h.OpenBatch(entries)
	defer b.Close()
	return b.WriteRanges(h.T.Context(), To(w), ranges)
}

// ExpectBatch reads a batch, and compares its bytes.
func (h *Harness) ExpectBatch(entries []object.BatchEntry, want []byte) {
	h.T.Helper()
	rest := &Verifier{Want: want}
	if err := h.WriteBatch(rest, entries); err != nil || len(rest.Want) > 0 {
		h.T.Fatalf("batch of %d entries: %v, with %d of %d bytes left", len(entries), err, len(rest.Want), len(want))
	}
}

// PutMany stores n objects, which take the sizes in turn.
func (h *Harness) PutMany(n int, sizes ...int) (entries []object.BatchEntry, bodies []byte) {
	for i := range n {
		body := RandomBody(uint64(i), sizes[i%len(sizes)])
		h.Put(fmt.Sprint(i), body)
		entries, bodies = append(entries, object.BatchEntry{Key: fmt.Sprint(i), Length: -1}), append(bodies, body...)
	}
	return entries, bodies
}

// PutParts stores an object by a multipart upload.
func (h *Harness) PutParts(key string, body []byte, partSize int) {
	h.T.Helper()
	id := h.CreateUpload(key)
	var parts []metadata.CompletePart
	for part := range slices.Chunk(body, partSize) {
		parts = append(parts, h.PutPart(key, id, len(parts)+1, part))
	}
	if _, err := h.Engine.Complete(h.T.Context(), CompleteOf(key, id, parts...)); err != nil {
		h.T.Fatal(err)
	}
}
