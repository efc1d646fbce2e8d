package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/blob"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/shard"
)

const (
	// batchStartTime is how long a request starts new shards. It bounds the work for a leader that has gone.
	batchStartTime = 2 * time.Second
	// deleteWindow is the time from asking for the map that allows a delete until the delete expires.
	deleteWindow = 5 * time.Second
)

// moveBatch is one request on the target node.
type moveBatch struct {
	*mover
	group  ident.Group
	shards []targetShard
	fanIn  float64
}

// targetShard is the state of one shard of a moveBatch.
type targetShard struct {
	moveShard
	stream   *stream
	result   shardResult
	drive    *cluster.Drive
	written  bool      // this request tried to write a copy
	verified bool      // the copy on the target was read and is right, so old copies can go
	deleted  bool      // the blob was deleted meanwhile, so the new copy must go
	unclean  bool      // a source may keep a copy
	trusted  time.Time // old copies stay until then
	tried    bool
	err      error // of that try
}

// serveShards is the handler of wire.MethodMoveShards.
func (m *mover) serveShards(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	group, shards, err := decodeMoveRequest(req)
	if err != nil {
		return nil, err
	}
	v := m.w.deps.Source.View()
	if slices.ContainsFunc(shards, func(s moveShard) bool { return !runnable(v, s.move()) }) {
		if v, err = m.w.drives.Sync(ctx); err != nil {
			return nil, err
		}
	}
	b := &moveBatch{mover: m, group: group, shards: make([]targetShard, len(shards)), fanIn: fanIn(v, m.w.cfg.Self)}
	start, cancel := context.WithTimeout(ctx, batchStartTime)
	defer cancel()
	var wg sync.WaitGroup
	for i := range shards {
		s := &b.shards[i]
		s.moveShard = shards[i]
		class := int32(classIntact)
		if runnable(v, s.move()) {
			class = classOf(v, &v.PGs[s.Blob.PG])
		}
		stream, ok := m.w.pacer.acquire(start, class)
		if !ok {
			break
		}
		s.stream = stream
		wg.Go(func() {
			defer stream.release()
			b.move(ctx, s)
		})
	}
	wg.Wait()
	// The copies are settled even if the leader has gone. Nobody else knows that they were written.
	b.markDeleted(m.stopped)
	for i := range b.shards {
		b.setResult(ctx, &b.shards[i])
	}
	reply := moveReply{Unclean: b.settle(m.stopped)}
	for i := range b.shards {
		reply.Results = append(reply.Results, b.shards[i].result)
	}
	return json.Marshal(reply)
}

// targetError is an error of the target drive or of the move, rather than of one shard.
type targetError struct{ error }

func (e targetError) Unwrap() error { return e.error }

var errMoveChanged = targetError{errors.New("the move has changed or is paused")}

func isTargetError(err error) bool { return errors.As(err, new(targetError)) }

// move brings one shard to its target.
func (b *moveBatch) move(ctx context.Context, s *targetShard) {
	s.tried = true
	if s.err = b.admit(s); s.err == nil {
		s.err = b.place(ctx, s)
	}
}

func (b *moveBatch) setResult(ctx context.Context, s *targetShard) {
	switch err := s.err; {
	case s.deleted:
		s.verified = false
		s.unclean = false
		s.result.State = shardMoved
	case !s.tried, s.result.State == shardLost:
	case err == nil:
		s.result.State = shardMoved
	case isTargetError(err):
		s.result = shardResult{State: shardRefused, Why: err.Error()}
	case oerr.Is(err, oerr.InProgress):
		s.result = shardResult{State: shardBusy, Why: err.Error()}
	default:
		s.result = shardResult{State: shardFailed, Why: err.Error()}
		if !expected(err) {
			b.w.failed(ctx, fmt.Sprintf("move of shard %s.%d", s.Blob.ID, s.slot), err)
		}
	}
}

// admit checks the move against this node's map, and fences the target drive against deletes that an earlier move of
// the slot may still have in flight.
func (b *moveBatch) admit(s *targetShard) error {
	v := b.w.deps.Source.View()
	_, d := findMove(v, s.move())
	if !runnable(v, s.move()) || d.Node != b.w.cfg.Self {
		return errMoveChanged
	}
	if err := b.w.deps.FenceDeletes(d.ID, s.epoch); err != nil {
		return targetError{err}
	}
	s.drive, s.trusted = d, b.fences.since(d.ID, s.epoch).Add(deleteWindow)
	return nil
}

