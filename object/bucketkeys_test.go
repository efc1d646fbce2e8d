package object_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

// secondGateway returns a harness for another engine of the same cluster.
func secondGateway(h *blobtest.Harness) *blobtest.Harness {
	e, err := object.New(*h.Engine.Config(), *h.Engine.Deps())
	h.Must(err)
	h.T.Cleanup(e.Close)
	return &blobtest.Harness{T: h.T, Engine: e}
}

func bucketKeys(h *blobtest.Harness) (keys []metadata.BucketKey) {
	h.Source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {}} })
	for key, err := range h.Engine.BucketKeys(h.T.Context()) {
		h.Must(err)
		keys = append(keys, key)
	}
	return keys
}

func TestRacingGatewaysAgreeOnOneBucketKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		kms := h.KMS
		gateways := []*blobtest.Harness{h, secondGateway(h)}
		h.Router.CommandDelay.Store(int64(time.Millisecond))
		var wg sync.WaitGroup
		errs := make([]error, 20)
		for i := range errs {
			wg.Go(func() { errs[i] = gateways[i%2].PutWith(blobtest.WithS3, fmt.Sprint(i), []byte("hello")) })
		}
		wg.Wait()
		for i, err := range errs {
			h.Must(err)
			gateways[1-i%2].Expect(fmt.Sprint(i), []byte("hello"))
		}
		if calls := kms.Calls.Load(); calls != 5 { // each generates and checks one; the loser unwraps the other
			t.Errorf("%d calls to the KMS", calls)
		}
	})
}

func TestAKMSOutageStopsReadsAndWritesAfterTheCacheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		kms := h.KMS
		body := blobtest.RandomBody(1, 50_000)
		h.Must(h.PutWith(blobtest.WithKMS, "key", body))
		h.Must(h.PutWith(blobtest.WithS3, "second", body))
		kms.Fail(oerr.E("test", oerr.KMSUnavailable, nil))
		h.Expect("key", body)
		<-time.After(h.Engine.Config().KeyCacheTime)

		h.Put("plain", body)
		calls, shards := kms.Calls.Load(), h.Nodes.Shards()
		batch, _ := h.OpenBatch([]object.BatchEntry{{Key: "key"}, {Key: "second"}, {Key: "plain"}})
		defer batch.Close()
		batch.Unlock(t.Context(), nil)
		h.ExpectError(oerr.KMSUnavailable, batch.Results[0].Err)
		h.Must(batch.Results[2].Err)
		if kms.Calls.Load() != calls+1 {
			t.Error("the batch waited for the KMS twice")
		}
		h.ExpectError(oerr.KMSUnavailable, h.Open("key").WriteRange(t.Context(), blobtest.To(&blobtest.Verifier{}), 0, 1))
		h.ExpectError(oerr.KMSUnavailable, h.PutWith(blobtest.WithKMS, "key", body))
		h.ExpectError(oerr.KMSUnavailable, h.Engine.SetDefaultEncryption(t.Context(), blobtest.Bucket, blobtest.DefaultToS3))
		if h.Nodes.Shards() != shards || kms.Calls.Load() != calls+2 {
			t.Errorf("%d new shards and %d calls for two keys", h.Nodes.Shards()-shards, kms.Calls.Load()-calls)
		}
		kms.Fail(nil)
		<-time.After(object.ErrorTTL)
		h.Expect("key", body)
	})
}

type forgetfulKMS struct{ sse.KMS }

func (forgetfulKMS) Unwrap(context.Context, string, []byte) (sse.Key, error) {
	return sse.NewKey(), nil
}

func TestAWrappedKeyIsStoredOnlyIfItUnwraps(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	kms := h.KMS
	h.Must(h.PutWith(blobtest.WithS3, "key", []byte("hello")))
	old := bucketKeys(h)[0]
	h.Engine.Deps().KMS = forgetfulKMS{kms}
	h.ExpectError(oerr.KMSUnavailable, h.PutWith(blobtest.WithKMS, "key", nil))
	h.ExpectError(oerr.KMSUnavailable, h.Engine.RewrapBucketKey(t.Context(), old))

	h.Engine.Deps().KMS = kms
	h.Must(h.Engine.RewrapBucketKey(t.Context(), old))
	if keys := bucketKeys(h); len(keys) != 1 || bytes.Equal(keys[0].Wrapped, old.Wrapped) {
		t.Errorf("keys %+v", keys)
	}
	secondGateway(h).Expect("key", []byte("hello"))
}

func TestEncryptionNeedsAKMS(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Engine.Deps().KMS = nil
	h.Must(h.Engine.SetDefaultEncryption(t.Context(), blobtest.Bucket, metadata.DefaultEncryption{}))
	h.ExpectError(oerr.KMSRefused, h.PutWith(blobtest.WithS3, "key", nil))
	h.ExpectError(oerr.EncryptionMismatch, h.PutWith(object.Encryption{CustomerKey: &sse.Key{}}, "key", nil))
	h.ExpectNoKey("key")
}

func TestEveryGatewayFollowsADefaultOnceItIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		other, unmarked := secondGateway(h), h.Source.View()
		other.Put("key", nil)
		if h.Router.Queries.Load() != 0 {
			t.Error("a PUT to an unencrypted bucket asked for its default")
		}
		for _, def := range []metadata.DefaultEncryption{blobtest.DefaultToS3, {}, {Mode: metadata.SSEKMS, KeyName: "tenant", BlockCustomerKeys: true}} {
			h.Must(h.Engine.SetDefaultEncryption(t.Context(), blobtest.Bucket, def))
			if got := other.Put("key", nil).Version.Encryption; got.Mode != def.Mode || (def.KeyName != "" && got.KeyName != def.KeyName) {
				t.Errorf("default %+v gave %+v", def, got)
			}
		}
		h.ExpectError(oerr.PermissionDenied, other.PutWith(blobtest.WithOwnKey, "key", nil))

		h.Source.Set(unmarked)
		h.ExpectError(oerr.EncryptionChanged, h.PutWith(object.Encryption{}, "stale", blobtest.RandomBody(1, 50_000)))
		h.Eventually("the plaintext shards are removed", func() bool { return h.Nodes.Shards() == 0 })
		h.Engine.Deps().ViewConfirmed = func(time.Duration) bool { return false }
		h.Put("cut off from group 0", nil)
	})
}

func TestTheCacheIsBoundedAndOutlivesACancelledCaller(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	c, release := object.NewExpiring(h.Engine, time.Hour), make(chan struct{})
	load := func(ctx context.Context) (int, error) {
		<-release
		return 0, ctx.Err()
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := c.Get(cancelled, 0, load)
	h.ExpectError(oerr.Canceled, err)
	close(release)
	for key := range object.MaxExpiring + 10 {
		_, err := c.Get(t.Context(), key, load)
		h.Must(err)
	}
	if c.Len() > object.MaxExpiring {
		t.Errorf("%d entries", c.Len())
	}
}

func TestAnOutdatedViewDelaysEncryptedReads(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Must(h.PutWith(blobtest.WithKMS, "key", []byte("hello")))
	ofDeletedBucket := h.Open("key")
	ofDeletedBucket.Encryption.KeyID = ident.New()
	h.ExpectError(oerr.Unavailable, ofDeletedBucket.Unlock(t.Context(), nil, true))
}
