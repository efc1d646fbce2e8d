package read

import (
	"context"
	"fmt"
	"slices"
	"time"

	"objstore/blob"
	"objstore/blob/clientload"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/shard"
)

// readState is the state of a shard in one fetch.
type readState uint8

const (
	readIdle readState = iota // not asked
	readOpen                  // asked
	readGood                  // read and checked
	readBad                   // failed
)

// shardRead is one shard in one fetch.
type shardRead struct {
	state   readState
	late    bool         // open for longer than its drive should need, and hedged
	needed  bool         // the caller wants bytes of it
	corrupt bool         // a holder had a bad block, so its other blocks may be good
	unknown bool         // a holder failed without saying whether it has the shard
	turn    uint8        // of shards with one rank, the lowest is asked first
	at      *blob.Target // the drive that is asked, or is next
	lo, hi  int64        // shard bytes that are needed, in whole blocks; later, that were asked for
	data    []byte
	direct  []byte       // if set, fillRange reads into this part of its result, which saves a copy
	buf     *blob.Buffer // that data is in
	began   time.Time
	due     time.Time // when to consider a hedge
	err     error     // of the last holder that failed

	// What an earlier, narrower read got. It serves the caller even if the wider read fails.
	narrow   []byte
	narrowLo int64
}

// absent reports whether every holder has itself answered that it cannot serve the range.
func (r *shardRead) absent() bool { return r.state == readBad && !r.unknown }

// served reports whether the needed bytes of this shard are at hand.
func (r *shardRead) served() bool { return r.state == readGood || r.narrow != nil }

// fetch reads one window of a blob's body (fill), or, for salvage and rebuilds, one range of any of
// its shards (fillRange).
//
// It asks the needed shards for their blocks, all at once. When one of them is bad, missing or
// late, it asks other shards for the same blocks until it has k, and decodes the rest. Invariant:
// only blocks that passed their checksums are used, and nothing is delivered from a region that an
// open read may still write to.
//
// One goroutine runs a fetch. Each read has a goroutine of its own, which holds a reference to the
// buffer that it reads into and ends with one message in results.
type fetch struct {
	r        *Reader
	src      *Source
	epoch    uint64 // of the map that the reads use
	win      window
	lo, hi   int64 // shard bytes that decoding needs: all that any needed shard needs
	reads    []shardRead
	regions  int          // needed shards
	main     *blob.Buffer // a region of hi-lo bytes for each needed shard, in order
	decoding *blob.Buffer // n such regions for other shards and for decoding; usually nil
	parity   *blob.Buffer // one region for startWithLocalParity; usually nil
	scratch  [][]byte     // fillRange has no main buffer, and reads into these regions
	rebuild  *Rebuild     // nil in a download
	unmapped *Unmapped    // if set, it reads the shards
	results  chan readResult
	ctx      context.Context
	cancel   context.CancelFunc
	open     int
	overdue  uint32 // a bit for each shard whose read took too long, hedged or not
	degraded bool   // a needed shard failed or is late, so k shards must be read from lo to hi
}

type readResult struct {
	i    int
	err  error
	took time.Duration
}

// newFetch plans a window.
func (r *Reader) newFetch(src *Source, win window) *fetch {
	f := &fetch{r: r, src: src, win: win, reads: make([]shardRead, src.g.N())}
	f.regions = f.plan()
	return f
}

// bufferSize is the size of the main buffer, which the caller provides.
func (f *fetch) bufferSize() int { return f.regions * f.size() }

// begin prepares the reads. The caller must call f.cancel.
func (f *fetch) begin(ctx context.Context, holders []blob.Target) {
	f.ctx, f.cancel = context.WithTimeout(ctx, f.r.ReadTimeout+f.r.AdmitTimeout)
	f.results = make(chan readResult, f.src.g.N()) // a shard has one open read at most
	f.epoch = holders[0].Ref.Epoch
	for i := range f.reads {
		f.reads[i].at = &holders[i]
	}
}

// fill reads and verifies the window. After an error f is released; otherwise the caller does that.
func (f *fetch) fill(ctx context.Context) error {
	defer f.r.Drives.Load.Add(ctx, time.Now(), clientload.ReadWeight(f.bufferSize()))
	f.begin(ctx, f.r.holders(f.src))
	f.r.hedges.fetches.Add(1)
	f.start()
	err := f.run(ctx)
	f.recordLostHedges()
	if err == nil && f.beingRead(f.main) && f.missing() {
		err = f.takeDecoding() // finish cannot decode into a region that is still being read
	}
	f.cancel() // ends reads that are not needed any more
	if err == nil {
		err = f.finish()
	}
	if err == nil && f.decoding != nil {
		f.relocate(ctx)
	}
	release(&f.parity)
	if err != nil {
		f.release()
	}
	return err
}

