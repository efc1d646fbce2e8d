package object

import (
	"time"
)

// startWithLocalParity starts a healthy read of whole stripes with this node's parity shard in place of one remote data shard.
// Decoding a cell costs much less than receiving it over TCP. It reports false, having started nothing, if that does not apply.
//
// The skipped shard stays idle with its region unused. If any read fails or is late, the fetch therefore asks for it as usual.
func (f *fetch) startWithLocalParity(now time.Time) bool {
	k := int(f.src.g.K)
	parity := f.localParity(now)
	if parity < 0 {
		return false
	}
	for i := range k {
		// Decoding needs the same range of k shards. Reading more than the client asked for would cancel the gain.
		if r := &f.reads[i]; !r.needed || !f.whole(r) {
			return false
		}
	}
	skip := f.remoteDataShard(parity)
	if skip < 0 || !f.takeParityBuffer() {
		return false
	}
	for i := range k {
		if i != skip {
			f.ask(i, f.main, i, f.lo, f.hi)
		}
	}
	f.ask(parity, f.parity, 0, f.lo, f.hi)
	return true
}

// localParity returns the index of a healthy parity shard on this node, or -1.
func (f *fetch) localParity(now time.Time) int {
	for i := int(f.src.g.K); i < len(f.reads); i++ {
		if f.reads[i].at.node == f.e.cfg.Node && f.rank(i, now) <= rankGood {
			return i
		}
	}
	return -1
}

// remoteDataShard returns the index of a data shard that would arrive over TCP, or -1. RDMA costs less than decoding.
// The choice is the same for all windows of a blob, so that drives read sequentially, and it differs between parity shards.
func (f *fetch) remoteDataShard(parity int) int {
	k := int(f.src.g.K)
	id := f.src.blob.ID
	first := int(id[len(id)-1]) + parity // the first bytes have chosen the placement group
	for n := range k {
		i := (first + n) % k
		if _, transport := f.e.d.Dialer.Endpoint(f.reads[i].at.node, uint64(f.src.g.ShardLen())); transport == "tcp" {
			return i
		}
	}
	return -1
}

// takeParityBuffer gets memory for the local parity shard without waiting, and only while there is plenty.
func (f *fetch) takeParityBuffer() bool {
	gate := f.e.admit.read
	if gate.scarce() {
		return false
	}
	l := gate.bulk.try(callerOf(f.ctx), poolClass(f.size()))
	if l == nil {
		return false
	}
	var err error
	if l.buf, err = f.e.d.Pool.Get(f.ctx, f.size()); err != nil {
		l.release()
		return false
	}
	f.parity = l
	return true
}

// dropParity releases the local parity shard's memory. A read that is still open keeps it until it ends.
func (f *fetch) dropParity() {
	if f.parity != nil {
		f.parity.release()
		f.parity = nil
	}
}
