package repair

import (
	"cmp"
	"time"
)

// An orphan pass looks up every shard. At 8+4, that takes 4 minutes for a million objects, but 67
// hours for a billion. Orphans are rare, so a large cluster should not spend most of its time on the
// search, while a small one should get its space back within a day. The pause between two passes
// therefore grows with the number of shards, from a day up to the scrub's interval.

const (
	// orphanRestFactor is the pause as a multiple of the time that a pass needs for its lookups.
	orphanRestFactor = 24
	// orphanIntervalWithoutScrub is the longest pause if the scrub is off.
	orphanIntervalWithoutScrub = 7 * 24 * time.Hour
)

// orphanInterval returns the time from the end of a drive's orphan pass to the start of its next.
func (w *Worker) orphanInterval() time.Duration {
	var shards int64
	if w.deps.LocalDrives != nil {
		for _, d := range w.deps.LocalDrives() {
			shards = max(shards, d.Shards)
		}
	}
	lookups := shards * int64(len(w.deps.Source.View().Drives))
	pass := time.Duration(lookups/maxOrphanLookups) * time.Second
	longest := cmp.Or(w.cfg.VerifyInterval, orphanIntervalWithoutScrub)
	return min(max(orphanRestFactor*pass, orphansEvery), longest)
}
