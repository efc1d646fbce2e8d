package membership

import (
	"sync"
	"time"
)

// Joins with unknown tokens that are looked at: so many at once, and one more each time. Starting values.
const (
	strangerBurst = 16
	strangerEvery = time.Second
)

// allowance bounds how often something is done for strangers. The zero value allows strangerBurst at once.
type allowance struct {
	mu struct {
		sync.Mutex
		full time.Time // when all that was used has come back
	}
}

// allow uses one up, unless there is none at this time.
func (a *allowance) allow(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	full := a.mu.full
	if full.Before(now) {
		full = now
	}
	full = full.Add(strangerEvery)
	if full.Sub(now) > strangerBurst*strangerEvery {
		return false
	}
	a.mu.full = full
	return true
}
