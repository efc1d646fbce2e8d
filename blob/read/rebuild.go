package read

import (
	"context"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// never is the time limit of a fetch whose reads have deadlines of their own, and are not hedged.
const never = math.MaxInt64 / 4

// maxTurnWait keeps the delays of slow or hanging sources from adding up.
const maxTurnWait = 250 * time.Millisecond

// Rebuild is a blob.Copy whose source is whatever is left of the blob. For each range it prefers a
// copy of the shard on a source of its slot's move, then k other shards, and last the damaged copy
// that it replaces. It does not hedge. A holder that failed is asked again only if it may serve now.
// A slow holder is a last resort. Each step has a deadline and the whole has none, so a shard of
// any size finishes while its sources deliver.
//
// Invariant: a shard counts as lost only if, for some block, the drives themselves have answered
// that it and all but k-1 others are missing or corrupt. Silence never counts as loss.
type Rebuild struct {
	blob.Copy   // Run sets Span and Read
	Drives      *blob.Drives
	Pool        *RebuildPool
	CallTimeout time.Duration     // of one read from one drive
	OnDamage    func(index uint8) // called once for each other shard that is missing or corrupt
	// Between, if set, is called before each span but the first. No buffer is held meanwhile.
	// An error ends the rebuild.
	Between func(ctx context.Context) error
	// MaxReads, if set, returns how many sources the next fetch should read at once.
	MaxReads func() int

	// Run sets these.
	Fetched       int64 // bytes read; Between may reset it
	Decoded       bool  // other shards were read, so this is no plain copy
	CorruptSource bool  // a source of the slot's move has a corrupt copy
	Lost          bool  // by this node's map, which the caller must confirm
	Readable      int   // shards that had the block which could not be rebuilt

	r      *Reader
	src    *Source
	view   *cluster.View // of the present fetch
	maxLag float64       // of the present fetch: a holder that lags more is slow
	turns  chan struct{} // of the present fetch: has an element for each read that counts against MaxReads
	shards []history
}

// history is what the earlier fetches of a Rebuild have found out about one shard.
type history struct {
	skip     map[ident.Drive]error // holders that are not asked again, and why
	used     *blob.Target          // the holder that the present try last read from
	failed   bool                  // some range was not served, so the shard is asked last
	reported bool
}

// Run writes the shard. If the result has the wrong digest, it tries again without the sources that
// explain that.
func (b *Rebuild) Run(ctx context.Context) (err error) {
	b.r = &Reader{Drives: b.Drives, ReadTimeout: never, HedgeMin: 2 * never}
	if b.src, err = b.r.Open(ctx, b.Blob, Owner{}); err != nil {
		return err
	}
	b.Span = RebuildSpan
	b.Read = b.span
	b.shards = make([]history, b.src.g.N())
	for i := range b.shards {
		b.shards[i].skip = map[ident.Drive]error{}
	}
	for {
		err := b.Copy.Run(ctx)
		if !b.Mismatch || !b.audit(ctx) {
			return err
		}
	}
}

// span makes bytes [off, off+n) of the shard.
func (b *Rebuild) span(ctx context.Context, off int64, n int) (*shard.Buf, error) {
	if off > 0 && b.Between != nil {
		if err := b.Between(ctx); err != nil {
			return nil, err
		}
	}
	wait, cancel := context.WithTimeout(ctx, b.Timeout)
	defer cancel()
	bufs, err := b.Pool.get(wait, int(b.src.g.K), n)
	if err != nil {
		return nil, err
	}
	result, sources := bufs[0], bufs[1:]
	defer releaseAll(sources) // no read outlives fill
	scratch := make([][]byte, len(sources))
	for i, buf := range sources {
		scratch[i] = buf.B
	}
	err = b.fill(ctx, &blob.Buffer{Buf: result}, scratch, result.B, off, len(scratch[0]))
	if err != nil {
		result.Release()
		return nil, err
	}
	return result, nil
}

// fill fetches dst, the shard's bytes at off, in steps. It repeats a step that has scattered damage
// block by block, for the reason given at Reader.salvage.
func (b *Rebuild) fill(ctx context.Context, buf *blob.Buffer, scratch [][]byte, dst []byte, off int64, step int) error {
	own, out := b.Spec.Index, make([][]byte, len(b.shards))
	for out[own] = range slices.Chunk(dst, step) {
		holders, err := b.holders()
		if err != nil {
			return err
		}
		f := b.r.newRangeFetch(b.src, off, off+int64(len(out[own])), buf, scratch)
		f.rebuild = b
		if b.MaxReads != nil {
			b.turns = make(chan struct{}, b.MaxReads())
		}
		// Without hedges at most k reads are open or good, so nothing is decoded while this one is open.
		f.reads[own].direct = out[own]
		b.shuffle(f)
		err = f.fillRange(ctx, holders, out)
		good, possible := b.record(f)
		if err != nil && f.salvageable() {
			err = b.fill(ctx, buf, scratch, out[own], off, shard.BlockSize)
		} else if err != nil {
			b.Lost, b.Readable = f.reads[own].absent() && possible < int(b.src.g.K), good
		}
		off = f.hi
		if err != nil {
			return err
		}
	}
	return nil
}

// record waits for the cancelled reads of a fetch and adds the others to the history. It returns
// how many shards were read, and how many are not known to be absent.
func (b *Rebuild) record(f *fetch) (good, possible int) {
	for ; f.open > 0; f.open-- {
		<-f.results
	}
	for i := range f.reads {
		r, h := &f.reads[i], &b.shards[i]
		h.failed = h.failed || (r.err != nil && r.state != readGood)
		if !r.absent() {
			possible++
		}
		if r.state == readGood {
			h.used, b.Decoded = r.at, b.Decoded || !r.needed
			b.Fetched += int64(f.size())
			good++
		}
	}
	return good, possible
}

// holders is Drives.Holders by the present view, but the shard's own holders are in this order:
// the prompt sources, the slow ones, and the copy that is being replaced.
func (b *Rebuild) holders() ([]blob.Target, error) {
	b.view = b.Drives.Cluster.View()
	holders, err := b.Drives.Holders(b.view, b.Blob)
	if err != nil {
		return nil, err
	}
	own := b.Spec.Index
	holders[own] = b.Drives.Target(b.view, b.view.Drives[b.Spec.Drive], b.Blob.ID, own)
	holders[own].LastResort = true
	now := time.Now()
	b.maxLag = b.lagLimit(holders, now)
	sources := b.Drives.Search(b.view, b.Blob, own, false)
	for i := range sources {
		sources[i].LastResort = sources[i].Lags(now, b.maxLag)
	}
	for _, slow := range []bool{true, false} {
		for _, t := range slices.Backward(sources) {
			if t.Ref.Drive != b.Spec.Drive && t.LastResort == slow {
				t.Next = new(holders[own])
				holders[own] = t
			}
		}
	}
	return holders, nil
}

// lagLimit returns the lag above which it pays to avoid a holder. Decoding reads k times as much as
// copying, and runs at the pace of the k-th best shard. So no holder is slow if all are, as on a
// busy network, or if too few others are left.
func (b *Rebuild) lagLimit(holders []blob.Target, now time.Time) float64 {
	lags := make([]float64, 0, len(holders))
	for i := range holders {
		t := &holders[i]
		absent := b.shards[i].failed || b.Blob.Missing>>i&1 == 1
		if i != int(b.Spec.Index) && !absent && t.Alive && !t.Health.Held(blob.Reads, now) {
			lag, _ := t.Lag(now)
			lags = append(lags, lag)
		}
	}
	k := int(b.src.g.K)
	if len(lags) < k {
		return math.Inf(1)
	}
	slices.Sort(lags)
	return max(1, blob.LagFactor*lags[k-1])
}

// shuffle orders the shards of equal rank. A move rebuilds whole drives, so each of its blobs has
// an order of its own, which spreads the reads over all surviving shards.
func (b *Rebuild) shuffle(f *fetch) {
	id := b.Blob.ID[:]
	if b.view.PGs[b.Blob.PG].Move(b.Spec.Index) != nil {
		seed := rand.NewPCG(binary.LittleEndian.Uint64(id), binary.LittleEndian.Uint64(id[8:]))
		for i, turn := range rand.New(seed).Perm(len(f.reads)) {
			f.reads[i].turn = uint8(turn)
		}
	}
	f.reads[b.Spec.Index].turn = math.MaxUint8
}

// rank adjusts the rank that a download would give t.
func (b *Rebuild) rank(t *blob.Target, rank int, now time.Time) int {
	switch {
	case t.Ref.Index == b.Spec.Index && !t.LastResort:
		return rankLocal
	case b.shards[t.Ref.Index].failed, t.Lags(now, b.maxLag):
		return rankLast
	case t.Health.Held(blob.Reads, now): // it may hang, which is worse than being set aside
		return max(rank, rankMissing)
	case !t.Health.Healthy(blob.Reads) || b.view.Drives[t.Ref.Drive].Out:
		return max(rank, rankSuspect)
	}
	return rank
}

// read is fetch.readFrom for a rebuild. Reads of different shards run concurrently.
func (b *Rebuild) read(f *fetch, t *blob.Target, off int64, dst []byte) error {
	i := t.Ref.Index
	h, d := &b.shards[i], b.view.Drives[t.Ref.Drive]
	switch {
	case h.skip[d.ID] != nil:
		return h.skip[d.ID]
	case d.ID != b.Spec.Drive && (d.State == cluster.DriveRemoved || b.view.GivenUp(d)):
		return oerr.Errorf("blob.rebuild", oerr.ShardMissing, "the drive has left the cluster")
	case !t.Alive, t.Source && !t.Health.Admit(blob.Reads): // a dead source is not awaited each time
		return oerr.Errorf("blob.rebuild", oerr.Unavailable, "the drive is not reachable")
	}
	defer b.awaitTurn(f.ctx)()
	ctx, cancel := context.WithTimeout(f.ctx, b.CallTimeout)
	defer cancel()
	began := time.Now()
	err := f.readFrom(ctx, t, off, nil, dst)
	if f.ctx.Err() != nil {
		return err
	}
	t.Health.RecordResult(blob.Reads, err)
	mayArrive := !t.Source && b.view.PGs[b.Blob.PG].Move(i) != nil
	switch {
	case err == nil:
		t.Health.RecordLag(len(dst), time.Since(began))
	case oerr.IsCorrupt(err): // its other blocks may be good
		if t.Source && i == b.Spec.Index {
			b.CorruptSource = true
		}
	case mayArrive && oerr.Is(err, oerr.ShardMissing): // the move may yet bring it here
	default:
		h.skip[d.ID] = err
	}
	b.report(t, err)
	return err
}

// awaitTurn waits until MaxReads allows another read, or for maxTurnWait.
func (b *Rebuild) awaitTurn(ctx context.Context) (end func()) {
	if turns := b.turns; turns != nil {
		select {
		case turns <- struct{}{}:
			return func() { <-turns }
		case <-time.After(maxTurnWait):
		case <-ctx.Done():
		}
	}
	return func() {}
}

// report calls OnDamage, unless the shard is known to need repair.
func (b *Rebuild) report(t *blob.Target, err error) {
	i := t.Ref.Index
	if h := &b.shards[i]; t.Damaged(err) && i != b.Spec.Index && b.Blob.Missing>>i&1 == 0 && !h.reported {
		h.reported = true
		b.OnDamage(i)
	}
}

// audit asks the holders that were used for the digest that they sealed, and reports whether one
// differs from the blob's. Such a copy has good blocks, but is not the shard. It is not read again.
func (b *Rebuild) audit(ctx context.Context) (found bool) {
	for i := range b.shards {
		h := &b.shards[i]
		t := h.used
		h.used = nil
		if t == nil {
			continue
		}
		call, cancel := context.WithTimeout(ctx, b.CallTimeout)
		info, err := b.Drives.Endpoint(t.Node, 0, "get").Stat(call, t.Ref, false)
		cancel()
		if err == nil && info.State == shard.StateOK && info.Digest != b.Blob.Digests[i] {
			err = oerr.Errorf("blob.rebuild", oerr.ShardMissing, "the copy has digest %016x", info.Digest)
			h.skip[t.Ref.Drive], found = err, true
			b.report(t, err)
		}
	}
	return found
}
