package object

import (
	"errors"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func newWriteID() metadata.WriteID {
	return metadata.WriteID{ID: ident.New(), Deadline: time.Now().Unix() + 600}
}

func (h *harness) putWithID(id metadata.WriteID, body Body) (PutResult, error) {
	return h.e.Put(h.t.Context(), &PutRequest{Bucket: testBucket, Key: "k", Body: body, WriteID: id})
}

func TestOnlyTheFirstAttemptKeepsItsShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 1}, 0).atLevel(format.WriteIDs)
		id, body := newWriteID(), randomBody(1, 50_000)
		first, err := h.putWithID(id, bodyOf(body))
		h.must(err)
		again, err := h.putWithID(id, bodyOf(body))
		h.must(err)
		if first.Repeated || !again.Repeated || again.Version.ID != first.Version.ID || again.Version.Parts != nil {
			t.Errorf("first %+v, then %+v", first, again)
		}
		_, err = h.putWithID(id, bodyOf(body[1:]))
		h.refuses(oerr.WriteMismatch, err)
		for offset, kind := range map[int64]oerr.Kind{-3600: oerr.WriteExpired, 3600: oerr.WriteTooEarly} {
			_, err = h.putWithID(metadata.WriteID{ID: id.ID, Deadline: id.Deadline + offset}, bodyOf(body))
			h.refuses(kind, err)
		}
		h.eventually("the unused shards are gone", func() bool { return h.nodes.Shards() == 3 })
		h.expect("k", body)
	})
}

func TestOnlyTheCommitJudgesTheQuotaOfAWriteWithAnID(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 1}, 0).atLevel(format.WriteIDs)
	h.must(h.e.ConfigureBucket(t.Context(), testBucket, metadata.SetQuota, metadata.BucketSettings{QuotaBytes: 1}))
	id, errRead := newWriteID(), errors.New("the body was read")
	if _, err := h.putWithID(id, Body{Reader: iotest.ErrReader(errRead), Length: earlyQuotaBytes}); !errors.Is(err, errRead) {
		t.Errorf("refused before the lookup: %v", err)
	}
	for range 2 { // the refusal outlasts the quota
		_, err := h.putWithID(id, bodyOf([]byte("too long")))
		h.refuses(oerr.QuotaExceeded, err)
		h.must(h.e.ConfigureBucket(t.Context(), testBucket, metadata.SetQuota, metadata.BucketSettings{}))
	}
}
