package write

import (
	"context"
	"slices"
	"time"

	"objstore/blob"
	"objstore/shard"
)

// writeSingle writes a body of one slab. All of it stays at hand, so if the placement group gives
// no quorum, another is tried once. The result is the attempt that the caller has to end.
func (a *attempt) writeSingle(ctx context.Context) (*attempt, error) {
	a.base.retain(1)
	s, err := a.nextSlab(ctx, 0, a.base.release)
	if err != nil {
		return a, err
	}
	defer s.release()
	a.transform(s)
	sum, digests := a.storedDigests()
	if err := s.encode(a.codec, a.blob.ID, sum); err != nil {
		return a, err
	}
	a.startSingle(ctx, s, s.crcs)
	digest(digests, s.pieces(), s.body)
	if err := a.req.Seal(); err != nil {
		return a, err
	}
	a.movable = true
	err = a.await(ctx)
	if err == nil || ctx.Err() != nil || (!a.quorumLost() && a.next == nil) {
		if a.next != nil {
			a.next.abort(nil)
		}
		return a, err
	}
	if a.next == nil {
		if slices.ContainsFunc(a.errs, blob.IsStale) {
			if _, syncErr := a.Drives.Sync(ctx); syncErr != nil {
				return a, err
			}
		}
		if a.next = a.tryOtherPG(); a.next == nil {
			return a, err
		}
	}
	b, crcs := a.next, make([][]uint32, a.g.N())
	a.abort(err)
	for i := range crcs { // checksums depend on the blob's ID
		crcs[i] = shard.AppendCRCs(nil, b.blob.ID, uint8(i), 0, s.region(i))
	}
	b.startSingle(ctx, s, crcs)
	return b, b.await(ctx)
}

// startSingle sends the one slab to all drives.
func (a *attempt) startSingle(ctx context.Context, s *slab, crcs [][]uint32) {
	a.ctx, a.cancel = context.WithTimeout(context.WithoutCancel(ctx), a.WriteIdle)
	a.class = blob.ClassShard
	a.sent = time.Now()
	a.open = a.g.N()
	if s.per > blob.SlabBytes { // a wide slab takes longer than a small shard
		a.class = blob.ClassTail
	}
	s.refs.Add(int32(a.open))
	a.base.retain(a.open)
	for i := range a.targets {
		a.blob.Digests[i] = shard.Digest(crcs[i])
		go a.runSingle(i, s, crcs[i])
	}
}

// runSingle is shard i's goroutine.
func (a *attempt) runSingle(i int, s *slab, crcs []uint32) {
	var ack shard.Ack
	w, err := a.endpoint(i).Create(a.ctx, a.spec(i))
	if err == nil {
		if err = w.AppendChecked(a.ctx, s.bufOf(i), s.region(i), crcs); err == nil {
			a.sealing.Or(1 << i)
			ack, err = w.Commit(a.ctx)
		}
		if err != nil {
			w.Abort(err)
		}
	}
	took := time.Since(a.sent)
	s.release()
	a.base.release()
	a.results <- outcome{i, ack, err, took}
}

// avoidStalledDrives marks the drives that keep the attempt from its quorum as suspect, and tries
// another placement group. With 2+1, one silent node would otherwise hold a write for WriteIdle.
func (a *attempt) avoidStalledDrives() *attempt {
	for i := range a.targets {
		if a.isAwaited(i) {
			a.targets[i].Health.RecordFailure(context.DeadlineExceeded, time.Now())
		}
	}
	return a.tryOtherPG()
}

// tryOtherPG returns a new attempt, or nil if its drives would not make a quorum either.
func (a *attempt) tryOtherPG() *attempt {
	b, err := a.place()
	if err != nil {
		return nil
	}
	healthy := 0
	for _, t := range b.targets {
		if b.isHealthy(t, time.Now()) {
			healthy++
		}
	}
	if healthy < b.quorum() {
		b.abort(nil)
		return nil
	}
	return b
}
