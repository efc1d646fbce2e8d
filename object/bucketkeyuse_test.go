package object

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"objstore/internal/keys/kms"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestABucketKeyIsUsedByVersionsUploadsAndTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newEncrypting(t, twoPlusTwo)
		ctx := t.Context()
		h.must(h.putWith(withKMS, "z", nil))
		key := h.bucketKeys()[0]
		want := func(used bool) {
			t.Helper()
			if got, err := h.e.BucketKeyUsed(ctx, key); got != used || err != nil {
				t.Fatalf("got %t, %v", got, err)
			}
		}
		for i := range metadata.MaxListKeys + 1 { // so that the searches need a second page
			h.must(h.putWith(withS3, fmt.Sprint(i), nil))
			_, err := h.e.CreateUpload(ctx, &CreateUploadRequest{Bucket: testBucket, Key: "z"})
			h.must(err)
		}
		want(true)
		h.must(h.e.Delete(ctx, testBucket, "z", metadata.Precondition{}))
		want(false)

		upload, err := h.e.CreateUpload(ctx, &CreateUploadRequest{Bucket: testBucket, Key: "zz", Encryption: withKMS})
		h.must(err)
		want(true)
		h.must(h.e.AbortUpload(ctx, testBucket, "zz", upload))
		h.must(h.e.SetDefaultEncryption(ctx, testBucket, metadata.DefaultEncryption{Mode: metadata.SSEKMS, KeyName: key.Name}))
		want(true)
		h.must(h.e.SetDefaultEncryption(ctx, testBucket, defaultToS3))
		want(false)

		h.must(h.e.ConfigureBucket(ctx, testBucket, metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled}))
		h.must(h.putWith(withKMS, "z", nil))
		h.must(h.putWith(withS3, "z", nil))
		h.must(h.e.Delete(ctx, testBucket, "z", metadata.Precondition{}))
		want(true)

		cancelled, cancel := context.WithCancel(ctx)
		cancel()
		if used, _ := h.e.BucketKeyUsed(cancelled, key); !used {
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
		h, _ := newEncrypting(t, twoPlusTwo)
		ctx, body := t.Context(), []byte("hello")
		h.must(h.putWith(withKMS, "old", body))
		key := h.bucketKeys()[0]
		h.must(h.e.SetWrapping(ctx, key, kms.Abandon(key.Wrapped)))
		marked := h.bucketKeys()[0]
		h.e.d.KMS = markedKMS{h.e.d.KMS}

		uncached := h.secondGateway()
		uncached.expect("old", body)
		uncached.refuses(oerr.KMSRefused, uncached.putWith(withKMS, "new", body))
		_, err := uncached.e.CreateUpload(ctx, &CreateUploadRequest{Bucket: testBucket, Key: "new", Encryption: withKMS})
		uncached.refuses(oerr.KMSRefused, err)
		uncached.must(uncached.putWith(withS3, "other", body))

		h.must(h.e.SetWrapping(ctx, marked, key.Wrapped)) // as a rotation does
		uncached.must(uncached.putWith(withKMS, "new", body))
		h.expect("new", body)
	})
}