// place makes sure that the target has the shard.
func (b *moveBatch) place(ctx context.Context, s *targetShard) error {
	there, err := b.stat(ctx, s, false)
	if err == nil && there {
		if !b.hasOldCopy(ctx, s) {
			return nil // written by a PUT, by repair or by an earlier pass
		}
		there, err = b.stat(ctx, s, true)
	}
	s.verified = there
	if there || err != nil {
		return err
	}
	s.trusted = time.Time{}
	if err := b.write(ctx, s); err != nil {
		return err
	}
	if s.verified, err = b.stat(ctx, s, true); err != nil {
		return err
	}
	if !s.verified {
		// A later pass would take the bad copy for a good one if no source answers. The repair row replaces it.
		b.w.sendReport(ctx, b.group, &s.BlobRef, s.slot)
		return oerr.Errorf("repair.move", oerr.Corrupt, "drive %d does not return the shard that was just written", s.drive.ID)
	}
	b.w.Metrics.MovedShards.Add(1)
	b.w.Metrics.MovedBytes.Add(s.length())
	return nil
}

// stat reports whether the target has the shard as it was committed. With verify, the drive reads all of it.
func (b *moveBatch) stat(ctx context.Context, s *targetShard, verify bool) (bool, error) {
	var bytes int64
	if verify {
		bytes = s.length()
	}
	defer s.stream.charge(0, bytes, 1)
	if !b.w.drives.Health(s.drive.ID).Admit(blob.Writes) {
		return false, targetError{fmt.Errorf("drive %d does not answer", s.drive.ID)}
	}
	info, err := b.w.stat(ctx, &s.BlobRef, s.slot, s.drive, verify)
	b.w.note(ctx, s.drive.ID, blob.Writes, err)
	switch {
	case blob.IsAnswer(err):
		return false, nil
	case err != nil:
		return false, targetError{fmt.Errorf("drive %d does not answer: %w", s.drive.ID, err)}
	case info.State == shard.StateWriting, info.State == shard.StateUnknown:
		return false, oerr.Errorf("repair.move", oerr.InProgress, "a shard on drive %d is still being written", s.drive.ID)
	}
	return info.State == shard.StateOK && info.Digest == s.Blob.Digests[s.slot], nil
}

// hasOldCopy reports whether a source may have the shard. One that does not answer is left to a sweep.
func (b *moveBatch) hasOldCopy(ctx context.Context, s *targetShard) bool {
	w := b.w
	for _, d := range sourcesOf(w.deps.Source.View(), s.move()) {
		if !w.deps.Alive(d.Node) || !w.drives.Health(d.ID).Admit(blob.Reads) {
			s.unclean = true
			continue
		}
		info, err := w.statSource(ctx, &s.BlobRef, s.slot, d)
		if oerr.IsCorrupt(err) || (err == nil && info.State != shard.StateMissing) {
			s.unclean = false // the delete goes to all sources
			return true
		}
		s.unclean = s.unclean || (err != nil && !blob.IsAnswer(err))
	}
	return false
}

// write copies or reconstructs the shard, at the pace of its stream.
func (b *moveBatch) write(ctx context.Context, s *targetShard) error {
	w := b.w
	geo, err := geometry(&s.Blob)
	if err != nil {
		return err
	}
	done, err := w.reserve(ctx, s.stream, geo)
	if err != nil {
		return err
	}
	defer done()
	var r read.Rebuild
	charge := func() {
		weight := 1.0
		if !r.Decoded { // a plain copy, from a source that other targets read too
			weight = b.fanIn
		}
		s.stream.charge(r.Fetched, r.Fetched, weight)
		r.Fetched = 0
	}
	r.Between = func(ctx context.Context) error {
		charge()
		s.stream.yield(ctx, callTimeout)
		if !runnable(w.deps.Source.View(), s.move()) {
			return errMoveChanged
		}
		return nil
	}
	to := w.drives.Endpoint(s.drive.Node, geo.ShardLen(), "repair")
	err = w.rebuild(ctx, &r, b.group, &s.BlobRef, w.ref(&s.Blob, s.slot, s.drive), to)
	charge()
	s.written = err == nil || r.TargetErr != nil // a commit that failed may have taken effect
	switch {
	case r.Lost:
		s.result.State, s.unclean = shardLost, r.CorruptSource
	case oerr.Is(r.TargetErr, oerr.DriveFull) && s.garbage: // the move can finish without this shard
	case oerr.Is(r.TargetErr, oerr.DriveFull):
		return targetError{fmt.Errorf("drive %d is full", s.drive.ID)}
	case blob.IsDriveFault(r.TargetErr):
		return targetError{fmt.Errorf("drive %d takes no shards: %w", s.drive.ID, r.TargetErr)}
	case r.TargetErr == nil && oerr.Is(err, oerr.Unavailable):
		// The key goes only to admin rebalance status. An error of this kind is not logged.
		return oerr.Errorf("repair.move", oerr.Unavailable, "too few drives of placement group %d answer (object %q in bucket %s)",
			s.Blob.PG, s.Key, w.bucketName(s.Bucket))
	}
	return err
}

