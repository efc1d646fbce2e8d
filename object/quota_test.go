package object_test

import (
	"errors"
	"testing"
	"testing/iotest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

func TestLargeUploadsOverQuotaAreRefusedBeforeTheBodyIsRead(t *testing.T) {
	h, ctx := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0), t.Context()
	configure := func(setting metadata.Setting, value metadata.BucketSettings) {
		t.Helper()
		if err := h.Engine.ConfigureBucket(ctx, blobtest.Bucket, setting, value); err != nil {
			t.Fatal(err)
		}
	}
	upload, err := h.Engine.CreateUpload(ctx, &object.CreateUploadRequest{Bucket: blobtest.Bucket, Key: "upload"})
	if err != nil {
		t.Fatal(err)
	}
	h.Put("old", make([]byte, 100))
	if _, err := h.Engine.PutPart(ctx, &object.PutPartRequest{Bucket: blobtest.Bucket, Key: "upload", UploadID: upload, Number: 2, Body: blobtest.BodyOf(make([]byte, 50))}); err != nil {
		t.Fatal(err)
	}
	errRead := errors.New("the body was read")
	// expectLimit uploads to a key, or to a part if part is not 0. limit is the largest body that may be read.
	expectLimit := func(key string, part int, limit int64) {
		t.Helper()
		for _, size := range []int64{limit, limit + 1} {
			body := object.Body{Reader: iotest.ErrReader(errRead), Length: size}
			if part == 0 {
				_, err = h.Engine.Put(ctx, &object.PutRequest{Bucket: blobtest.Bucket, Key: key, Body: body})
			} else {
				_, err = h.Engine.PutPart(ctx, &object.PutPartRequest{Bucket: blobtest.Bucket, Key: key,
					UploadID: upload, Number: part, Body: body})
			}
			if (size == limit && !errors.Is(err, errRead)) || (size > limit && !oerr.Is(err, oerr.QuotaExceeded)) {
				t.Errorf("key %s, part %d, %d bytes over the limit: %v", key, part, size-limit, err)
			}
		}
	}
	const room = object.EarlyQuotaBytes
	if _, err := h.Engine.Put(ctx, &object.PutRequest{Bucket: blobtest.Bucket, Key: "new", Body: object.Body{Reader: iotest.ErrReader(errRead), Length: room}}); !errors.Is(err, errRead) {
		t.Errorf("without a quota: %v", err)
	}
	configure(metadata.SetQuota, metadata.BucketSettings{QuotaBytes: room + 150})
	expectLimit("new", 0, room)
	expectLimit("old", 0, room+100)
	expectLimit("upload", 1, room)
	expectLimit("upload", 2, room+50)
	configure(metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled})
	expectLimit("old", 0, room)
	h.Put("old", nil)
	configure(metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningSuspended})
	expectLimit("old", 0, room+100) // the null version, which is no longer the current one

	queries := h.Router.Queries.Load()
	h.Put("small", make([]byte, 1<<20))
	if n := h.Router.Queries.Load() - queries; n != 0 {
		t.Errorf("a small PUT made %d metadata queries", n)
	}
}
