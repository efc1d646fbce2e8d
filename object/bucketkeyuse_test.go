package object_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/keys/kms"
	"objstore/metadata"
	"objstore/object"
)

func TestABucketKeyIsUsedByVersionsUploadsAndTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		ctx := t.Context()
		h.Must(h.PutWith(blobtest.WithKMS, "z", nil))
		key := bucketKeys(h)[0]
		want := func(used bool) {
			t.Helper()
			if got, err := h.Engine.BucketKeyUsed(ctx, key); got != used || err != nil {
				t.Fatalf("got %t, %v", got, err)
			}
		}
		for i := range metadata.MaxListKeys + 1 { // so that the searches need a second page
			h.Must(h.PutWith(blobtest.WithS3, fmt.Sprint(i), nil))
			_, err := h.Engine.CreateUpload(ctx, &object.CreateUploadRequest{Bucket: blobtest.Bucket, Key: "z"})
			h.Must(err)
		}
		want(true)
		h.Must(errorOf(h.Engine.DeleteVersion(ctx, &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "z"})))
		want(false)

		upload, err := h.Engine.CreateUpload(ctx, &object.CreateUploadRequest{Bucket: blobtest.Bucket,
			Key: "zz", Encryption: blobtest.WithKMS})
		h.Must(err)
		want(true)
		h.Must(h.Engine.AbortUpload(ctx, blobtest.Bucket, "zz", upload))
		h.Must(h.Engine.SetDefaultEncryption(ctx, blobtest.Bucket,
			metadata.DefaultEncryption{Mode: metadata.SSEKMS, KeyName: key.Name}))
		want(true)
		h.Must(h.Engine.SetDefaultEncryption(ctx, blobtest.Bucket, blobtest.DefaultToS3))
		want(false)

		h.Must(h.Engine.ConfigureBucket(ctx, blobtest.Bucket, metadata.SetVersioning,
			metadata.BucketSettings{Versioning: metadata.VersioningEnabled}))
		h.Must(h.PutWith(blobtest.WithKMS, "z", nil))
		h.Must(h.PutWith(blobtest.WithS3, "z", nil))
		h.Must(errorOf(h.Engine.DeleteVersion(ctx, &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "z"})))
		want(true)

		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		if used, _ := h.Engine.BucketKeyUsed(cancelled, key); !used {
			t.Error("a search that failed found the key unused")
		}
	})
}

// markedKMS ignores the mark of a key that was given up, as kms.Keyring does.
type markedKMS struct{ sse.KMS }

func (k markedKMS) Unwrap(ctx context.Context, name string, wrapped []byte) (sse.Key, error) {
	return k.KMS.Unwrap(ctx, name, bytes.TrimPrefix(wrapped, kms.Abandon(nil)))
}

func TestAKeyThatWasGivenUpEncryptsNothingNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		ctx, body := t.Context(), []byte("hello")
		h.Must(h.PutWith(blobtest.WithKMS, "old", body))
		key := bucketKeys(h)[0]
		h.Must(h.Engine.SetWrapping(ctx, key, kms.Abandon(key.Wrapped)))
		marked := bucketKeys(h)[0]
		h.Engine.Deps().KMS = markedKMS{h.Engine.Deps().KMS}

		uncached := secondGateway(h)
		uncached.Expect("old", body)
		uncached.ExpectError(oerr.KMSRefused, uncached.PutWith(blobtest.WithKMS, "new", body))
		_, err := uncached.Engine.CreateUpload(ctx, &object.CreateUploadRequest{Bucket: blobtest.Bucket,
			Key: "new", Encryption: blobtest.WithKMS})
		uncached.ExpectError(oerr.KMSRefused, err)
		uncached.Must(uncached.PutWith(blobtest.WithS3, "other", body))

		h.Must(h.Engine.SetWrapping(ctx, marked, key.Wrapped)) // as a rotation does
		uncached.Must(uncached.PutWith(blobtest.WithKMS, "new", body))
		h.Expect("new", body)
	})
}
