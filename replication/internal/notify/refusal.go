package notify

import (
	"errors"
	"maps"
	"sync"
	"time"

	"objstore/replication/internal/delivery"
)

const (
	giveUpAfter    = time.Minute
	maxRefusedKeys = 256 // beyond this, those that were given up are forgotten
)

// refusals decides when a subscription gives an event up.
//
// An event that is refused for ever holds the cursor, and enough of them fill the scanner's window
// and stop the whole bucket. But a broken receiver may refuse everything, and must find its events
// again after the repair.
//
// Invariant: an event is given up only if the receiver has called its key's events invalid for
// giveUpAfter, and has accepted a later event. The scanner counts it as missed.
type refusals struct {
	mu       sync.Mutex
	accepted uint64 // the highest position
	keys     map[string]refusal
}

type refusal struct {
	since   time.Time
	givenUp bool // the key is remembered so that its next events do not each wait again
}

// record notes the outcome of an attempt, and reports whether to give the event up.
func (r *refusals) record(key string, position uint64, err error, now time.Time) (giveUp bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		r.accepted = max(r.accepted, position)
	}
	if !errors.Is(err, delivery.ErrInvalid) {
		delete(r.keys, key)
		return false
	}
	k, known := r.keys[key]
	if !known {
		k.since = now
		if len(r.keys) >= maxRefusedKeys {
			maps.DeleteFunc(r.keys, func(_ string, k refusal) bool { return k.givenUp })
		}
	}
	k.givenUp = r.accepted > position && now.Sub(k.since) >= giveUpAfter
	r.keys[key] = k
	return k.givenUp
}

func newRefusals() *refusals { return &refusals{keys: map[string]refusal{}} }
