package console

import (
	"maps"
	"net/netip"
	"sync"
	"time"
)

// A client may fail failureBurst times at once, and then once in every failureInterval.
const (
	failureBurst    = 5
	failureInterval = 12 * time.Second
	maxClients      = 4096 // that are tracked separately; all others share one allowance
)

// limiter limits failed sign-ins by client address, with the generic cell rate algorithm. It does not count by access key,
// because anyone could then lock a user out.
type limiter struct {
	mu struct {
		sync.Mutex
		recovered map[netip.Prefix]time.Time // when each client has its whole allowance again
	}
}

func newLimiter() *limiter {
	l := &limiter{}
	l.mu.recovered = map[netip.Prefix]time.Time{}
	return l
}

// take charges a client for one failure before the attempt, so that parallel attempts count too. It returns a function that
// undoes the charge, or how long the client must wait.
func (l *limiter) take(addr netip.Addr, now time.Time) (refund func(), wait time.Duration) {
	client, _ := addr.Prefix(min(addr.BitLen(), 64)) // an IPv6 host can choose among a whole /64
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.mu.recovered[client]; !known && len(l.mu.recovered) >= maxClients {
		maps.DeleteFunc(l.mu.recovered, func(_ netip.Prefix, t time.Time) bool { return !t.After(now) })
		if len(l.mu.recovered) >= maxClients {
			client = netip.Prefix{}
		}
	}
	debt := max(l.mu.recovered[client].Sub(now), 0) + failureInterval
	if wait := debt - failureBurst*failureInterval; wait > 0 {
		return nil, wait
	}
	l.mu.recovered[client] = now.Add(debt)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if t, ok := l.mu.recovered[client]; ok {
			l.mu.recovered[client] = t.Add(-failureInterval)
		}
	}, 0
}
