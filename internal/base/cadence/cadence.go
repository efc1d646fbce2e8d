// Package cadence lets the periodic tasks of a process wake up together.
//
// Waking an idle Go process takes several context switches, which cost more than most periodic
// tasks do. Twenty tasks that each pause for a second wake it twenty times a second. If each pauses
// until the next full second of a common clock, they wake it once.
//
// That clock is monotonic, and has a random phase in each process. The wall clock would make all
// nodes act at the same moment, so that Raft followers would campaign together and split the vote.
//
// Invariant: no wait is longer than its period, so no task notices anything later than without
// this package. All functions are safe for concurrent use.
package cadence

import (
	"math/rand/v2"
	"time"
)

// origin is the zero of the common clock. It never changes.
var origin = func() time.Time { return time.Now().Add(-rand.N(time.Minute)) }()

// Next returns the time until the next multiple of period. It replaces a ticker.
func Next(period time.Duration) time.Duration { return next(time.Since(origin), period) }

// Align shortens the pause between two rounds of a task by up to a quarter. After at most four
// quick rounds, the task runs at the multiples of pause.
func Align(pause time.Duration) time.Duration { return align(time.Since(origin), pause) }

func next(now, period time.Duration) time.Duration {
	if period <= 0 || now < 0 { // only the simulated clock of a test is before the origin
		return period
	}
	return period - now%period
}

func align(now, pause time.Duration) time.Duration { return max(next(now, pause), pause-pause/4) }
