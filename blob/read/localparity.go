package read

import "time"

// startWithLocalParity starts a healthy read of whole stripes with this node's parity shard in place
// of one remote data shard. Decoding a cell costs much less than receiving it over TCP. It reports
// false, having started nothing, if that does not apply.
//
// The skipped shard stays idle, so the fetch asks for it as usual if any read fails or is late.
func (f *fetch) startWithLocalParity(now time.Time) bool {
	k := int(f.src.g.K)
	parity := f.localParity(now)
	if parity < 0 {
		return false
	}
	for i := range k {
		// Decoding needs one range of k shards. Reading more than was asked for cancels the gain.
		if r := &f.reads[i]; !r.needed || !f.whole(r) {
			return false
		}
	}
	skip := f.remoteDataShard(parity)
	if skip < 0 {
		return false
	}
	if f.parity = f.r.Windows.TryGetSpare(f.ctx, f.size()); f.parity == nil {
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
		if f.reads[i].at.Node == f.r.Drives.Self && f.rank(i, now) <= rankGood {
			return i
		}
	}
	return -1
}

// remoteDataShard returns the index of a data shard that would arrive over TCP, or -1. RDMA costs
// less than decoding. The choice is the same for all windows of a blob, so that drives read
// sequentially, and it differs between parity shards.
func (f *fetch) remoteDataShard(parity int) int {
	k := int(f.src.g.K)
	id := f.src.Blob.ID
	first := int(id[len(id)-1]) + parity // the first bytes have chosen the placement group
	for n := range k {
		i := (first + n) % k
		_, transport := f.r.Drives.Dialer.Endpoint(f.reads[i].at.Node, uint64(f.src.dialLength(f.size())))
		if transport == "tcp" {
			return i
		}
	}
	return -1
}