// newRangeFetch plans a fetch of shard bytes [lo, hi). scratch has a region for each read that is
// open or good at a time. Each open read retains buf.
func (r *Reader) newRangeFetch(src *Source, lo, hi int64, buf *blob.Buffer, scratch [][]byte) *fetch {
	reads := make([]shardRead, src.g.N())
	return &fetch{r: r, src: src, lo: lo, hi: hi, reads: reads, decoding: buf, scratch: scratch}
}

// fillRange copies the range of shard i, data or parity, to each out[i] that is not nil. Reads that
// are not waited for may go on writing to the scratch memory, but to out only if they are direct.
func (f *fetch) fillRange(ctx context.Context, holders []blob.Target, out [][]byte) error {
	f.begin(ctx, holders)
	defer f.cancel()
	for i := range f.reads {
		r := &f.reads[i]
		if r.needed = out[i] != nil; f.salvaging() || (r.needed && !r.at.LastResort) {
			f.askScratch(i)
		}
	}
	if err := f.run(ctx); err != nil {
		return err
	}
	for i := range f.reads {
		if r := &f.reads[i]; r.served() && r.direct == nil {
			copy(out[i], r.data)
		}
	}
	return f.decode(func(i int) []byte { return out[i] })
}

// askScratch starts a read of shard i into a free region of the scratch memory, if there is one.
func (f *fetch) askScratch(i int) bool {
	regions := f.scratch
	if direct := f.reads[i].direct; direct != nil {
		regions = [][]byte{direct}
	}
	for _, region := range regions {
		taken := slices.ContainsFunc(f.reads, func(r shardRead) bool {
			return (r.state == readOpen || r.state == readGood) && &r.data[0] == &region[0]
		})
		if !taken {
			r := &f.reads[i]
			r.lo = f.lo
			r.hi = f.hi
			r.buf = f.decoding
			r.data = region[:f.size():f.size()]
			f.launch(i)
			return true
		}
	}
	return false
}

// release gives the memory back. Reads that are still open keep theirs until they end.
func (f *fetch) release() { release(&f.main, &f.decoding) }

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
		r.lo = lo / shard.BlockSize * shard.BlockSize
		r.hi = min(length, (hi+shard.BlockSize-1)/shard.BlockSize*shard.BlockSize)
		f.lo, f.hi = min(f.lo, r.lo), max(f.hi, r.hi)
		count++
	}
	return count
}

// start asks the needed shards. Others stand in for those that are missing or on a suspect drive.
func (f *fetch) start() {
	if f.src.g.K == 1 {
		f.more()
		return
	}
	now := time.Now()
	healthy := true
	for i := range int(f.src.g.K) {
		if f.reads[i].needed && f.rank(i, now) > rankGood {
			healthy = false
		}
	}
	if healthy && f.startWithLocalParity(now) {
		return
	}
	region := 0
	for i := range f.reads {
		r := &f.reads[i]
		if !r.needed {
			continue
		}
		if healthy {
			f.ask(i, f.main, region, r.lo, r.hi)
		} else if f.rank(i, now) <= rankGood {
			f.ask(i, f.main, region, f.lo, f.hi)
		}
		region++
	}
	if !healthy {
		f.more()
	}
}

func (f *fetch) rank(i int, now time.Time) int {
	rank := f.r.rank(f.src, f.reads[i].at, now)
	if f.rebuild != nil {
		return f.rebuild.rank(f.reads[i].at, rank, now)
	}
	return rank
}

// ask starts a read of shard i's bytes [lo, hi) into a region of a buffer.
func (f *fetch) ask(i int, buf *blob.Buffer, region int, lo, hi int64) {
	r := &f.reads[i]
	if r.state == readGood {
		r.narrow, r.narrowLo = r.data, r.lo
	}
	r.lo, r.hi = lo, hi
	r.buf, r.data = buf, f.region(buf, region)[lo-f.lo:hi-f.lo:hi-f.lo]
	f.launch(i)
}

// launch starts shard i's read on its present drive.
func (f *fetch) launch(i int) {
	r := &f.reads[i]
	r.state = readOpen
	r.late = false
	r.began = time.Now()
	r.due = r.began.Add(f.hedgeDelay(r.at))
	f.open++
	r.buf.Retain()
	go f.read(i, r.at, r.buf, r.lo, f.pinnable(r), r.data, r.began)
}

// run takes results in until the window can be had, or cannot.
func (f *fetch) run(parent context.Context) error {
	began := time.Now()
	deadline := began.Add(f.r.ReadTimeout)
	timer := time.NewTimer(f.r.ReadTimeout)
	defer timer.Stop()
	for !f.complete() {
		if f.open == 0 && !f.more() {
			return f.failure("")
		}
		if f.salvageable() && !f.awaiting() && !f.more() { // salvage may not need the late drive
			return f.failure("")
		}
		now := time.Now()
		if deadline = f.extend(began, deadline); !now.Before(deadline) && len(f.results) == 0 {
			return f.failure(fmt.Sprintf(" within %s", deadline.Sub(began).Round(time.Millisecond)))
		}
		timer.Reset(min(f.nextLate(now), deadline.Sub(now)))
		select {
		case res := <-f.results:
			deadline = f.extend(began, deadline) // leaves time to replace a read that has failed
			f.handle(res)
		case <-timer.C:
			if f.markLate(began, time.Now()) {
				f.more()
			}
		case <-parent.Done():
			return blob.Ended(parent, "blob.read")
		}
	}
	return nil
}

