package md5batch

import "time"

const activityPeriod = time.Second

// activity counts the streams that started or wrote in this period or the one before. It holds no
// reference to them, so a stalled or abandoned stream drops out by itself.
type activity struct {
	start             time.Time
	period            int64 // from 1
	current, previous counts
}

// counts describes one period.
type counts struct {
	streams int // that were last active in it
	writes  int // the most that were in progress at once
}

func (a *activity) advance() {
	period := 1 + int64(time.Since(a.start)/activityPeriod)
	if period == a.period+1 {
		a.current, a.previous = counts{}, a.current
	} else if period != a.period {
		a.current, a.previous = counts{}, counts{}
	}
	a.period = period
}

func (a *activity) count() int {
	a.advance()
	return a.current.streams + a.previous.streams
}

func (a *activity) noteWrites(n int) { a.current.writes = max(a.current.writes, n) }

func (a *activity) peakWrites() int { return max(a.current.writes, a.previous.writes) }

func (a *activity) touch(h *Hash) {
	a.advance()
	a.remove(h)
	h.period = a.period
	a.current.streams++
}

func (a *activity) remove(h *Hash) {
	switch h.period {
	case 0:
	case a.period:
		a.current.streams--
	case a.period - 1:
		a.previous.streams--
	}
	h.period = 0
}
