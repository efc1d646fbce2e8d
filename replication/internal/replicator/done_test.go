package replicator

import (
	"context"
	"errors"
	"testing"
	"time"

	"objstore/copier"
	"objstore/metadata"
	"objstore/replication/internal/delivery"
	dt "objstore/replication/internal/delivery/deliverytest"
)

// A version that the cursor has passed counts as replicated, unless it is listed as skipped.
func TestAKeyIsDoneOnlyWhenItsSkippedVersionsAreRecorded(t *testing.T) {
	for waiting, done := range map[int]bool{maxUncommittedSkips: false, 0: true} {
		c := &consumer{dest: &destination{}, progress: progress{skipped: make([]metadata.SkippedVersion, waiting)}}
		a := &attempt{c: c, task: &delivery.Task{Key: "key"},
			result: copier.Result{Skipped: []copier.Skip{{Version: copier.NullVersion}}}}
		dt.Expect(t, "done", a.record().Done, done)
	}
}

// Without those rows, the copy would succeed and leave out changes of tags and locks.
func TestAKeyIsNotCopiedIfItsVersionRowsCannotBeRead(t *testing.T) {
	test(t, func(r *rig) {
		var c *consumer
		r.behave(func(ctx context.Context, _ string, _ func(int) error) error {
			c = ctx.Value(attemptKey{}).(*attempt).c
			return nil
		})
		r.setRule("")
		edit := metadata.Change{Kind: metadata.ChangePut, Version: r.Put("key")}
		r.Put("key")
		r.arrivesIn(5 * time.Second)
		r.take()
		for key, readable := range map[string]bool{"key": true, "": false} { // a query for no key is refused
			a := &attempt{c: c, task: &delivery.Task{Key: key, Changes: []metadata.Change{edit}},
				request: copier.Request{Key: key, Unlocks: map[string]copier.Locks{}}}
			a.Run(r.Context())
			dt.Expect(r.T, "copied", len(r.take()) == 1, readable)
			dt.Expect(r.T, "unavailable", errors.Is(a.err, copier.ErrUnavailable), !readable)
		}
	})
}
