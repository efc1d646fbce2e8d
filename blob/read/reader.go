// Package read turns shards back into a blob's bytes, for downloads and for repair.
//
// The unit of reading is the window, a run of a blob's body. A fetch reads the blocks of one window
// from the data shards and verifies them. It turns to other shards for what is bad, missing or
// late, and decodes. Nothing else in the store decodes stored data. A Reader is safe for concurrent
// use; what it returns belongs to one goroutine.
//
// Fetching each window on demand would leave a fast port idle, queue the readers of a hot blob at
// its k drives, and add hedges to an overload. So a gateway reads ahead, shares windows and rations
// hedges. All three use only the memory that it has for reads anyway. A cache with memory of its
// own would have to be pinned and registered too, and other reads could not use it.
//
//	download.go   one client's windows, and its pace; readahead.go: which are fetched early
//	outbox.go     a Filter's output, which is made on several cores while it is sent
//	window.go     the sizes of windows; cache.go: windows that readers share
//	fetch.go      which shards are read for one window or range; shardread.go: one read
//	hedge.go      late reads; localparity.go: this node's parity in place of a remote shard
//	decode.go     reconstruction of unread shards; salvage.go: scattered damage
//	rebuild.go    a whole shard, for repair and moves; verified.go: a whole body, for re-encoding
//	rebuildpool.go  the buffers of rebuilds
//	unmapped.go   shards that a recovery has found without the map
//	slice.go      small ranges that share a buffer; slicefill.go: their reads, node by node
//	place.go      bytes that storage nodes write to the client; placebatch.go: their messages
//	unplaced.go   what the gateway sends instead; placehedge.go: late placements
//	recent.go     which placed bytes are hot
package read

