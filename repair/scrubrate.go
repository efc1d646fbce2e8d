package repair

import (
	"cmp"
	"fmt"
	"time"

	"objstore/shard"
	"objstore/shard/store"
)

// A fixed rate would scrub a small drive in minutes and a large one in weeks. Unless the operator
// sets one, the rate follows from the bytes on the cluster's fullest drive and from the interval.
const (
	scrubHeadroom = 2 // a page's shards are not spread evenly, so no drive is read all the time
	minScrubRate  = 32 << 20
	maxScrubRate  = 1 << 30   // the scrub does not yield to clients
	leastScrubLag = time.Hour // a shorter pass is never called late
)

// scrubBytes returns what a pass costs on the fullest of the drives, at most.
func scrubBytes(drives []store.Status) (most int64) {
	for _, d := range drives {
		most = max(most, d.Used+d.Shards*shard.BlockSize)
	}
	return most
}

// scrubRate returns the bytes per second that the scrub reads from each drive; 0 is no limit.
func (w *Worker) scrubRate() float64 {
	if w.cfg.VerifyRate > 0 || w.deps.LocalDrives == nil {
		return float64(w.cfg.VerifyRate)
	}
	if w.cfg.VerifyInterval == 0 { // the orphan pass still needs a rate
		return minScrubRate
	}
	needed := float64(w.scrubBytes.Load()) / w.cfg.VerifyInterval.Seconds()
	return min(max(scrubHeadroom*needed, minScrubRate), maxScrubRate)
}

// ScrubWarning says why the scrub does not keep its interval, or is empty if it does.
func (w *Worker) ScrubWarning() string {
	if w.cfg.VerifyInterval == 0 {
		return ""
	}
	limit := max(w.cfg.VerifyInterval, leastScrubLag)
	if w.deps.LocalDrives != nil {
		rate := float64(cmp.Or(w.cfg.VerifyRate, maxScrubRate))
		seconds := float64(scrubBytes(w.deps.LocalDrives())) / rate
		if seconds > limit.Seconds() {
			return fmt.Sprintf("at its highest rate, a pass takes %.1f hours", seconds/time.Hour.Seconds())
		}
	}
	var longest time.Duration
	w.scrubbers.each(func(s *scrubber) { longest = max(longest, s.passTime()) })
	if longest > limit {
		return fmt.Sprintf("a pass has taken %.1f hours", longest.Hours())
	}
	return ""
}

// passTime returns how long this leader has worked on the running pass, or on the last if that took
// longer. It leaves out earlier terms, because other nodes have scrubbed the group in between.
func (s *scrubber) passTime() time.Duration {
	c := s.w.deps.Cursors.Load(s.name())
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(c.After) == 0 {
		return s.mu.worked
	}
	return max(s.mu.worked, min(time.Since(c.Began), time.Since(s.elected)))
}
