package write

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// DefaultGraceMin is the default of Config.GraceMin.
const DefaultGraceMin = 20 * time.Millisecond

// attempt writes one blob to one placement group.
//
// Waiting for all n drives would make each write as slow as the slowest, and never waiting would
// leave repair work behind every write. So an attempt waits for a write quorum, and then for as long
// as the other drives usually take. Invariant: a blob is committed with at least a quorum of durable
// shards, and lists all others as missing.
//
// One goroutine calls the methods. Each shard has a goroutine of its own, which ends with one
// outcome in results. The attempt and each of those goroutines have a reference to the base.
type attempt struct {
	*upload
	blob    metadata.Blob
	targets []blob.Target

	ctx      context.Context // of the shard goroutines; nil before they start
	cancel   context.CancelFunc
	results  chan outcome // has room for all
	sent     time.Time    // when the last byte had been handed over
	class    blob.Class
	sealing  atomic.Uint32 // a bit for each shard whose commit was begun, and that may thus exist
	unpaused atomic.Uint32 // a bit for each shard that met a limit on paused writers

	open  int    // shard goroutines without an outcome
	acked uint32 // a bit for each durable shard
	errs  []error

	movable  bool        // the body is at hand, and may still go to another placement group
	next     *attempt    // not started; this attempt was ended in its favour
	deleting []shard.Ref // old copies of moved shards whose deletes were not confirmed
}

// outcome is how one shard ended.
type outcome struct {
	i    int
	ack  shard.Ack
	err  error
	took time.Duration
}

// place chooses the ID and the placement group of a new blob, by the newest view.
//
// The caller has found the bucket in an earlier view. The blob's map is therefore at least as new as
// its bucket, and a move need not scan buckets that were created after it started.
func (u *upload) place() (*attempt, error) {
	v := u.Drives.Cluster.View()
	g := u.g
	id := u.NewID()
	now := time.Now()
	if v.Profile != g.Profile { // the default has just changed; the old groups serve unless they are closed
		old := *v
		old.Profile = g.Profile
		v = &old
	}
	pg, err := v.ChoosePG(id, func(pg *cluster.PG) (unhealthy int) {
		if u.cannotSucceed(v, pg, now) {
			return g.N() + 1
		}
		for _, drive := range pg.Drives {
			if d := v.Drives[drive]; d == nil || d.State != cluster.DriveActive || !u.isHealthy(u.Drives.Target(v, d, id, 0), now) {
				unhealthy++
			}
		}
		return unhealthy
	})
	if err != nil {
		return nil, err
	}
	if u.cannotSucceed(v, pg, now) {
		return nil, oerr.Errorf("blob.place", oerr.Unavailable,
			"re-encoding to %s needs all %d drives of a placement group, but some are down or full", g.Profile, g.N())
	}
	if u.isReplacement() {
		id = metadata.SuccessorID(u.req.Replaces, pg.ID, u.NewID())
	}
	a := &attempt{upload: u, results: make(chan outcome, g.N()), errs: make([]error, g.N())}
	if a.targets, err = u.Drives.Targets(v, pg.ID, id, g.N()); err != nil {
		return nil, err
	}
	a.blob = metadata.Blob{ID: id, PG: pg.ID, Epoch: v.Epoch, K: g.K, M: g.M, CellSize: uint32(g.CellSize), Size: g.BodyLen,
		Digests: make([]uint64, g.N()), WriterNode: u.Drives.Self, WriterStart: u.StartID, WriterPut: u.puts.Add(1)}
	u.inFlight.Store(a.blob.WriterPut, id)
	u.base.retain(1)
	return a, nil
}

// isHealthy reports whether a drive is likely to take a shard without delay.
func (*upload) isHealthy(t blob.Target, now time.Time) bool {
	return t.Prompt(now) && !t.Health.Full(now)
}

// spec is what shard i's header records.
func (a *attempt) spec(i int) shard.Spec {
	g, req := a.g, a.req
	return shard.Spec{Ref: a.targets[i].Ref, K: g.K, M: g.M, CellSize: uint32(g.CellSize), Length: uint64(g.ShardLen()),
		BodyLen: uint64(g.BodyLen), Bucket: req.Bucket, Key: req.Key, Version: req.Version, Part: req.Part, Attempt: 1,
		Writer: shard.WriterID{Node: a.blob.WriterNode, StartID: a.blob.WriterStart, Put: a.blob.WriterPut}}
}

func (a *attempt) endpoint(i int) shard.Endpoint {
	return a.Drives.Endpoint(a.targets[i].Node, a.g.ShardLen(), "put")
}

func (a *attempt) emit(kind blob.EventKind, i int, err error) {
	a.Drives.OnEvent(blob.Event{Kind: kind, Blob: a.blob.ID, Index: uint8(i), Drive: a.targets[i].Ref.Drive, Err: err})
}

