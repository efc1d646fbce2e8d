package object

import (
	"context"
	"math/bits"
	"slices"
	"sync"

	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/shard"
)

// rebaseTries is how often a commit that was refused for its old map is repeated. Each try needs a newer map. A large
// change of layout raises the epoch several times in a row.
const rebaseTries = 16

// rebase brings a blob whose commit was refused for its epoch to the newest map. Shards whose slots have moved are copied
// to their new drives. Those that cannot be copied, and those on replaced drives, are missing from then on.
// It returns false if the map is not newer or if no write quorum is left.
func (a *attempt) rebase(ctx context.Context) bool {
	v, err := a.e.sync(ctx)
	if err != nil || v.Epoch <= a.blob.Epoch {
		return false
	}
	now, err := a.e.targets(v, a.blob.PG, a.blob.ID, a.g.N())
	if err != nil {
		return false
	}
	var moved []int
	for i := range now {
		if now[i].ref.Drive != a.targets[i].ref.Drive {
			moved = append(moved, i)
		}
	}
	if len(moved) > 0 {
		// A late shard must not land on its old drive after the commit, where nothing would look for it.
		a.cancel()
		if a.drain(); a.open > 0 {
			return false
		}
	}
	for i := range a.targets {
		if was := &a.targets[i].ref; a.acked>>i&1 == 1 && !v.Current(was.Drive, was.Incarnation) {
			a.lose(i, oerr.Errorf("object.rebase", oerr.WrongIncarnation, "drive %d was replaced or removed", was.Drive))
		}
	}
	a.follow(ctx, v, now, moved)
	missing := ^a.acked & (1<<a.g.N() - 1)
	if a.g.N()-bits.OnesCount32(missing) < a.g.WriteQuorum() {
		return false
	}
	a.blob.Missing, a.blob.Epoch = missing, v.Epoch
	return true
}

// lose withdraws the acknowledgement of a shard.
func (a *attempt) lose(i int, cause error) {
	a.acked &^= 1 << i
	a.errs[i] = cause
}

// follow copies the shards of the moved slots to their drives in now, and deletes the old copies. The blob is not
// committed, so no one else uses or moves its shards. No shard goroutine may be running.
func (a *attempt) follow(ctx context.Context, v *cluster.View, now []target, moved []int) {
	type result struct {
		old                shard.Ref
		copyErr, deleteErr error
	}
	results := make([]result, len(moved))
	var wg sync.WaitGroup
	for n, i := range moved {
		from := a.targets[i]
		from.ref.Epoch, from.alive = v.Epoch, a.e.d.Alive(from.node)
		reachable := from.alive && v.Current(from.ref.Drive, from.ref.Incarnation)
		sealed := a.sealing.Load()>>i&1 == 1
		a.targets[i], results[n].old = now[i], from.ref
		wg.Go(func() {
			if a.acked>>i&1 == 1 {
				results[n].copyErr = a.copyShard(ctx, i, &from)
			}
			if sealed && reachable && !v.Recovering() { // otherwise the drive's orphan pass finds the copy
				results[n].deleteErr = a.deleteCopy(ctx, &from)
			}
		})
	}
	wg.Wait()
	for n, i := range moved {
		if results[n].deleteErr != nil {
			a.deleting = append(a.deleting, results[n].old)
		}
		if err := results[n].copyErr; err != nil {
			a.lose(i, err)
			a.e.d.OnEvent(Event{Kind: EventShardFailed, Blob: a.blob.ID, Index: uint8(i), Drive: now[i].ref.Drive, Err: err})
		}
	}
}

func (a *attempt) deleteCopy(ctx context.Context, t *target) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.e.cfg.GraceMax)
	defer cancel()
	ep, _ := a.e.d.Dialer.Endpoint(t.node, 0)
	return ep.Delete(ctx, []shard.Ref{t.ref})[0]
}

// copyShard copies shard i to its target, one buffer at a time.
func (a *attempt) copyShard(ctx context.Context, i int, from *target) (err error) {
	const op = "object.rebase"
	to, length := &a.targets[i], a.g.ShardLen()
	switch {
	case !from.alive || !to.alive:
		return oerr.Errorf(op, oerr.Unavailable, "cannot copy shard %d from drive %d to drive %d: a node is down", i, from.ref.Drive, to.ref.Drive)
	case slices.ContainsFunc(a.deleting, func(r shard.Ref) bool { return r.Drive == to.ref.Drive && r.Index == to.ref.Index }):
		return oerr.Errorf(op, oerr.InProgress, "drive %d may still be deleting an earlier copy of shard %d", to.ref.Drive, i)
	}
	spec := a.shardSpec(i)
	spec.Attempt, spec.Repair = 2, true // the slot may have returned to a drive that still has a copy
	w, err := a.e.endpoint(to.node, length, "put").Create(ctx, spec)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			w.Abort(err)
		}
	}()
	for off := int64(0); off < length; off += slabBytes {
		if err := a.copyRange(ctx, from, w, off, min(slabBytes, length-off)); err != nil {
			return err
		}
	}
	a.sealing.Or(1 << i)
	cctx, cancel := context.WithTimeout(ctx, a.e.cfg.WriteIdle)
	defer cancel()
	ack, err := w.Commit(cctx)
	if err != nil {
		return err
	}
	return a.checkAck(i, ack)
}

// copyRange appends bytes [off, off+n) of a shard to w, after it has checked them.
func (a *attempt) copyRange(ctx context.Context, from *target, w shard.Writer, off, n int64) error {
	l, err := a.e.admit.rebuild.enter(ctx, poolClass(int(n)), a.e.cfg.AdmitTimeout)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.e.cfg.WriteIdle)
	defer cancel()
	buf, err := a.e.d.Pool.Get(ctx, int(n))
	if err != nil {
		l.release()
		return err
	}
	buf.OnFree(l.release) // the writer may keep the buffer
	defer buf.Release()
	data, ref := buf.B[:n], from.ref
	req := shard.ReadRequest{Ref: ref, Offset: uint64(off), Length: uint64(n), Digest: a.blob.Digests[ref.Index]}
	crcs, err := a.e.endpoint(from.node, a.g.ShardLen(), "get").Read(ctx, req, data)
	if err == nil {
		err = shard.CheckBlocks(ref.Blob, ref.Index, uint64(off)/shard.BlockSize, data, crcs)
	}
	if err != nil {
		return err
	}
	return w.Append(ctx, buf, data, crcs)
}
