package write_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/blob/write"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard/shardtest"
)

// newRequest returns a request of one slab, in which commit stands for the metadata group.
func newRequest(h *blobtest.Harness, commit func(*metadata.Blob) error) *write.Request {
	return &write.Request{
		Bucket: h.Source.View().Buckets[blobtest.Bucket].ID, Key: "key", Version: ident.New(),
		Body: bytes.NewReader(blobtest.RandomBody(1, blobtest.OneSlab)), Length: blobtest.OneSlab,
		Seal:   func() error { return nil },
		Commit: func(_ context.Context, b *metadata.Blob) error { return commit(b) },
	}
}

func failure(kind oerr.Kind) error { return oerr.Errorf("test", kind, "injected") }

func TestShardsAreDeletedOnlyAfterTheirBlobIsAbandoned(t *testing.T) {
	for name, c := range map[string]struct {
		answer error
		shards int
		event  blob.EventKind
	}{
		"abandoned":       {nil, 0, blob.EventAbandoned},
		"no leader":       {failure(oerr.Unavailable), 4, blob.EventLeftOrphan},
		"unknown outcome": {failure(oerr.OutcomeUnknown), 4, blob.EventLeftOrphan},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			answer := make(chan error)
			h.Writer.Abandon = func(context.Context, ident.ID, string, *metadata.Blob) error {
				return <-answer
			}
			req := newRequest(h, func(*metadata.Blob) error { return failure(oerr.PreconditionFailed) })
			h.ExpectError(oerr.PreconditionFailed, h.Writer.Write(t.Context(), req))
			synctest.Wait()
			if n := h.Nodes.Shards(); n != 4 {
				t.Errorf("%d shards are left before the group has answered, expected 4", n)
			}
			answer <- c.answer
			synctest.Wait()
			if h.Nodes.Shards() != c.shards || h.Events.Count(c.event) != 1 {
				t.Errorf("%d shards and %d %s events, expected %d and one",
					h.Nodes.Shards(), h.Events.Count(c.event), c.event, c.shards)
			}
		})
	}
}

func TestALiveBlobKeepsItsShardsEvenIfItsCommitSeemedRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		h.Router.AfterCommand(func(c *metadata.Command) error {
			if c.Op == metadata.OpPut {
				return failure(oerr.PreconditionFailed)
			}
			return nil
		})
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		_, err := h.Engine.Put(t.Context(), h.Request("key", body))
		h.ExpectError(oerr.PreconditionFailed, err)
		h.ExpectShards("key", 0)
		h.Expect("key", body)
	})
}

// A rebase deletes the old copies of moved shards, so it must not touch a blob that may be committed.
func TestOnlyACommitThatIsRefusedForItsMapIsRepeated(t *testing.T) {
	for first, want := range map[error]int{nil: 1, failure(oerr.OutcomeUnknown): 1, failure(oerr.StaleEpoch): 2} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 4)
			commits := 0
			err := h.Writer.Write(t.Context(), newRequest(h, func(b *metadata.Blob) error {
				commits++
				if commits > 1 {
					return nil
				}
				h.Source.SetNext(blobtest.MoveSlot(h.Source.View(), b, 1))
				return first
			}))
			if commits != want {
				t.Errorf("after %v: %d commits ended with %v, expected %d", first, commits, err, want)
			}
		})
	}
}

func TestALateShardIsAnnouncedOnlyIfItIsDurableAndItsBlobIsCommitted(t *testing.T) {
	for name, c := range map[string]struct {
		commit, shard error
		landings      int32
	}{
		"both succeed":    {landings: 1},
		"unknown outcome": {commit: failure(oerr.OutcomeUnknown)},
		"the shard fails": {shard: failure(oerr.DriveFull)},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.ShortTimeouts)
			var landings atomic.Int32
			h.Writer.OnLanded = func(ident.ID, ident.PG, metadata.Landing) { landings.Add(1) }
			answer := make(chan error)
			h.Nodes.Node(2).SetFault(func(_ context.Context, call shardtest.Call) error {
				if call.Op == shardtest.OpCommit {
					return <-answer
				}
				return nil
			})
			err := h.Writer.Write(t.Context(), newRequest(h, func(*metadata.Blob) error { return c.commit }))
			answer <- c.shard
			synctest.Wait()
			if landings.Load() != c.landings {
				t.Errorf("%d landings after a write that ended with %v", landings.Load(), err)
			}
		})
	}
}
