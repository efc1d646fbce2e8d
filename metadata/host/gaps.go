package host

import (
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	minGapSteps = 32 // dead entries that one read must have stepped over to start a gap
	maxGaps     = 32 // of one replica
)

// gaps lists key ranges of one replica that are known to have no rows.
//
// Until a compaction, Pebble steps over every tombstone before the first live row of a scan, and
// over every earlier write of a deleted row. Removing a key's versions one by one repeats those
// steps for each version, which costs the square of their number. Apply therefore remembers the
// ranges that were expensive to find empty, and later reads skip them.
//
// The invariant: no row of the replica is in a gap. Every Set splits the gap that it falls into. A
// gap changes no result, so each replica keeps its own, and may forget them at any time.
//
// A list is sorted, its gaps do not touch, and it is never changed in place.
type gaps []gap

// gap is the range [lower, upper) of store keys. An empty one marks a row that is often deleted.
type gap struct{ lower, upper string }

// touching returns the index of the gap with lower <= key <= upper.
func (g gaps) touching(key []byte) (int, bool) {
	i := sort.Search(len(g), func(i int) bool { return g[i].upper >= string(key) })
	return i, i < len(g) && g[i].lower <= string(key)
}

func (g gaps) contains(key []byte) bool {
	i, ok := g.touching(key)
	return ok && string(key) < g[i].upper
}

// trim removes the gaps at both ends of a scan's range.
func (g gaps) trim(lower, upper []byte) (from, to []byte) {
	if i, ok := g.touching(lower); ok {
		lower = []byte(min(g[i].upper, string(upper)))
	}
	if i, ok := g.touching(upper); ok {
		upper = []byte(max(g[i].lower, string(lower)))
	}
	return lower, upper
}

// foundEmpty records that [lower, upper) has no rows, if that took many steps or extends a gap.
func (g gaps) foundEmpty(lower, upper []byte, steps int) gaps {
	i, extends := g.touching(lower)
	if (!extends && steps < minGapSteps) || (extends && string(upper) <= g[i].upper) {
		return g
	}
	merged, end := gap{string(lower), string(upper)}, i
	for ; end < len(g) && g[end].lower <= merged.upper; end++ {
		merged = gap{min(merged.lower, g[end].lower), max(merged.upper, g[end].upper)}
	}
	return g.replace(i, end, merged)
}

// foundAbsent is foundEmpty for one row. It may write to key's spare capacity.
func (g gaps) foundAbsent(key []byte, steps int) gaps {
	if len(g) == 0 && steps < minGapSteps {
		return g
	}
	return g.foundEmpty(key, append(key, 0), steps)
}

// written records that a row exists.
func (g gaps) written(key []byte) gaps {
	i, ok := g.touching(key)
	if !ok || string(key) == g[i].upper {
		return g
	}
	before, after := gap{g[i].lower, string(key)}, gap{string(key) + "\x00", g[i].upper}
	if after.lower == after.upper {
		return g.replace(i, i+1, before)
	}
	return g.replace(i, i+1, before, after)
}

// replace returns a copy with g[i:end] replaced. A full list forgets a random gap.
func (g gaps) replace(i, end int, with ...gap) gaps {
	next := slices.Concat(g[:i], with, g[end:])
	if len(next) > maxGaps {
		drop := rand.IntN(len(next))
		return slices.Delete(next, drop, drop+1)
	}
	return next
}

// gapsDuring returns the gaps that hold for a snapshot which acquire takes. There are none if a
// commit overlaps the call, because the snapshot may be from before or after it.
func (s *replicaShared) gapsDuring(acquire func()) gaps {
	known := s.gaps.Load()
	acquire()
	if known == nil || known != s.gaps.Load() {
		return nil
	}
	return *known
}

// costOf returns how many entries, live or dead, an iterator has stepped over, and for how long it has read files.
func costOf(it *pebble.Iterator) (steps int, inFiles time.Duration) {
	stats := it.Stats()
	return stats.ForwardStepCount[pebble.InternalIterCall], stats.InternalStats.BlockReadDuration
}
