package forwarded

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Cause says why a policy condition could not judge the client. Nodes exchange these values.
type Cause string

// The causes.
const (
	Untrusted    Cause = "untrusted"      // the condition judged a peer that claims to be a proxy
	NoAddress    Cause = "no_address"     // a trusted proxy stated no address
	NoScheme     Cause = "no_scheme"      // a trusted proxy stated no scheme
	NoTLSVersion Cause = "no_tls_version" // the condition asked for the TLS version behind a trusted proxy
)

const (
	// WarningLifetime is how long a warning outlasts its last request.
	WarningLifetime = 10 * time.Minute

	trackedPeers  = 32 // for each cause
	reportedPeers = 3  // for each cause
)

// Warning is a peer whose requests a policy condition could not judge properly.
type Warning struct {
	Cause    Cause      `json:"cause"`
	Peer     netip.Addr `json:"peer"`
	Requests int64      `json:"requests"` // counts each condition; it only ranks the peers
}

// Warnings returns the current warnings: the busiest few peers of each cause, busiest first.
func (p *Proxies) Warnings() (all []Warning) {
	t, now := &p.warnings, time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for cause := range t.mu.peers {
		peers := t.currentLocked(cause, now)
		slices.SortStableFunc(peers, func(a, b sighting) int { return cmp.Compare(b.requests, a.requests) })
		for _, s := range peers[:min(len(peers), reportedPeers)] {
			all = append(all, Warning{cause, s.peer, s.requests})
		}
	}
	slices.SortStableFunc(all, func(a, b Warning) int { return cmp.Compare(a.Cause, b.Cause) })
	return all
}

// warningTable counts warnings by cause and peer. Anyone can cause one, from any number of addresses.
// So a full table drops its least busy peer, and a real proxy stays.
type warningTable struct {
	mu struct {
		sync.Mutex
		peers map[Cause][]sighting
	}
}

type sighting struct {
	peer     netip.Addr
	requests int64
	last     time.Time
}

func (t *warningTable) add(cause Cause, peer netip.Addr) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.peers == nil {
		t.mu.peers = map[Cause][]sighting{}
	}
	peers, least := t.currentLocked(cause, now), 0
	for i := range peers {
		if peers[i].peer == peer {
			peers[i].requests++
			peers[i].last = now
			return
		}
		if peers[i].requests < peers[least].requests {
			least = i
		}
	}
	if len(peers) == trackedPeers {
		peers = slices.Delete(peers, least, least+1)
	}
	t.mu.peers[cause] = append(peers, sighting{peer, 1, now})
}

// currentLocked drops a cause's expired peers, and returns the others.
func (t *warningTable) currentLocked(cause Cause, now time.Time) []sighting {
	t.mu.peers[cause] = slices.DeleteFunc(t.mu.peers[cause], func(s sighting) bool { return now.Sub(s.last) >= WarningLifetime })
	return t.mu.peers[cause]
}
