package object

import (
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/shard"
)

// readState is where a shard stands in one fetch.
type readState uint8

const (
	readIdle readState = iota // not asked
	readOpen                  // asked
	readGood                  // read and checked
	readBad                   // failed
)

// shardRead is one shard in one fetch.
type shardRead struct {
	state  readState
	at     *target // the drive that is asked, or is next
	late   bool    // open for longer than its drive should need, and hedged
	needed bool    // body bytes of the window are in it
	lo, hi int64   // shard bytes that are needed, block-aligned; then those that were asked for
	data   []byte
	lease  *lease // that data is in
	began  time.Time
	due    time.Time // when to consider a hedge
	err    error

	corrupt bool // a holder had a bad block, so its other blocks may be good

	// What an earlier, narrower read got: it is enough for the body, whatever becomes of the wider one.
	kept   []byte
	keptLo int64
}

// served reports whether the body bytes in this shard are at hand.
func (r *shardRead) served() bool { return r.state == readGood || r.kept != nil }

// fetch reads one window of a blob: the data shards' blocks that are needed, all at one time; when one of them is bad,
// missing or late, the same blocks of other shards until there are k, from which the rest is rebuilt. Only blocks that
// passed their checksums are looked at. One goroutine runs it; each read has a goroutine of its own, which holds a
// reference to the memory it reads into and ends with one message in results, which has room for all of them.
type fetch struct {
	e       *Engine
	src     *source
	epoch   uint64 // of the map that the reads use
	win     window
	lo, hi  int64 // shard bytes that rebuilding needs: all that any needed shard needs
	reads   []shardRead
	regions int    // needed shards
	main    *lease // a region of hi-lo bytes for each needed shard, in order
	rebuild *lease // n regions of hi-lo bytes: other shards' blocks, and rebuilt ones; nil in a healthy fetch
	parity  *lease // one region for this node's parity shard, when that replaces a remote data shard; usually nil
	results chan readResult
	ctx     context.Context
	cancel  context.CancelFunc
	open    int
	overdue uint32 // a bit for each shard whose read took too long, hedged or not

	degraded bool // a needed shard failed or is late: k shards must be read as widely as rebuilding needs
}

type readResult struct {
	i    int
	err  error
	took time.Duration
}

// newFetch plans a window.
func (e *Engine) newFetch(src *source, win window) *fetch {
	f := &fetch{e: e, src: src, win: win, reads: make([]shardRead, src.g.N())}
	f.regions = f.plan()
	return f
}

// weight is the memory that has to be admitted for the window.
func (f *fetch) weight() int64 { return poolClass(f.regions * f.size()) }

// fill reads and checks the window in the memory that l admits; l is f's from now on. Without an error f has to be
// released.
func (f *fetch) fill(ctx context.Context, l *lease) error {
	f.ctx, f.cancel = context.WithTimeout(ctx, f.e.cfg.ReadTimeout+f.e.cfg.AdmitTimeout)
	f.main = l
	var err error
	if l.buf, err = f.e.d.Pool.Get(f.ctx, f.regions*f.size()); err != nil {
		f.cancel()
		l.release()
		return err
	}
	f.results = make(chan readResult, f.src.g.N()) // a shard has one open read at most
	holders := f.e.holders(f.src)
	f.epoch = holders[0].ref.Epoch
	for i := range f.reads {
		f.reads[i].at = &holders[i]
	}
	f.e.hedges.fetches.Add(1)
	f.start()
	err = f.run(ctx)
	f.noteOvertaken()
	if err == nil && f.beingRead(f.main) {
		if _, missing := f.missing(); missing {
			err = f.takeRebuild() // finish cannot decode into a region that an open read may still write to
		}
	}
	f.cancel() // ends reads that are not needed any more
	if err == nil {
		err = f.finish()
	}
	if err == nil && f.rebuild != nil {
		f.relocate(ctx)
	}
	f.dropParity()
	if err != nil {
		f.release()
	}
	return err
}

// release gives the memory back; reads that are still open keep theirs until they end.
func (f *fetch) release() {
	f.main.release()
	if f.rebuild != nil {
		f.rebuild.release()
	}
}

func (f *fetch) size() int { return int(f.hi - f.lo) }