func (a *attempt) acks() int            { return bits.OnesCount32(a.acked) }
func (a *attempt) isAcked(i int) bool   { return a.acked>>i&1 == 1 }
func (a *attempt) isAwaited(i int) bool { return !a.isAcked(i) && a.errs[i] == nil }
func (a *attempt) missing() uint32      { return ^a.acked & (1<<a.g.N() - 1) }
func (a *attempt) quorumLost() bool     { return a.acks()+a.open < a.quorum() }

// await waits for all shards, or for the write quorum once the others' grace has ended.
func (a *attempt) await(ctx context.Context) error {
	defer a.Drives.Load.Add(ctx, time.Now(), 1)
	var lagging time.Time // when the shards after the first k count as stalled
	stall, quorum := time.Now().Add(a.WriteIdle+a.GraceMax), a.quorum()
	timer := time.NewTimer(time.Until(stall))
	defer timer.Stop()
	for a.open > 0 && !a.quorumLost() {
		until, mayMove := stall, a.movable && a.acks() >= int(a.g.K) && a.acks() < quorum
		if a.acks() >= quorum {
			until = a.graceEnd()
		} else if mayMove {
			if lagging.IsZero() { // drives that are all slow are not stalled
				lagging = time.Now().Add(max(a.Laggard, time.Since(a.sent)))
			}
			until = lagging
		}
		wait := time.Until(until)
		if wait <= 0 && mayMove {
			a.movable, a.next = false, a.avoidStalledDrives()
			if a.next == nil {
				continue
			}
		}
		if wait <= 0 {
			break
		}
		timer.Reset(wait)
		select {
		case o := <-a.results:
			a.handle(o)
		case <-timer.C:
		case <-ctx.Done():
			return blob.Ended(ctx, "blob.write")
		}
	}
	for len(a.results) > 0 { // what has arrived in the meantime
		a.handle(<-a.results)
	}
	if a.acks() < quorum {
		return a.quorumError()
	}
	if a.blob.Missing = a.missing(); a.blob.Missing != 0 {
		a.Drives.OnEvent(blob.Event{Kind: blob.EventEarlyAck, Blob: a.blob.ID,
			Index: uint8(bits.TrailingZeros32(a.blob.Missing)), Err: errors.Join(a.errs...)})
	}
	return nil
}

// graceEnd is when the last of the open shards stops being waited for. A drive's own record would
// adapt to its fault, so it gets at most twice the timeout of the drives in the quorum.
func (a *attempt) graceEnd() time.Time {
	var peers, longest time.Duration
	for i := range a.targets {
		if a.isAcked(i) {
			peers = max(peers, a.targets[i].Health.Timeout(a.class, a.GraceMin, a.GraceMax, a.GraceCold))
		}
	}
	for i := range a.targets {
		switch t := &a.targets[i]; {
		case !a.isAwaited(i) || !t.Alive:
		case !t.Slow:
			longest = max(longest, t.Health.Timeout(a.class, a.GraceMin, min(a.GraceMax, 2*peers), a.GraceCold))
		case a.GraceMin > DefaultGraceMin: // the operator has chosen redundancy over latency
			longest = max(longest, a.GraceMin)
		}
	}
	return a.sent.Add(longest)
}

// handle takes one outcome in.
func (a *attempt) handle(o outcome) {
	a.open--
	t, err := &a.targets[o.i], o.err
	if err == nil {
		err = blob.CheckAck(&a.blob, t.Ref, o.ack)
	}
	if err == nil {
		a.acked |= 1 << o.i
		t.Health.RecordLatency(a.class, o.took)
		return
	}
	if a.errs[o.i] == nil {
		a.errs[o.i] = err
	}
	if !oerr.Is(err, oerr.Canceled) {
		t.Health.RecordFailure(err, time.Now())
		a.emit(blob.EventShardFailed, o.i, err)
	}
}

// quorumError says what became of each shard. It is DriveFull if full drives alone are the cause,
// and Busy if limits on paused writers are, which are no fault.
func (a *attempt) quorumError() error {
	kind := oerr.Unavailable
	usable := a.g.N()
	notBusy := a.g.N()
	errs := slices.Clone(a.errs)
	for i := range errs {
		if a.isAcked(i) {
			errs[i] = nil
		} else if errs[i] == nil {
			errs[i] = blob.ErrNoAnswer
		} else if oerr.Is(errs[i], oerr.DriveFull) {
			usable--
		} else if a.unpaused.Load()>>i&1 == 1 {
			notBusy--
		}
	}
	if usable < a.quorum() {
		kind = oerr.DriveFull
	} else if notBusy < a.quorum() {
		kind = oerr.Busy
	}
	return oerr.Errorf("blob.write", kind, "blob %s: %d of %d shards durable, expected at least %d: %w",
		a.blob.ID, a.acks(), a.g.N(), a.quorum(), blob.ShardErrors(a.targets, errs))
}
