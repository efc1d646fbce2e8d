package store

import (
	"context"
	"errors"
	"sync"
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

func TestDeletesWaitForRoomAndLeaveWritersTheirs(t *testing.T) {
	const writers = 8
	r, fs, _ := faultRig(t, func(c *Config) { c.Limits = Limits{MaxWriters: writers} })
	var refs []shard.Ref
	for i := range 2 * writers {
		spec := specOf(1, 4096)
		if i%4 == 0 {
			spec = specOf(1, shard.SegmentLimit)
		}
		r.mustPut(spec)
		refs = append(refs, spec.Ref, spec.Ref) // the second waits for the claim of the first
	}
	release := sync.OnceFunc(hang(t, fs, "fdatasync"))
	defer release()
	deleted := make(chan error, len(refs))
	for _, ref := range refs[2*writers:] {
		go func() { deleted <- r.Delete(testCtx(t), []shard.Ref{ref})[0] }()
	}
	d := r.all()[0]
	testwait.Until(t, "all deletes have begun", func() bool { return d.met.deletes.Load()+d.calls.Load()+int64(len(deleted)) >= 2*writers })
	for range writers {
		ctx, cancel := context.WithCancel(testCtx(t))
		defer cancel()
		if _, err := r.Create(ctx, specOf(1, 4096)); err != nil {
			t.Fatalf("create during deletes: %v", err)
		}
	}
	_, err := r.Create(testCtx(t), specOf(1, 4096))
	wantKind(t, err, oerr.Busy)

	ctx, cancel := context.WithCancel(testCtx(t))
	calls, canceled := d.calls.Load(), make(chan error, 1)
	go func() { canceled <- r.Delete(ctx, refs[:1])[0] }()
	testwait.Until(t, "one more delete waits", func() bool { return d.calls.Load() > calls || len(canceled) > 0 })
	cancel()
	wantKind(t, <-canceled, oerr.Canceled)

	release()
	for range 2 * writers {
		must(t, <-deleted)
	}
	must(t, errors.Join(r.Delete(testCtx(t), refs)...)) // one call that exceeds the budget
	if n := r.Status()[0].Shards; n != 0 {
		t.Errorf("%d shards are left", n)
	}
}
