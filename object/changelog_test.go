package object

import (
	"testing"
	"time"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestAGatewayBelowTheFormatLevelSendsNoOriginButItsWritesAreLogged(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 1}, 0).atLevel(format.ChangeLog)
	h.source.Edit(func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 77} })
	h.e.cfg.ChangeLogBytes = metadata.MinLogLimit
	origin := metadata.Origin{Caller: "alice"}
	ctx := WithOrigin(t.Context(), origin, 0)
	id, _, err := h.e.RenewWatch(ctx, testBucket, metadata.CursorAdvance{Name: "n1"}, time.Minute)
	h.must(err)
	log, err := h.e.ChangeLog(ctx, testBucket)
	h.must(err)
	if log.Subscribers[0].ID != id || log.BucketName != testBucket || log.LimitBytes != metadata.MinLogLimit || log.RecoveryTime != 77 {
		t.Errorf("the log is %+v", log)
	}
	_, err = h.e.Put(ctx, &PutRequest{Bucket: testBucket, Key: "k", Body: bodyOf([]byte("x"))})
	h.must(err)

	h.atLevel(format.ChangeLog - 1)
	h.must(h.e.Delete(ctx, testBucket, "k", metadata.Precondition{}))
	got, _, err := h.e.Changes(ctx, &log, 0, 0)
	if err != nil || len(got) != 2 || got[0].Origin != origin || got[1].Origin != (metadata.Origin{}) {
		t.Errorf("logged %+v, %v", got, err)
	}
	h.refuses(oerr.NotImplemented, h.e.SetNotifications(ctx, testBucket, []metadata.Subscriber{{Name: "hook"}}))
	if log, err := h.e.ChangeLog(ctx, testBucket); err != nil || log.End != 0 {
		t.Errorf("a leader below the level was asked: %+v, %v", log, err)
	}
}
