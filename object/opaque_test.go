package object

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// telltale stands for bodies and digests, which no log entry of an opaque mode may contain.
const telltale = "telltale"

var telltaleSums = []metadata.Checksum{{Algorithm: 5, Value: bytes.Repeat([]byte(telltale), 4)}}

func telltaleBody(repeats int) Body {
	b := bodyOf(bytes.Repeat([]byte(telltale), repeats))
	b.Seal = func() (Sealed, error) { return Sealed{telltale, slices.Clone(telltaleSums)}, nil }
	return b
}

func newOpaque(t *testing.T) *harness {
	h, _ := newEncrypting(t, twoPlusTwo)
	h.router.OnCommand(func(c *metadata.Command) error {
		if bytes.Contains(c.Append(nil), []byte(telltale)) {
			t.Errorf("op %d has plaintext", c.Op)
		}
		return nil
	})
	return h
}

func (h *harness) expectSums(got ...metadata.Checksum) {
	h.t.Helper()
	if !reflect.DeepEqual(got, telltaleSums) {
		h.t.Errorf("checksums %+v", got)
	}
}

func (h *harness) expectUnlocks(key *sse.Key, repeats int) {
	h.t.Helper()
	o := h.open("key")
	if len(o.Checksums) > 0 || (len(o.Parts) > 0 && o.Parts[0].Checksum != nil) {
		h.t.Error("a locked object shows checksums")
	}
	h.must(o.Unlock(h.t.Context(), key, false))
	h.must(o.Unlock(h.t.Context(), key, true))
	h.expectSums(o.Checksums...)
	h.must(o.WriteRange(h.t.Context(), &verifier{bytes.Repeat([]byte(telltale), repeats)}, 0, int64(repeats*len(telltale))))
}

func TestOpaqueModesStoreNoDigestOfABody(t *testing.T) {
	h := newOpaque(t)
	for _, enc := range []Encryption{withKMS, withOwnKey} {
		for _, repeats := range []int{0, 1, 5000} {
			res, err := h.e.Put(t.Context(), &PutRequest{Bucket: testBucket, Key: "key", Body: telltaleBody(repeats), Encryption: enc})
			h.must(err)
			h.expectSums(res.Version.Checksums...)
			h.expectUnlocks(enc.CustomerKey, repeats)
		}
	}
}

// uploadTelltale uploads three parts, the second of them empty, and each twice.
func (h *harness) uploadTelltale(enc Encryption, algorithm uint8) *CompleteRequest {
	id, err := h.e.CreateUpload(h.t.Context(), &CreateUploadRequest{Bucket: testBucket, Key: "key", Encryption: enc, Algorithm: algorithm})
	h.must(err)
	req := &CompleteRequest{Bucket: testBucket, Key: "key", UploadID: id, CustomerKey: enc.CustomerKey}
	req.Seal = func(*metadata.Upload, []metadata.Part) (Sealed, error) { return Sealed{telltale, telltaleSums}, nil }
	for i, repeats := range []int{3000, 0, 1} {
		var tries [2]metadata.Part
		for try := range tries {
			tries[try], err = h.e.PutPart(h.t.Context(), &PutPartRequest{Bucket: testBucket, Key: "key", UploadID: id, Number: i + 1,
				Body: telltaleBody(repeats), CustomerKey: enc.CustomerKey})
			h.must(err)
		}
		if repeats > 0 && bytes.Equal(h.storedBody(tries[0].Blob), h.storedBody(tries[1].Blob)) {
			h.t.Error("a replaced part repeats the key stream")
		}
		h.expectSums(*tries[1].Checksum)
		req.Parts = append(req.Parts, metadata.CompletePart{Number: tries[1].Number, ETag: tries[1].ETag, Checksum: tries[1].Checksum.Value})
	}
	return req
}

func TestOpaqueUploadsCompareTheirChecksumsInPlaintext(t *testing.T) {
	h := newOpaque(t)
	for _, enc := range []Encryption{withKMS, withOwnKey} {
		req := h.uploadTelltale(enc, 5)
		page, err := h.e.ListParts(t.Context(), testBucket, "key", req.UploadID, 0, 10)
		h.must(err)
		if page.Parts[0].Checksum != nil {
			t.Error("a locked page shows checksums")
		}
		h.must(page.Unlock(t.Context(), enc.CustomerKey))
		h.expectSums(*page.Parts[0].Checksum)

		req.Parts[0].Checksum[0]++
		_, err = h.e.Complete(t.Context(), req)
		h.refuses(oerr.InvalidPart, err)
		req.Parts[0].Checksum[0]--
		for range 2 {
			v, err := h.e.Complete(t.Context(), req)
			h.must(err)
			h.expectSums(v.Checksums...)
		}
		h.expectUnlocks(enc.CustomerKey, 3001)
	}
}

func TestCompletingNeedsTheCustomerKeyOnlyForAChecksum(t *testing.T) {
	h := newOpaque(t)
	with, without := h.uploadTelltale(withOwnKey, 5), h.uploadTelltale(withOwnKey, 0)
	with.CustomerKey, without.CustomerKey = nil, nil
	_, err := h.e.Complete(t.Context(), with)
	h.refuses(oerr.EncryptionMismatch, err)
	_, err = h.e.Complete(t.Context(), without)
	h.must(err)
	h.must(h.open("key").Unlock(t.Context(), withOwnKey.CustomerKey, true))
}

func TestOnlyTheRightCustomerKeyIsAccepted(t *testing.T) {
	h, ctx := newOpaque(t), t.Context()
	body, upload := randomBody(1, 50_000), h.uploadTelltale(withOwnKey, 0).UploadID
	h.must(h.putWith(withOwnKey, "key", body))
	copyTo := func(dst, src string, key *sse.Key) error {
		_, err := h.e.Copy(ctx, &CopyRequest{SrcBucket: testBucket, SrcKey: src, SrcCustomerKey: key, DstBucket: testBucket, DstKey: dst})
		return err
	}
	for key, kind := range map[*sse.Key]oerr.Kind{nil: oerr.EncryptionMismatch, {2}: oerr.WrongCustomerKey} {
		h.refuses(kind, h.open("key").Unlock(ctx, key, true))
		h.refuses(kind, copyTo("plain", "key", key))
		_, err := h.e.PutPart(ctx, &PutPartRequest{Bucket: testBucket, Key: "key", UploadID: upload, Number: 1, Body: bodyOf(body), CustomerKey: key})
		h.refuses(kind, err)
	}
	h.refuses(oerr.EncryptionMismatch, h.writeBatch(&verifier{}, []BatchEntry{{Key: "key", Length: -1}}))
	h.must(copyTo("plain", "key", withOwnKey.CustomerKey))
	h.expect("plain", body)
	h.refuses(oerr.EncryptionMismatch, copyTo("other", "plain", withOwnKey.CustomerKey))
}
