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
	maxClients      = 4096 // that are tracked separately; all others share one allowance for each user
)

// client is whom a failed sign-in counts against. By user alone, anyone could lock a user out. By
// address alone, one user's mistakes would lock out everyone behind the same proxy or tunnel.
type client struct {
	network netip.Prefix
	user    string // the ID of the key's user, or "" for all keys that are not valid
}

// limiter limits failed sign-ins, with the generic cell rate algorithm.
type limiter struct {
	mu struct {
		sync.Mutex
		recovered map[client]time.Time // when each client has its whole allowance again
	}
}

func newLimiter() *limiter {
	l := &limiter{}
	l.mu.recovered = map[client]time.Time{}
	return l
}

// admit records an attempt, or returns how long the client must wait. The wait does not depend on
// whether the attempt failed, so a client over its limit learns nothing about the secret.
func (l *limiter) admit(addr netip.Addr, user string, failed bool, now time.Time) time.Duration {
	network, _ := addr.Prefix(min(addr.BitLen(), 64)) // an IPv6 host can choose among a whole /64
	who := client{network, user}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.mu.recovered[who]; !known && len(l.mu.recovered) >= maxClients {
		maps.DeleteFunc(l.mu.recovered, func(_ client, t time.Time) bool { return !t.After(now) })
		if len(l.mu.recovered) >= maxClients {
			who.network = netip.Prefix{}
		}
	}
	debt := max(l.mu.recovered[who].Sub(now), 0) + failureInterval
	if wait := debt - failureBurst*failureInterval; wait > 0 {
		return wait
	}
	if failed {
		l.mu.recovered[who] = now.Add(debt)
	}
	return 0
}
