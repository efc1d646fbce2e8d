package write

import (
	"context"
	"sync"
	"time"

	"objstore/blob"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// rebaseTries is how often a commit that was refused for its old map is repeated. Each try needs a
// newer map. A large change of layout raises the epoch several times in a row.
const rebaseTries = 16

// commit makes the blob visible, and ends the attempt by the outcome.
//
// A commit without an answer may have been applied, or may be yet. Invariant: shards are deleted
// only after their blob's commit can never be applied.
func (a *attempt) commit(ctx context.Context) error {
	var err error
	for try := 0; ; try++ {
		if err = a.readBack(ctx); err != nil {
			a.abort(err)
			return err
		}
		err = a.req.Commit(ctx, &a.blob)
		if !oerr.Is(err, oerr.StaleEpoch) || try == rebaseTries {
			break
		}
		rebased := a.rebase(ctx)
		if !rebased {
			break
		}
	}
	if isRefusal(err) {
		a.abort(err)
	} else {
		a.finishInBackground(err == nil)
	}
	return err
}

// isRefusal reports whether a command with this error has not been and will not be applied.
func isRefusal(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.InvalidArgument, oerr.NoSuchBucket, oerr.NoSuchKey, oerr.NoSuchVersion, oerr.NoSuchUpload,
		oerr.PreconditionFailed, oerr.InvalidPart, oerr.InvalidPartOrder, oerr.EntityTooSmall, oerr.StaleEpoch,
		oerr.Abandoned, oerr.PermissionDenied, oerr.DriveFull, oerr.ObjectLocked, oerr.LockNotEnabled,
		oerr.QuotaExceeded, oerr.EncryptionChanged, oerr.EncryptionMismatch,
		oerr.WriteExpired, oerr.WriteTooEarly, oerr.WriteMismatch:
		return err != nil
	}
	return false
}

// finishInBackground ends an attempt whose blob is or may be referred to. Open shards go on,
// within a budget. Their landing is announced only after a known commit; otherwise repair finds it.
func (a *attempt) finishInBackground(announce bool) {
	a.inFlight.Delete(a.blob.WriterPut)
	defer a.base.release()
	shards, bytes := int64(a.open), int64(a.slots())*a.slabMemory()
	if shards == 0 || !a.lateShards.TryAcquire(shards) {
		a.cancel()
		return
	}
	end := func(bytes int64) {
		a.cancel()
		a.lateShards.Release(shards)
		a.lateBytes.Release(bytes)
	}
	if !a.lateBytes.TryAcquire(bytes) {
		end(0)
	} else if !a.Go(func(ctx context.Context) {
		a.finishLate(ctx, announce)
		end(bytes)
	}) {
		end(bytes)
	}
}

// finishLate waits for the shards that were open at the commit.
func (a *attempt) finishLate(ctx context.Context, announce bool) {
	defer context.AfterFunc(ctx, a.cancel)() // calls end with their context
	late := make([]bool, len(a.targets))
	for i := range late {
		if late[i] = a.isAwaited(i); late[i] {
			a.targets[i].Health.AddLateWrites(1)
		}
	}
	timer := time.NewTimer(a.LateMax)
	defer timer.Stop()
	for a.open > 0 {
		select {
		case o := <-a.results:
			if late[o.i] {
				a.targets[o.i].Health.AddLateWrites(-1)
				late[o.i] = false
			}
			a.handle(o)
			if announce && a.isAcked(o.i) {
				a.emit(blob.EventLanded, o.i, nil)
				a.OnLanded(a.req.Bucket, a.blob.PG, metadata.Landing{Key: a.req.Key, Blob: a.blob.ID, Index: uint8(o.i),
					Drive: o.ack.Drive, Incarnation: o.ack.Incarnation, Digest: o.ack.Digest})
			}
		case <-timer.C:
			for i := range late {
				if late[i] {
					a.targets[i].Health.RecordFailure(context.DeadlineExceeded, time.Now())
				}
			}
			a.cancel()
		}
	}
}

// abort ends an attempt whose blob this process will never commit. Open writers are cancelled,
// and what may have been sealed is abandoned and deleted in the background.
func (a *attempt) abort(cause error) {
	a.inFlight.Delete(a.blob.WriterPut)
	defer a.base.release()
	if a.ctx == nil {
		return // nothing was sent
	}
	a.cancel()
	switch {
	case a.open == 0 && a.sealing.Load() == 0:
	case !a.cleanups.TryAcquire(1):
		a.Drives.OnEvent(blob.Event{Kind: blob.EventLeftOrphan, Blob: a.blob.ID, Err: cause})
	case !a.Go(func(ctx context.Context) {
		a.abandon(ctx)
		a.cleanups.Release(1)
	}):
		a.cleanups.Release(1)
	}
}

// abandon deletes the shards that may exist, but only once the metadata group has promised to
// refuse the blob's commit.
func (a *attempt) abandon(ctx context.Context) {
	a.drain()
	sealed := a.sealing.Load()
	if sealed == 0 {
		return
	}
	if err := a.Abandon(ctx, a.req.Bucket, a.req.Key, &a.blob); err != nil {
		a.Drives.OnEvent(blob.Event{Kind: blob.EventLeftOrphan, Blob: a.blob.ID, Err: err})
		return
	}
	var wg sync.WaitGroup
	for i := range a.targets {
		if sealed>>i&1 == 1 {
			wg.Go(func() { _ = a.delete(ctx, &a.targets[i], a.WriteIdle) }) // orphan collection finds what stays
		}
	}
	wg.Wait()
	a.Drives.OnEvent(blob.Event{Kind: blob.EventAbandoned, Blob: a.blob.ID})
}

func (a *attempt) delete(ctx context.Context, t *blob.Target, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ep, _ := a.Drives.Dialer.Endpoint(t.Node, 0)
	return ep.Delete(ctx, []shard.Ref{t.Ref})[0]
}

// drain waits for the cancelled shard goroutines, but not for a call that outlives its context.
func (a *attempt) drain() {
	timer := time.NewTimer(a.WriteIdle)
	defer timer.Stop()
	for a.open > 0 {
		select {
		case o := <-a.results:
			a.handle(o)
		case <-timer.C:
			return
		}
	}
}
