package object

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// secondGateway returns a harness for another engine of the same cluster.
func (h *harness) secondGateway() *harness {
	e, err := New(h.e.cfg, h.e.d)
	h.must(err)
	h.t.Cleanup(e.Close)
	return &harness{t: h.t, e: e}
}

func (h *harness) bucketKeys() (keys []metadata.BucketKey) {
	h.source.Edit(func(v *cluster.View) { v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {}} })
	for key, err := range h.e.BucketKeys(h.t.Context()) {
		h.must(err)
		keys = append(keys, key)
	}
	return keys
}

func TestRacingGatewaysAgreeOnOneBucketKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, kms := newEncrypting(t, twoPlusTwo)
		gateways := []*harness{h, h.secondGateway()}
		h.router.CommandDelay.Store(int64(time.Millisecond))
		var wg sync.WaitGroup
		errs := make([]error, 20)
		for i := range errs {
			wg.Go(func() { errs[i] = gateways[i%2].putWith(withS3, fmt.Sprint(i), []byte("hello")) })
		}
		wg.Wait()
		for i, err := range errs {
			h.must(err)
			gateways[1-i%2].expect(fmt.Sprint(i), []byte("hello"))
		}
		if calls := kms.Calls.Load(); calls != 5 { // each generates and checks one; the loser unwraps the other
			t.Errorf("%d calls to the KMS", calls)
		}
	})
}

func TestAKMSOutageStopsReadsAndWritesAfterTheCacheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, kms := newEncrypting(t, twoPlusTwo)
		body := randomBody(1, 50_000)
		h.must(h.putWith(withKMS, "key", body))
		h.must(h.putWith(withS3, "second", body))
		kms.Fail(oerr.E("test", oerr.KMSUnavailable, nil))
		h.expect("key", body)
		<-time.After(h.e.cfg.KeyCacheTime)

		h.put("plain", body)
		calls, shards := kms.Calls.Load(), h.nodes.Shards()
		batch, _ := h.openBatch([]BatchEntry{{Key: "key"}, {Key: "second"}, {Key: "plain"}})
		defer batch.Close()
		batch.Unlock(t.Context(), nil)
		h.refuses(oerr.KMSUnavailable, batch.Results[0].Err)
		h.must(batch.Results[2].Err)
		if kms.Calls.Load() != calls+1 {
			t.Error("the batch waited for the KMS twice")
		}
		h.refuses(oerr.KMSUnavailable, h.open("key").WriteRange(t.Context(), &verifier{}, 0, 1))
		h.refuses(oerr.KMSUnavailable, h.putWith(withKMS, "key", body))
		h.refuses(oerr.KMSUnavailable, h.e.SetDefaultEncryption(t.Context(), testBucket, defaultToS3))
		if h.nodes.Shards() != shards || kms.Calls.Load() != calls+2 {
			t.Errorf("%d new shards and %d calls for two keys", h.nodes.Shards()-shards, kms.Calls.Load()-calls)
		}
		kms.Fail(nil)
		<-time.After(errorTTL)
		h.expect("key", body)
	})
}

type forgetfulKMS struct{ sse.KMS }

func (forgetfulKMS) Unwrap(context.Context, string, []byte) (sse.Key, error) {
	return sse.NewKey(), nil
}

func TestAWrappedKeyIsStoredOnlyIfItUnwraps(t *testing.T) {
	h, kms := newEncrypting(t, twoPlusTwo)
	h.must(h.putWith(withS3, "key", []byte("hello")))
	old := h.bucketKeys()[0]
	h.e.d.KMS = forgetfulKMS{kms}
	h.refuses(oerr.KMSUnavailable, h.putWith(withKMS, "key", nil))
	h.refuses(oerr.KMSUnavailable, h.e.RewrapBucketKey(t.Context(), old))

	h.e.d.KMS = kms
	h.must(h.e.RewrapBucketKey(t.Context(), old))
	if keys := h.bucketKeys(); len(keys) != 1 || bytes.Equal(keys[0].Wrapped, old.Wrapped) {
		t.Errorf("keys %+v", keys)
	}
	h.secondGateway().expect("key", []byte("hello"))
}

func TestEncryptionNeedsAKMSAndItsFormatLevel(t *testing.T) {
	h := newHarness(t, twoPlusTwo, 0).atLevel(format.Encryption - 1)
	h.refuses(oerr.NotImplemented, h.putWith(withOwnKey, "key", nil))
	h.refuses(oerr.NotImplemented, h.e.SetDefaultEncryption(t.Context(), testBucket, defaultToS3))
	h.must(h.e.SetDefaultEncryption(t.Context(), testBucket, metadata.DefaultEncryption{}))
	h.refuses(oerr.KMSRefused, h.atLevel(format.Encryption).putWith(withS3, "key", nil))
	h.refuses(oerr.EncryptionMismatch, h.putWith(Encryption{CustomerKey: &sse.Key{}}, "key", nil))
	h.expectNoKey("key")
}

func TestEveryGatewayFollowsADefaultOnceItIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := newEncrypting(t, twoPlusTwo)
		other, unmarked := h.secondGateway(), h.source.View()
		other.put("key", nil)
		if h.router.Queries.Load() != 0 {
			t.Error("a PUT to an unencrypted bucket asked for its default")
		}
		for _, def := range []metadata.DefaultEncryption{defaultToS3, {}, {Mode: metadata.SSEKMS, KeyName: "tenant", BlockCustomerKeys: true}} {
			h.must(h.e.SetDefaultEncryption(t.Context(), testBucket, def))
			if got := other.put("key", nil).Version.Encryption; got.Mode != def.Mode || (def.KeyName != "" && got.KeyName != def.KeyName) {
				t.Errorf("default %+v gave %+v", def, got)
			}
		}
		h.refuses(oerr.PermissionDenied, other.putWith(withOwnKey, "key", nil))

		h.source.Set(unmarked)
		h.refuses(oerr.EncryptionChanged, h.putWith(Encryption{}, "stale", randomBody(1, 50_000)))
		h.eventually("the plaintext shards are removed", func() bool { return h.nodes.Shards() == 0 })
		h.e.d.ViewConfirmed = func(time.Duration) bool { return false }
		h.put("cut off from group 0", nil)
	})
}

func TestTheCacheIsBoundedAndOutlivesACancelledCaller(t *testing.T) {
	h := newHarness(t, twoPlusTwo, 0)
	c, release := newExpiring[int, int](h.e, time.Hour), make(chan struct{})
	load := func(ctx context.Context) (int, error) {
		<-release
		return 0, ctx.Err()
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := c.get(cancelled, 0, load)
	h.refuses(oerr.Canceled, err)
	close(release)
	for key := range maxExpiring + 10 {
		_, err := c.get(t.Context(), key, load)
		h.must(err)
	}
	if len(c.mu.entries) > maxExpiring {
		t.Errorf("%d entries", len(c.mu.entries))
	}
}

func TestAnOutdatedViewDelaysEncryptedReads(t *testing.T) {
	h, _ := newEncrypting(t, twoPlusTwo)
	h.must(h.putWith(withKMS, "key", []byte("hello")))
	ofDeletedBucket := h.open("key")
	ofDeletedBucket.Encryption.KeyID = ident.New()
	h.refuses(oerr.Unavailable, ofDeletedBucket.Unlock(t.Context(), nil, true))
	_, err := h.atLevel(format.Encryption-1).e.OpenBatch(t.Context(), testBucket, []BatchEntry{{Key: "key"}}, true)
	h.refuses(oerr.Unavailable, err)
}
