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
	"sync"
	"time"

	"objstore/internal/crc32c"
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

// Table holds one gateway's leases, at most one for each admitted request. The zero value is ready.
type Table struct {
	mu struct {
		sync.Mutex
		leases map[*Lease]struct{}
	}
}

// Lease keeps the blobs of one read.
type Lease struct {
	table *Table
	key   string

	// Guarded by table.mu.
	pending  bool          // the lookup is in flight, so any blob of key may be its result
	resolved chan struct{} // closed when the lookup ends; nil unless an answer waits for that
	blobs    []ident.ID
}

// Acquire starts a lease. Call it before looking up key, and call Release when the read has ended.
func (t *Table) Acquire(key string) *Lease {
	l := &Lease{table: t, key: key, pending: true}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.leases == nil {
		t.mu.leases = map[*Lease]struct{}{}
	}
	t.mu.leases[l] = struct{}{}
	return l
}

// Hold narrows the lease to the blobs that the lookup returned. The caller must not change blobs afterwards.
func (l *Lease) Hold(blobs []ident.ID) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	l.resolveLocked(blobs)
}

// Release ends the lease. It is idempotent.
func (l *Lease) Release() {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	l.resolveLocked(nil)
	delete(l.table.mu.leases, l)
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
	leases, lookups := t.snapshot(keys)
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
		t.mu.Lock()
		pending, ids := l.pending, l.blobs
		t.mu.Unlock()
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
func (t *Table) snapshot(keys map[uint32]bool) (leases []*Lease, lookups []chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for l := range t.mu.leases {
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