// plan finds out which blocks of which shards are needed and returns the number of needed shards.
func (f *fetch) plan() int {
	g, length := f.src.g, f.src.g.ShardLen()
	count := 0
	f.lo = length
	for i := range int(g.K) {
		lo, hi := g.ShardRange(i, f.win.off, f.win.n)
		if lo == hi {
			continue // also cells of the last stripe that hold only zeros
		}
		r := &f.reads[i]
		r.needed = true
		r.lo, r.hi = lo/shard.BlockSize*shard.BlockSize, min(length, (hi+shard.BlockSize-1)/shard.BlockSize*shard.BlockSize)
		f.lo, f.hi = min(f.lo, r.lo), max(f.hi, r.hi)
		count++
	}
	return count
}

// start asks the needed shards, but those that are known to be missing or on a drive in trouble: others stand in for them.
func (f *fetch) start() {
	if f.src.g.K == 1 {
		f.more()
		return
	}
	now := time.Now()
	whole := true
	for i := range int(f.src.g.K) {
		if f.reads[i].needed && f.rank(i, now) > rankGood {
			whole = false
		}
	}
	if whole && f.startWithLocalParity(now) {
		return
	}
	region := 0
	for i := range f.reads {
		r := &f.reads[i]
		if !r.needed {
			continue
		}
		if whole {
			f.ask(i, f.main, region, r.lo, r.hi)
		} else if f.rank(i, now) <= rankGood {
			f.ask(i, f.main, region, f.lo, f.hi)
		}
		region++
	}
	if !whole {
		f.more()
	}
}

// Ranks of shards in the order in which they are asked.
const (
	rankLocal   = iota // only where any shard will do
	rankGood           //
	rankSuspect        // its drive failed or was slow lately, or its node seems dead
	rankMissing        // had no durable acknowledgement at the commit
	rankLast           // the working holders of its slot did not have it
	ranks
)

func (f *fetch) rank(i int, now time.Time) int { return f.e.rank(f.src, f.reads[i].at, now) }

func (e *Engine) rank(src *source, t *target, now time.Time) int {
	switch {
	case t.lastResort:
		return rankLast
	case src.blob.Missing>>t.ref.Index&1 == 1:
		return rankMissing
	case !t.alive || t.stat.isSuspect(now):
		return rankSuspect
	case src.g.K == 1 && t.node == e.cfg.Node:
		return rankLocal
	}
	return rankGood
}

// ask starts a read of shard i's bytes [lo, hi) into a region of a lease.
func (f *fetch) ask(i int, l *lease, region int, lo, hi int64) {
	r := &f.reads[i]
	if r.state == readGood {
		r.kept, r.keptLo = r.data, r.lo
	}
	r.lo, r.hi = lo, hi
	r.lease, r.data = l, f.region(l, region)[lo-f.lo:hi-f.lo:hi-f.lo]
	f.launch(i)
}

// launch starts shard i's read on its present drive.
func (f *fetch) launch(i int) {
	r := &f.reads[i]
	r.state, r.late, r.began = readOpen, false, time.Now()
	r.due = r.began.Add(f.patience(r.at))
	f.open++
	r.lease.retain()
	go f.read(i, r.at, r.lease, r.lo, f.pinnable(r), r.data, r.began)
}

// run takes results in until the window can be had, or cannot.
func (f *fetch) run(parent context.Context) error {
	began := time.Now()
	deadline := began.Add(f.e.cfg.ReadTimeout)
	timer := time.NewTimer(f.e.cfg.ReadTimeout)
	defer timer.Stop()
	for !f.complete() {
		if f.open == 0 && !f.more() {
			return f.failure("")
		}
		if f.salvageable() && !f.awaiting() && !f.more() { // waiting for a late drive may be needless
			return f.failure("")
		}
		now := time.Now()
		if !now.Before(deadline) && len(f.results) == 0 {
			return f.failure(fmt.Sprintf(" within %s", f.e.cfg.ReadTimeout))
		}
		timer.Reset(min(f.nextLate(now), deadline.Sub(now)))
		select {
		case res := <-f.results:
			f.handle(res)
		case <-timer.C:
			if f.markLate(began, time.Now()) {
				f.more()
			}
		case <-parent.Done():
			return oerr.E("object.read", oerr.KindOf(parent.Err()), parent.Err())
		}
	}
	return nil
}