// awaiting reports whether a read is open that is not late.
func (f *fetch) awaiting() bool {
	return slices.ContainsFunc(f.reads, func(r shardRead) bool { return r.state == readOpen && !r.late })
}

// whole reports whether a shard was asked for all that decoding needs.
func (f *fetch) whole(r *shardRead) bool { return r.lo == f.lo && r.hi == f.hi }

// missing reports whether a needed shard is not at hand.
func (f *fetch) missing() bool {
	for i := range f.reads {
		if r := &f.reads[i]; r.needed && !r.served() {
			return true
		}
	}
	return false
}

// complete reports whether all needed shards are good, or k shards from which they can be decoded.
func (f *fetch) complete() bool {
	good := 0
	for i := range f.reads {
		if r := &f.reads[i]; r.state == readGood && f.whole(r) {
			good++
		}
	}
	return good >= int(f.src.g.K) || !f.missing()
}

// handle takes one result in and asks for more where it failed.
func (f *fetch) handle(res readResult) {
	f.open--
	r := &f.reads[res.i]
	t := r.at
	if res.err == nil {
		if f.rebuild == nil { // its latencies must not change when downloads hedge
			f.recordSuccess(res)
		}
		r.state, r.late = readGood, false
		if f.degraded {
			f.more() // what it got may be too narrow to decode from
		}
		return
	}
	r.state = readBad
	r.err = res.err
	r.corrupt = r.corrupt || oerr.IsCorrupt(res.err)
	r.unknown = r.unknown || !blob.IsAnswer(res.err)
	if f.rebuild == nil { // a rebuild keeps its own record
		t.Health.RecordFailure(res.err, time.Now())
		if t.Damaged(res.err) && f.src.Blob.Missing>>res.i&1 == 0 {
			f.r.OnDamage(f.src, t, res.err)
		}
	}
	if t.Next != nil { // the slot is moving
		r.state, r.at = readIdle, t.Next
		if f.salvaging() || f.rank(res.i, time.Now()) <= rankGood {
			f.launch(res.i)
			if !f.degraded {
				return
			}
		}
	}
	f.more()
}

// more asks further shards, best first, until k are coming. It reports whether it asked any.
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
		if rank < bestRank || (rank == bestRank && r.turn < f.reads[best].turn) {
			best, bestRank = i, rank
		}
	}
	if best < 0 {
		return false
	}
	if f.scratch != nil {
		return f.askScratch(best)
	}
	buf, region := f.main, 0
	r := &f.reads[best]
	if f.src.g.K == 1 && !f.beingRead(f.main) {
		// Any shard is the body: one at a time takes the only region.
	} else if r.needed && r.state == readIdle && r.narrow == nil && f.src.g.K > 1 {
		region = f.mainRegion(best)
	} else if err := f.takeDecoding(); err != nil {
		return false
	} else {
		buf, region = f.decoding, best
	}
	f.ask(best, buf, region, f.lo, f.hi)
	return true
}

// beingRead reports whether a read is open that may write to buf.
func (f *fetch) beingRead(buf *blob.Buffer) bool {
	return slices.ContainsFunc(f.reads, func(r shardRead) bool { return r.state == readOpen && r.buf == buf })
}

// bytes are one piece of the window, which has been read or decoded.
func (f *fetch) bytes(p erasure.Piece) []byte {
	r := &f.reads[p.Shard]
	data, lo := r.data, r.lo
	if r.narrow != nil {
		data, lo = r.narrow, r.narrowLo
	}
	at := int(p.ShardOff - lo)
	return data[at : at+p.Len]
}

// failure says what became of each shard. within names the time limit, if that was the cause.
func (f *fetch) failure(within string) error {
	good := 0
	text, asked := make([]error, len(f.reads)), make([]blob.Target, len(f.reads))
	for i := range f.reads {
		asked[i] = *f.reads[i].at
		switch r := &f.reads[i]; r.state {
		case readGood:
			good++
		case readBad:
			text[i] = r.err
		case readOpen:
			text[i] = blob.ErrNoAnswer
		}
	}
	if f.scratch != nil {
		within = fmt.Sprintf(" at offset %d%s", f.lo, within)
	}
	return oerr.Errorf("blob.read", oerr.Unavailable, "blob %s: %d shards readable%s, expected %d: %w",
		f.src.Blob.ID, good, within, f.src.g.K, blob.ShardErrors(asked, text))
}
