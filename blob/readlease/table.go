// Package readlease tracks the blobs that a gateway is reading, so that garbage collection can leave them alone.
//
// A reader takes a Lease before it looks up its key, and adds the blobs that the lookup returns. The collector first
// reads a garbage row and then asks every gateway about the blob. A lookup that starts after the question cannot return
// that blob, and a lookup that started before it is in the Table. No reader is missed.
//
// Leases exist only in memory, because a read ends with its process. A Table is safe for concurrent use.
//
//	table.go  Table and Lease: the gateway's side
//	wire.go   the question and its answer (wire.MethodReadLeases)
package readlease

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"objstore/internal/base/hash/crc32c"
	"objstore/internal/ident"
)

// lookupWait bounds how long an answer waits for lookups in flight. It is well below the collector's call timeout.
const lookupWait = 500 * time.Millisecond

// Blob identifies a blob that the collector wants to delete.
type Blob struct {
	ID      ident.ID
	KeyHash uint32 // HashKey of the object's key
}

// HashKey hashes an object key. A collision only delays a delete.
func HashKey(key string) uint32 { return crc32c.Update(0, []byte(key)) }

// Table holds one gateway's leases, at most one for each key of an admitted request. The zero value is ready.
//
// Every GET locks three times, so leases are spread over stripes. The choice is random, not by key,
// because many clients often read one key. A lease never changes its stripe, so a scan of one stripe
// after the other finds every lease that was acquired before the scan and is still held.
type Table struct {
	stripes [64]stripe
}

type stripe struct {
	mu struct {
		sync.Mutex
		leases map[*Lease]struct{}
	}
	_ [112]byte // keeps the locks on separate cache lines
}

// Lease keeps the blobs of one read.
type Lease struct {
	stripe *stripe
	key    string

	// Guarded by stripe.mu.
	pending  bool          // the lookup is in flight, so any blob of key may be its result
	resolved chan struct{} // closed when the lookup ends; nil unless an answer waits for that
	blobs    []ident.ID
}

// Acquire starts a lease. Call it before looking up key, and call Release when the read has ended.
func (t *Table) Acquire(key string) *Lease {
	s := &t.stripes[rand.IntN(len(t.stripes))]
	l := &Lease{stripe: s, key: key, pending: true}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.leases == nil {
		s.mu.leases = map[*Lease]struct{}{}
	}
	s.mu.leases[l] = struct{}{}
	return l
}

// Hold narrows the lease to the blobs that the lookup returned. The caller must not change blobs afterwards.
func (l *Lease) Hold(blobs []ident.ID) {
	l.stripe.mu.Lock()
	defer l.stripe.mu.Unlock()
	l.resolveLocked(blobs)
}

// Release ends the lease. It is idempotent.
func (l *Lease) Release() {
	l.stripe.mu.Lock()
	defer l.stripe.mu.Unlock()
	l.resolveLocked(nil)
	delete(l.stripe.mu.leases, l)
}

func (l *Lease) resolveLocked(blobs []ident.ID) {
	if l.pending && l.resolved != nil {
		close(l.resolved)
	}
	l.pending, l.blobs = false, blobs
}

// InUse reports which of the blobs may still be read here. The blobs must already be garbage.
//
// It waits briefly for lookups of the same keys. Otherwise a key that is read constantly would always have a lookup in
// flight, and its old versions would never be collected.
func (t *Table) InUse(ctx context.Context, blobs []Blob) []bool {
	held, keys := make(map[ident.ID]bool, len(blobs)), make(map[uint32]bool, len(blobs))
	for _, b := range blobs {
		held[b.ID], keys[b.KeyHash] = false, true
	}
	var leases []*Lease
	var lookups []chan struct{}
	for i := range t.stripes {
		found, pending := t.stripes[i].snapshot(keys)
		leases, lookups = append(leases, found...), append(lookups, pending...)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupWait)
	defer cancel()
	for _, resolved := range lookups {
		select {
		case <-resolved:
		case <-ctx.Done():
		}
	}
	pendingKeys := map[uint32]bool{}
	for _, l := range leases {
		l.stripe.mu.Lock()
		pending, ids := l.pending, l.blobs
		l.stripe.mu.Unlock()
		if pending {
			pendingKeys[HashKey(l.key)] = true
		}
		for _, id := range ids {
			if _, asked := held[id]; asked {
				held[id] = true
			}
		}
	}
	used := make([]bool, len(blobs))
	for i, b := range blobs {
		used[i] = held[b.ID] || pendingKeys[b.KeyHash]
	}
	return used
}

// snapshot returns the leases that may concern these keys, and a channel for each of their lookups in flight.
func (s *stripe) snapshot(keys map[uint32]bool) (leases []*Lease, lookups []chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l := range s.mu.leases {
		if l.pending {
			if !keys[HashKey(l.key)] {
				continue
			}
			if l.resolved == nil {
				l.resolved = make(chan struct{})
			}
			lookups = append(lookups, l.resolved)
		}
		leases = append(leases, l)
	}
	return leases, lookups
}
