package object_test

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"objstore/blob/blobtest"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

// telltale stands for bodies and digests, which no log entry of an opaque mode may contain.
const telltale = "telltale"

var telltaleSums = []metadata.Checksum{{Algorithm: 5, Value: bytes.Repeat([]byte(telltale), 4)}}

func telltaleBody(repeats int) object.Body {
	b := blobtest.BodyOf(bytes.Repeat([]byte(telltale), repeats))
	b.Seal = func() (object.Sealed, error) {
		return object.Sealed{ETag: telltale, Checksums: slices.Clone(telltaleSums)}, nil
	}
	return b
}

func newOpaque(t *testing.T) *blobtest.Harness {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Router.OnCommand(func(c *metadata.Command) error {
		if bytes.Contains(c.Append(nil), []byte(telltale)) {
			t.Errorf("op %d has plaintext", c.Op)
		}
		return nil
	})
	return h
}

func expectSums(h *blobtest.Harness, got ...metadata.Checksum) {
	h.T.Helper()
	if !reflect.DeepEqual(got, telltaleSums) {
		h.T.Errorf("checksums %+v", got)
	}
}

func expectUnlocks(h *blobtest.Harness, key *sse.Key, repeats int) {
	h.T.Helper()
	o := h.Open("key")
	if len(o.Checksums) > 0 || (len(o.Parts) > 0 && o.Parts[0].Checksum != nil) {
		h.T.Error("a locked object shows checksums")
	}
	h.Must(o.Unlock(h.T.Context(), key, false))
	h.Must(o.Unlock(h.T.Context(), key, true))
	expectSums(h, o.Checksums...)
	h.Must(o.WriteRange(h.T.Context(), blobtest.To(&blobtest.Verifier{Want: bytes.Repeat([]byte(telltale), repeats)}),
		0, int64(repeats*len(telltale))))
}

func TestOpaqueModesStoreNoDigestOfABody(t *testing.T) {
	h := newOpaque(t)
	for _, enc := range []object.Encryption{blobtest.WithKMS, blobtest.WithOwnKey} {
		for _, repeats := range []int{0, 1, 5000} {
			res, err := h.Engine.Put(t.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "key",
				Body: telltaleBody(repeats), Encryption: enc})
			h.Must(err)
			expectSums(h, res.Version.Checksums...)
			expectUnlocks(h, enc.CustomerKey, repeats)
		}
	}
}

// uploadTelltale uploads three parts, the second of them empty, and each twice.
func uploadTelltale(h *blobtest.Harness, enc object.Encryption, algorithm uint8) *object.CompleteRequest {
	id, err := h.Engine.CreateUpload(h.T.Context(), &object.CreateUploadRequest{Bucket: blobtest.Bucket,
		Key: "key", Encryption: enc, Algorithm: algorithm})
	h.Must(err)
	req := &object.CompleteRequest{Bucket: blobtest.Bucket, Key: "key", UploadID: id, CustomerKey: enc.CustomerKey}
	req.Seal = func(*metadata.Upload, []metadata.Part) (object.Sealed, error) {
		return object.Sealed{ETag: telltale, Checksums: telltaleSums}, nil
	}
	for i, repeats := range []int{3000, 0, 1} {
		var tries [2]metadata.Part
		for try := range tries {
			tries[try], err = h.Engine.PutPart(h.T.Context(), &object.PutPartRequest{Bucket: blobtest.Bucket,
				Key: "key", UploadID: id, Number: i + 1,
				Body: telltaleBody(repeats), CustomerKey: enc.CustomerKey})
			h.Must(err)
		}
		if repeats > 0 && bytes.Equal(h.StoredBody(tries[0].Blob), h.StoredBody(tries[1].Blob)) {
			h.T.Error("a replaced part repeats the key stream")
		}
		expectSums(h, *tries[1].Checksum)
		req.Parts = append(req.Parts, metadata.CompletePart{Number: tries[1].Number, ETag: tries[1].ETag, Checksum: tries[1].Checksum.Value})
	}
	return req
}

func TestOpaqueUploadsCompareTheirChecksumsInPlaintext(t *testing.T) {
	h := newOpaque(t)
	for _, enc := range []object.Encryption{blobtest.WithKMS, blobtest.WithOwnKey} {
		req := uploadTelltale(h, enc, 5)
		page, err := h.Engine.ListParts(t.Context(), blobtest.Bucket, "key", req.UploadID, 0, 10)
		h.Must(err)
		if page.Parts[0].Checksum != nil {
			t.Error("a locked page shows checksums")
		}
		h.Must(page.Unlock(t.Context(), enc.CustomerKey))
		expectSums(h, *page.Parts[0].Checksum)

		req.Parts[0].Checksum[0]++
		_, err = h.Engine.Complete(t.Context(), req)
		h.ExpectError(oerr.InvalidPart, err)
		req.Parts[0].Checksum[0]--
		for range 2 {
			v, err := h.Engine.Complete(t.Context(), req)
			h.Must(err)
			expectSums(h, v.Checksums...)
		}
		expectUnlocks(h, enc.CustomerKey, 3001)
	}
}

func TestCompletingNeedsTheCustomerKeyOnlyForAChecksum(t *testing.T) {
	h := newOpaque(t)
	with, without := uploadTelltale(h, blobtest.WithOwnKey, 5), uploadTelltale(h, blobtest.WithOwnKey, 0)
	with.CustomerKey, without.CustomerKey = nil, nil
	_, err := h.Engine.Complete(t.Context(), with)
	h.ExpectError(oerr.EncryptionMismatch, err)
	_, err = h.Engine.Complete(t.Context(), without)
	h.Must(err)
	h.Must(h.Open("key").Unlock(t.Context(), blobtest.WithOwnKey.CustomerKey, true))
}

func TestOnlyTheRightCustomerKeyIsAccepted(t *testing.T) {
	h, ctx := newOpaque(t), t.Context()
	body, upload := blobtest.RandomBody(1, 50_000), uploadTelltale(h, blobtest.WithOwnKey, 0).UploadID
	h.Must(h.PutWith(blobtest.WithOwnKey, "key", body))
	copyTo := func(dst, src string, key *sse.Key) error {
		_, err := h.Engine.Copy(ctx, &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: src,
			SrcCustomerKey: key, DstBucket: blobtest.Bucket, DstKey: dst})
		return err
	}
	for key, kind := range map[*sse.Key]oerr.Kind{nil: oerr.EncryptionMismatch, {2}: oerr.WrongCustomerKey} {
		h.ExpectError(kind, h.Open("key").Unlock(ctx, key, true))
		h.ExpectError(kind, copyTo("plain", "key", key))
		_, err := h.Engine.PutPart(ctx, &object.PutPartRequest{Bucket: blobtest.Bucket, Key: "key",
			UploadID: upload, Number: 1, Body: blobtest.BodyOf(body), CustomerKey: key})
		h.ExpectError(kind, err)
	}
	h.ExpectError(oerr.EncryptionMismatch, h.WriteBatch(&blobtest.Verifier{}, []object.BatchEntry{{Key: "key", Length: -1}}))
	h.Must(copyTo("plain", "key", blobtest.WithOwnKey.CustomerKey))
	h.Expect("plain", body)
	h.ExpectError(oerr.EncryptionMismatch, copyTo("other", "plain", blobtest.WithOwnKey.CustomerKey))
}
