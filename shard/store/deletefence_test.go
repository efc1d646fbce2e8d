package store

import (
	"sync"
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

func TestADeleteFenceRefusesOnlyDeletesFromOlderMaps(t *testing.T) {
	r, _, _ := faultRig(t, func(*Config) {})
	sealed, open := specOf(1, 4096), specOf(1, 4096)
	must(t, r.FenceDeletes(1, sealed.Epoch+1))
	must(t, r.FenceDeletes(1, 0))
	r.mustPut(sealed)
	w, err := r.Create(testCtx(t), open)
	must(t, err)
	defer w.Abort(nil)
	for state, ref := range map[shard.State]shard.Ref{shard.StateOK: sealed.Ref, shard.StateWriting: open.Ref} {
		wantKind(t, r.Delete(testCtx(t), []shard.Ref{ref})[0], oerr.StaleEpoch)
		if info, err := r.Stat(testCtx(t), ref, false); err != nil || info.State != state {
			t.Errorf("state %s, %v, expected %s", info.State, err, state)
		}
	}
	sealed.Epoch++
	must(t, r.Delete(testCtx(t), []shard.Ref{sealed.Ref})[0])
	wantKind(t, r.FenceDeletes(99, 1), oerr.Unavailable)
}

func TestADeleteFenceStopsADeleteThatWaitsForItsClaim(t *testing.T) {
	r, fs, _ := faultRig(t, func(c *Config) { c.Limits = Limits{MaxWriters: 4} }) // room for one delete
	first, second := specOf(1, 4096), specOf(1, 4096)
	r.mustPut(first)
	r.mustPut(second)
	release := sync.OnceFunc(hang(t, fs, "fdatasync"))
	defer release()
	d, deleted := r.all()[0], make(chan error, 2)
	go func() { deleted <- r.Delete(testCtx(t), []shard.Ref{first.Ref})[0] }()
	testwait.Until(t, "the first delete is queued", func() bool { return d.met.deletes.Load() == 1 && d.calls.Load() == 0 })
	go func() { deleted <- r.Delete(testCtx(t), []shard.Ref{second.Ref})[0] }()
	testwait.Until(t, "the second delete waits", func() bool { return d.calls.Load() > 0 || len(deleted) > 0 })
	must(t, r.FenceDeletes(1, second.Epoch+1))
	before, err := r.Stat(testCtx(t), second.Ref, false)
	must(t, err)
	release()
	for range 2 {
		if err := <-deleted; !oerr.Is(err, oerr.StaleEpoch) {
			must(t, err)
		}
	}
	if after, err := r.Stat(testCtx(t), second.Ref, false); err != nil || (before.State == shard.StateOK && after.State != shard.StateOK) {
		t.Errorf("state %s after the fence, and then %s, %v", before.State, after.State, err)
	}
}
