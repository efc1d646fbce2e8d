package object_test

import (
	"errors"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

func newWriteID() metadata.WriteID {
	return metadata.WriteID{ID: ident.New(), Deadline: time.Now().Unix() + 600}
}

func putWithID(h *blobtest.Harness, id metadata.WriteID, body object.Body) (object.PutResult, error) {
	return h.Engine.Put(h.T.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "k", Body: body, WriteID: id})
}

func TestOnlyTheFirstAttemptKeepsItsShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0)
		id, body := newWriteID(), blobtest.RandomBody(1, 50_000)
		first, err := putWithID(h, id, blobtest.BodyOf(body))
		h.Must(err)
		again, err := putWithID(h, id, blobtest.BodyOf(body))
		h.Must(err)
		if first.Repeated || !again.Repeated || again.Version.ID != first.Version.ID || again.Version.Parts != nil {
			t.Errorf("first %+v, then %+v", first, again)
		}
		_, err = putWithID(h, id, blobtest.BodyOf(body[1:]))
		h.ExpectError(oerr.WriteMismatch, err)
		for offset, kind := range map[int64]oerr.Kind{-3600: oerr.WriteExpired, 3600: oerr.WriteTooEarly} {
			_, err = putWithID(h, metadata.WriteID{ID: id.ID, Deadline: id.Deadline + offset}, blobtest.BodyOf(body))
			h.ExpectError(kind, err)
		}
		h.Eventually("the unused shards are gone", func() bool { return h.Nodes.Shards() == 3 })
		h.Expect("k", body)
	})
}

func TestOnlyTheCommitJudgesTheQuotaOfAWriteWithAnID(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0)
	h.Must(h.Engine.ConfigureBucket(t.Context(), blobtest.Bucket, metadata.SetQuota, metadata.BucketSettings{QuotaBytes: 1}))
	id, errRead := newWriteID(), errors.New("the body was read")
	if _, err := putWithID(h, id, object.Body{Reader: iotest.ErrReader(errRead), Length: object.EarlyQuotaBytes}); !errors.Is(err, errRead) {
		t.Errorf("refused before the lookup: %v", err)
	}
	for range 2 { // the refusal outlasts the quota
		_, err := putWithID(h, id, blobtest.BodyOf([]byte("too long")))
		h.ExpectError(oerr.QuotaExceeded, err)
		h.Must(h.Engine.ConfigureBucket(t.Context(), blobtest.Bucket, metadata.SetQuota, metadata.BucketSettings{}))
	}
}

func TestARepeatedWriteIDAcknowledgesOnlyTheSameWrite(t *testing.T) {
	type attempt struct {
		etag string
		sum  byte
		enc  object.Encryption
	}
	otherKey := object.Encryption{Mode: metadata.SSEC, CustomerKey: &sse.Key{2}}
	for name, c := range map[string]struct{ first, second attempt }{
		"ETag":               {attempt{etag: "a"}, attempt{etag: "b"}},
		"checksum":           {attempt{}, attempt{sum: 1}},
		"encrypted checksum": {attempt{enc: blobtest.WithKMS}, attempt{enc: blobtest.WithKMS, sum: 1}},
		"encryption":         {attempt{}, attempt{enc: blobtest.WithS3}},
		"customer key":       {attempt{enc: blobtest.WithOwnKey}, attempt{enc: otherKey}},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			id := newWriteID()
			put := func(a attempt) error {
				req := h.Request("key", []byte("body"))
				req.WriteID = id
				req.Encryption = a.enc
				req.Body.Seal = func() (object.Sealed, error) {
					crc := metadata.Checksum{Algorithm: 1, Value: []byte{0, 0, 0, a.sum}}
					return object.Sealed{ETag: a.etag, Checksums: []metadata.Checksum{crc}}, nil
				}
				return errorOf(h.Engine.Put(t.Context(), req))
			}
			h.Must(put(c.first))
			h.ExpectError(oerr.WriteMismatch, put(c.second))
			h.Must(put(c.first))
		})
	}
}

func TestARepeatedWriteIsNotAcknowledgedWithoutTheKeyToCompareIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		req := h.Request("k", []byte("body"))
		req.WriteID = newWriteID()
		req.Encryption = blobtest.WithKMS
		h.Must(errorOf(h.Engine.Put(t.Context(), req)))
		withoutKMS := secondGateway(h)
		withoutKMS.Engine.Deps().KMS = nil
		if _, err := putWithID(withoutKMS, req.WriteID, blobtest.BodyOf([]byte("body"))); err == nil {
			t.Error("a gateway without the key acknowledged the write")
		}
		h.Must(errorOf(putWithID(h, req.WriteID, blobtest.BodyOf([]byte("body")))))
	})
}

func TestRepeatingARefusedWriteRepeatsItsRefusal(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	h.Put("key", []byte("body"))
	id := newWriteID()
	for range 2 {
		req := h.Request("key", blobtest.RandomBody(1, blobtest.OneSlab))
		req.WriteID = id
		req.Precondition.IfNoneMatchAny = true
		h.ExpectError(oerr.PreconditionFailed, errorOf(h.Engine.Put(t.Context(), req)))
	}
}