// awaiting reports whether a read is open that is not late.
func (f *fetch) awaiting() bool {
	return slices.ContainsFunc(f.reads, func(r shardRead) bool { return r.state == readOpen && !r.late })
}

// whole reports whether shard i was asked for all that rebuilding needs.
func (f *fetch) whole(r *shardRead) bool { return r.lo == f.lo && r.hi == f.hi }

// complete reports whether all needed shards are good, or k shards from which they can be rebuilt.
func (f *fetch) complete() bool {
	missing, good := false, 0
	for i := range f.reads {
		r := &f.reads[i]
		if r.state == readGood && f.whole(r) {
			good++
		}
		if r.needed && !r.served() {
			missing = true
		}
	}
	return !missing || good >= int(f.src.g.K)
}

// handle takes one result in and asks for more where it failed.
func (f *fetch) handle(res readResult) {
	f.open--
	r := &f.reads[res.i]
	t := r.at
	if res.err == nil {
		f.noteSuccess(res)
		r.state, r.late = readGood, false
		if f.degraded {
			f.more() // what it got may be too narrow to rebuild from
		}
		return
	}
	r.state, r.err, r.corrupt = readBad, res.err, r.corrupt || oerr.IsCorrupt(res.err)
	f.noteFailure(t, res.err)
	if t.next != nil { // the slot is moving
		r.state, r.at = readIdle, t.next
		if f.rank(res.i, time.Now()) <= rankGood {
			f.launch(res.i)
			if !f.degraded {
				return
			}
		}
	}
	f.more()
}

// more asks as many further shards as are missing to k, best first, and reports whether it asked any.
func (f *fetch) more() bool {
	f.degraded = true
	coming := 0
	for i := range f.reads {
		if r := &f.reads[i]; f.whole(r) && (r.state == readGood || (r.state == readOpen && !r.late)) {
			coming++
		}
	}
	asked := false
	for coming < int(f.src.g.K) && f.askNext() {
		asked = true
		coming++
	}
	return asked
}

// askNext asks the best shard that can still help; false when there is none.
func (f *fetch) askNext() bool {
	best, bestRank := -1, ranks
	now := time.Now()
	for i := range f.reads {
		r := &f.reads[i]
		rank := f.rank(i, now)
		if r.state == readGood && !f.whole(r) {
			rank = rankLocal // known to be good, only more of it is needed
		} else if r.state != readIdle {
			continue
		}
		if rank < bestRank {
			best, bestRank = i, rank
		}
	}
	if best < 0 {
		return false
	}
	l, region := f.main, 0
	if r := &f.reads[best]; f.src.g.K == 1 && !f.beingRead(f.main) {
		// Any shard is the body: one at a time takes the only region.
	} else if r.needed && r.state == readIdle && r.kept == nil && f.src.g.K > 1 {
		region = f.mainRegion(best)
	} else if err := f.takeRebuild(); err != nil {
		return false
	} else {
		l, region = f.rebuild, best
	}
	f.ask(best, l, region, f.lo, f.hi)
	return true
}

// beingRead reports whether a read is open that may write to l.
func (f *fetch) beingRead(l *lease) bool {
	for i := range f.reads {
		if r := &f.reads[i]; r.state == readOpen && r.lease == l {
			return true
		}
	}
	return false
}

// bytes are one piece of the window, which has been read or rebuilt.
func (f *fetch) bytes(p erasure.Piece) []byte {
	r := &f.reads[p.Shard]
	data, lo := r.data, r.lo
	if r.kept != nil {
		data, lo = r.kept, r.keptLo
	}
	at := int(p.ShardOff - lo)
	return data[at : at+p.Len]
}

// failure says what became of each shard.
func (f *fetch) failure(within string) error {
	good := 0
	text, asked := make([]error, len(f.reads)), make([]target, len(f.reads))
	for i := range f.reads {
		asked[i] = *f.reads[i].at
		switch r := &f.reads[i]; r.state {
		case readGood:
			good++
		case readBad:
			text[i] = r.err
		case readOpen:
			text[i] = errNoAnswer
		}
	}
	return f.tooFew(good, within, asked, text)
}

func (f *fetch) tooFew(good int, where string, asked []target, errs []error) error {
	return oerr.Errorf("object.read", oerr.Unavailable, "blob %s: %d shards readable%s, expected %d: %w",
		f.src.blob.ID, good, where, f.src.g.K, shardErrors(asked, errs))
}
