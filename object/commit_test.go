package object_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

var errNoLeader = oerr.Errorf("test", oerr.Unavailable, "no leader")

func errorOf[T any](_ T, err error) error { return err }

func TestNoWriteIsAcknowledgedWithoutItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		e := h.Engine
		ctx := t.Context()
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("source", body)
		id := h.CreateUpload("key")
		first := h.PutPart("key", id, 1, body)
		aborted := h.CreateUpload("key")
		part := func(body []byte) *object.PutPartRequest {
			return &object.PutPartRequest{Bucket: blobtest.Bucket, Key: "key", UploadID: id, Number: 2,
				Body: blobtest.BodyOf(body)}
		}
		create := &object.CreateUploadRequest{Bucket: blobtest.Bucket, Key: "key"}
		remove := &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "key"}
		copying := &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: "source",
			DstBucket: blobtest.Bucket, DstKey: "key", UploadID: id, PartNumber: 2}
		for _, c := range []struct {
			name  string
			write func() error
		}{
			{"inline put", func() error { return errorOf(e.Put(ctx, h.Request("key", body[:9]))) }},
			{"put", func() error { return errorOf(e.Put(ctx, h.Request("key", body))) }},
			{"copy", func() error { return errorOf(e.Copy(ctx, copying)) }},
			{"delete", func() error {
				return errorOf(e.DeleteVersion(ctx, &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "key"}))
			}},
			{"create upload", func() error { return errorOf(e.CreateUpload(ctx, create)) }},
			{"empty part", func() error { return errorOf(e.PutPart(ctx, part(nil))) }},
			{"part", func() error { return errorOf(e.PutPart(ctx, part(body))) }},
			{"copy part", func() error { return errorOf(e.CopyPart(ctx, copying)) }},
			{"complete", func() error { return errorOf(e.Complete(ctx, blobtest.CompleteOf("key", id, first))) }},
			{"abort", func() error { return e.AbortUpload(ctx, blobtest.Bucket, "key", aborted) }},
			{"delete version", func() error { return errorOf(e.DeleteVersion(ctx, remove)) }},
		} {
			h.Router.OnCommand(func(*metadata.Command) error { return errNoLeader })
			if err := c.write(); !oerr.Is(err, oerr.Unavailable) {
				t.Errorf("%s without a leader: %v", c.name, err)
			}
			h.Router.OnCommand(func(*metadata.Command) error { return nil })
			if err := c.write(); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		}
	})
}

func TestABadPartDoesNotReplaceAGoodOne(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Put("source", []byte("other"))
	id := h.CreateUpload("key")
	good := h.PutPart("key", id, 1, []byte("good"))
	put := func(number int, body object.Body) error {
		return errorOf(h.Engine.PutPart(t.Context(), &object.PutPartRequest{Bucket: blobtest.Bucket,
			Key: "key", UploadID: id, Number: number, Body: body}))
	}
	refusal := oerr.Errorf("test", oerr.InvalidArgument, "refused by the caller")

	h.ExpectError(oerr.InvalidArgument, put(1<<16+1, blobtest.BodyOf([]byte("part 1 in 16 bits"))))
	h.ExpectError(oerr.InvalidArgument, put(1, object.Body{Reader: strings.NewReader("not empty")}))
	h.ExpectError(oerr.InvalidArgument, put(1, object.Body{Reader: strings.NewReader(""),
		Seal: func() (object.Sealed, error) { return object.Sealed{}, refusal }}))
	_, err := h.Engine.CopyPart(t.Context(), &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: "source",
		DstBucket: blobtest.Bucket, DstKey: "key", UploadID: id, PartNumber: 1,
		Range: func(int64) (int64, int64, error) { return 0, 0, refusal }})
	h.ExpectError(oerr.InvalidArgument, err)

	h.Must(errorOf(h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, good))))
	h.Expect("key", []byte("good"))
}

// The commit would accept a part that arrives after the lookup, but the ETag would not cover it.
func TestCompleteSealsOnlyTheListedParts(t *testing.T) {
	for _, number := range []uint16{1, 2} { // a part that is replaced, and a new one
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		id := h.CreateUpload("key")
		h.PutPart("key", id, 1, []byte("old"))
		late := []byte("late")
		req := blobtest.CompleteOf("key", id, metadata.CompletePart{Number: number, ETag: blobtest.ETagOf(late)})
		req.Seal = func(*metadata.Upload, []metadata.Part) (object.Sealed, error) {
			h.PutPart("key", id, int(number), late)
			return object.Sealed{ETag: "etag-1"}, nil
		}
		h.ExpectError(oerr.InvalidPart, errorOf(h.Engine.Complete(t.Context(), req)))
		h.PutPart("key", id, int(number), late)
		h.Must(errorOf(h.Engine.Complete(t.Context(), req)))
	}
}

func TestTheSlowerOfTwoCompletesReportsTheStoredVersion(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	id := h.CreateUpload("key")
	part := h.PutPart("key", id, 1, []byte("body"))
	slower := blobtest.CompleteOf("key", id, part)
	slower.Seal = func(*metadata.Upload, []metadata.Part) (object.Sealed, error) {
		_, err := h.Engine.Complete(t.Context(), blobtest.CompleteOf("key", id, part))
		return object.Sealed{ETag: "slower-1"}, err
	}
	got, err := h.Engine.Complete(t.Context(), slower)
	h.Must(err)
	if stored := h.Open("key"); got.ETag != stored.ETag || got.ID != stored.ID {
		t.Errorf("reported %s with ETag %s, but %s with %s is stored", got.ID, got.ETag, stored.ID, stored.ETag)
	}
}
