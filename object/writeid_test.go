package object_test

import (
	"errors"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/blob/blobtest"
	"objstore/internal/format"
	"objstore/internal/ident"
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
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0).AtLevel(format.WriteIDs)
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
	h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0).AtLevel(format.WriteIDs)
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