func (w *Worker) bucketName(id ident.ID) string {
	if b := w.deps.Source.View().ByID[id]; b != nil {
		return b.Name
	}
	return id.String()
}

// settle deletes the old copies of verified shards and the new copies of deleted blobs. It returns the drives on which
// a copy may remain.
func (b *moveBatch) settle(ctx context.Context) (unclean []ident.Drive) {
	var pending []*targetShard
	var trusted time.Time
	for i := range b.shards {
		s := &b.shards[i]
		if s.verified || s.written {
			pending = append(pending, s)
		}
		if s.verified && s.trusted.After(trusted) {
			trusted = s.trusted
		}
		if s.unclean {
			for _, d := range sourcesOf(b.w.deps.Source.View(), s.move()) {
				unclean = append(unclean, d.ID)
			}
		}
	}
	if len(pending) > 0 {
		retry.Pause(ctx, time.Until(trusted))
		left, stale := b.deleteCopies(ctx, pending)
		for try := 1; stale && try < moveTries; try++ {
			left, stale = b.deleteCopies(ctx, pending)
		}
		unclean = append(unclean, left...)
	}
	slices.Sort(unclean)
	return slices.Compact(unclean)
}

// deleteCopies is one attempt of settle, on a map that is current. The deletes carry that map's epoch and expire soon.
func (b *moveBatch) deleteCopies(ctx context.Context, pending []*targetShard) (unclean []ident.Drive, stale bool) {
	w := b.w
	dctx, cancel := context.WithTimeout(ctx, deleteWindow)
	defer cancel()
	v, err := w.deps.Source.Sync(dctx)
	if err != nil {
		for _, s := range pending {
			s.result = shardResult{State: shardRefused, Why: "cannot read the map: " + err.Error()}
		}
		return nil, false
	}
	var old []*moveShard
	var strays []ident.Drive
	var own []shard.Ref
	for _, s := range pending {
		switch m, target := findMove(v, s.move()); {
		case m == nil || target.Failed():
			s.result = shardResult{State: shardRefused, Why: errMoveChanged.Error()}
			if s.written {
				strays = append(strays, s.drive.ID) // the next move may be past this blob
			}
		case s.deleted && v.Recovering():
			unclean = append(unclean, s.drive.ID)
		case s.deleted:
			own = append(own, w.ref(&s.Blob, s.slot, s.drive))
		case s.verified:
			old = append(old, &s.moveShard)
		}
	}
	left, stale := w.deleteOldCopies(dctx, v, old)
	if len(own) > 0 {
		ep, _ := w.deps.Dialer.Endpoint(w.cfg.Self, 0)
		octx, cancel := context.WithTimeout(ctx, deleteTimeout)
		defer cancel()
		for i, err := range ep.Delete(octx, own) {
			if err != nil {
				unclean = append(unclean, own[i].Drive)
			}
		}
	}
	if len(strays) > 0 {
		slices.Sort(strays)
		w.failed(ctx, "sweep", w.finishMoves(ctx, b.group, nil, slices.Compact(strays)))
	}
	return append(unclean, left...), stale
}

// fences remembers when the delete fence of each local drive last rose. The fence does not survive a restart, so a copy
// that was already on the drive is trusted only when all deletes from older maps have expired.
type fences struct {
	mu     sync.Mutex
	drives map[ident.Drive]fence
}

type fence struct {
	epoch uint64
	since time.Time
}

// since returns a time at which the drive's fence was at epoch or above.
func (f *fences) since(d ident.Drive, epoch uint64) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.drives == nil {
		f.drives = map[ident.Drive]fence{}
	}
	if f.drives[d].epoch < epoch {
		f.drives[d] = fence{epoch, time.Now()}
	}
	return f.drives[d].since
}