import (
	"context"
	"time"

	"objstore/blob"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// Config is a Reader's limits and dependencies. object.Config describes the limits.
type Config struct {
	HedgeMin, HedgeMax, HedgeCold         time.Duration
	ReadTimeout, AdmitTimeout, WindowTime time.Duration
	CacheBytes                            int64

	Drives *blob.Drives
	// Windows is the memory for bytes on their way to clients. Decoding holds the other shards'
	// blocks. A fetch may wait for the second while it holds the first, but never the reverse.
	Windows, Decoding *blob.Memory
	// OnDamage is told of a shard that its drive says is missing or corrupt. It must not block.
	OnDamage func(src *Source, t *blob.Target, err error)
}

// Reader reads blobs.
type Reader struct {
	Config
	hedges hedgeBudget
	cache  *windowCache
	recent *recentRuns
}

// New returns a Reader, which takes over cfg.Windows.Reclaim.
func New(cfg Config) *Reader {
	r := &Reader{Config: cfg, cache: newWindowCache(max(cfg.CacheBytes, 0), cfg.Windows)}
	r.recent = newRecentRuns(min(r.cache.limit, cfg.Windows.Bulk.Capacity()))
	cfg.Windows.Pool.LimitPins(cfg.Windows.Bulk.Capacity() / 4 * 3) // drives read only into windows
	return r
}

// Close empties the cache.
func (r *Reader) Close() { r.cache.close() }

// Owner is what a blob belongs to. The Reader only passes it on to Config.OnDamage.
type Owner struct {
	Bucket, Key string
	Version     ident.ID
}

// Source is a blob to read. It does not change, so any number of fetches may share it.
type Source struct {
	Owner
	Blob    *metadata.Blob
	Ranged  bool // only a part of the blob is wanted; set it before the first read
	g       erasure.Geometry
	codec   *erasure.Codec
	targets []blob.Target // as of Open, without moves
}

// Extent is a run of a blob's body bytes.
type Extent struct {
	Source *Source
	Off, N int64
	At     int64 // the position in the response, for Place

	hot bool // the bytes were placed lately, which counts as the first use of their windows
}

// skip removes the first n bytes.
func (x *Extent) skip(n int64) {
	x.Off += n
	x.At += n
	x.N -= n
}

// Extents returns the next extent of a read, or the zero Extent whenever it has none.
type Extents func(ctx context.Context) (Extent, error)

// Open prepares a blob for reading. It asks no drive.
func (r *Reader) Open(ctx context.Context, b *metadata.Blob, owner Owner) (*Source, error) {
	g, err := erasure.StoredGeometry(erasure.Profile{K: b.K, M: b.M}, b.Size, b.CellSize)
	if err != nil {
		return nil, oerr.E("blob.read", oerr.Corrupt, err)
	}
	src := &Source{Owner: owner, Blob: b, g: g}
	if src.codec, err = r.Drives.Codecs.Get(g.Profile); err != nil {
		return nil, oerr.E("blob.read", oerr.Internal, err)
	}
	if src.targets, err = r.Drives.Targets(r.Drives.Cluster.View(), b.PG, b.ID, g.N()); err == nil {
		return src, nil
	}
	v, err := r.Drives.Sync(ctx) // this node's view may be older than the blob
	if err == nil {
		src.targets, err = r.Drives.Targets(v, b.PG, b.ID, g.N())
	}
	return src, err
}

// holders is Drives.Holders by the present view. Without moves or a new map it allocates nothing,
// so do not change the result.
func (r *Reader) holders(src *Source) []blob.Target {
	v, pg := r.Drives.Cluster.View(), int(src.Blob.PG)
	if pg < len(v.PGs) && (v.Epoch != src.targets[0].Ref.Epoch || len(v.PGs[pg].Moves) > 0) {
		if holders, err := r.Drives.Holders(v, src.Blob); err == nil {
			return holders
		}
	}
	return src.targets
}

// Ranks of shards, in the order in which they are asked.
const (
	rankLocal = iota // only where any shard will do
	rankGood
	rankSuspect // its drive failed or was slow lately, or its node seems dead
	rankMissing // it had no durable acknowledgement at the commit
	rankLast    // the working holders of its slot did not have it
	ranks
)

func (r *Reader) rank(src *Source, t *blob.Target, now time.Time) int {
	switch {
	case t.LastResort:
		return rankLast
	case src.Blob.Missing>>t.Ref.Index&1 == 1:
		return rankMissing
	case !t.Prompt(now):
		return rankSuspect
	case src.g.K == 1 && t.Node == r.Drives.Self:
		return rankLocal
	}
	return rankGood
}

// healthyHolder returns the drive to ask for data shard i without a fetch, or nil. With one data
// shard, every shard is a copy of it.
func (r *Reader) healthyHolder(src *Source, holders []blob.Target, i int, now time.Time) (best *blob.Target) {
	if src.g.K > 1 {
		holders = holders[i:][:1]
	}
	bestRank := rankSuspect
	for i := range holders {
		if rank := r.rank(src, &holders[i], now); rank < bestRank {
			best, bestRank = &holders[i], rank
		}
	}
	return best
}

// mapRetries is how often a failed window is read again. Each retry needs a newer map.
const mapRetries = 3

// withNewestMap calls read, which fills one window, and salvages that window if it has scattered
// damage. Drives accept an old map after a move, so the only sign of one is that too few shards are
// found. read is then called again.
func (r *Reader) withNewestMap(ctx context.Context, read func() (*fetch, error)) (*fetch, error) {
	for try := 0; ; try++ {
		f, err := read()
		if f != nil && oerr.Is(err, oerr.Unavailable) && f.salvageable() {
			f, err = r.salvage(ctx, f.src, f.win)
		}
		if f == nil || try == mapRetries || !oerr.Is(err, oerr.Unavailable) || !r.hasNewerMap(ctx, f.epoch) {
			return f, err
		}
	}
}

func (r *Reader) hasNewerMap(ctx context.Context, epoch uint64) bool {
	if r.Drives.Cluster.View().Epoch > epoch {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, r.ReadTimeout)
	defer cancel()
	v, err := r.Drives.Sync(ctx)
	return err == nil && v.Epoch > epoch
}
