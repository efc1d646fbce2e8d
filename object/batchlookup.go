package object

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"objstore/blob"
	"objstore/blob/readlease"
	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const (
	minLookupMemory = 64 << 20  // bytes, for all batches; one user's leave room for the largest
	maxBatchMemory  = 24 << 20  // bytes, for one
	usualFootprint  = 2 << 10   // bytes admitted for each lookup, apart from an inline body
	entryFootprint  = 1 << 10   // bytes for each entry's request and result, here and in the caller
	writerFootprint = 256 << 10 // bytes for the caller's buffer of bodies
	// maxLookupGap is the most unwanted body bytes between two ranges that share a lookup. Otherwise
	// the header and footer of a large object would cost its whole part list.
	maxLookupGap = 32 << 20
)

// batchLookup finds the versions of a batch, and holds their read leases and memory.
type batchLookup struct {
	e        *Engine
	bucket   string
	withBody bool

	lookups []metadata.Lookup       // by key, version and offset, so those of one span are adjacent
	ofEntry []int                   // each entry's index in lookups
	found   []metadata.LookupResult // of the first lookups
	leases  []*readlease.Lease      // one for each lookup, if withBody
	locked  map[int]*lockedVersion  // the encrypted ones among found
	used    int64                   // bytes of memory

	mu      sync.Mutex  // guards the rest after parkLater
	memory  fair.Lease  // of Engine.lookups, or of Engine.waiting once parked
	parking *time.Timer // nil before parkLater
}

// lookUpBatch finds the entries. All entries of one key and version ID get the same version.
func (e *Engine) lookUpBatch(ctx context.Context, bucket string, entries []BatchEntry, withBody bool) (*batchLookup, error) {
	for gap := int64(maxLookupGap); ; gap = math.MaxInt64 { // the second plan cannot be torn
		b := &batchLookup{e: e, bucket: bucket, withBody: withBody}
		b.plan(entries, gap)
		err := b.run(ctx)
		if err == nil && !b.torn() {
			return b, nil
		}
		b.close()
		if err != nil {
			return nil, err
		}
	}
}

// plan makes one lookup for each key and version, and another after each gap of more than maxGap
// bytes between its ranges.
func (b *batchLookup) plan(entries []BatchEntry, maxGap int64) {
	order := make([]int, len(entries))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return compareEntries(&entries[i], &entries[j]) })
	b.ofEntry, b.lookups = make([]int, len(entries)), make([]metadata.Lookup, 0, len(entries))
	var last *metadata.Lookup
	for _, i := range order {
		entry := entries[i]
		if last == nil || last.Key != entry.Key || last.Target != entry.Version ||
			(b.withBody && max(entry.Offset, 0)-(last.Select.Start+last.Select.Count) > maxGap) {
			none := metadata.PartSelection{By: metadata.SelectNone}
			b.lookups = append(b.lookups, metadata.Lookup{Key: entry.Key, Target: entry.Version, Select: none})
			last = &b.lookups[len(b.lookups)-1]
		}
		b.ofEntry[i] = len(b.lookups) - 1
		if b.withBody {
			last.Select = widen(last.Select, entry)
		}
	}
}

func compareEntries(a, b *BatchEntry) int {
	switch {
	case a.Key != b.Key:
		return strings.Compare(a.Key, b.Key)
	case a.Version != b.Version:
		return strings.Compare(a.Version.String(), b.Version.String())
	}
	return cmp.Compare(a.Offset, b.Offset)
}

// torn reports whether a key changed between two of its lookups, which were in different queries.
func (b *batchLookup) torn() bool {
	for i := 1; i < len(b.lookups); i++ {
		if b.lookups[i].Key != b.lookups[i-1].Key || b.lookups[i].Target != b.lookups[i-1].Target {
			continue
		}
		if v, w := b.found[i-1].Version, b.found[i].Version; (v == nil) != (w == nil) || (v != nil && v.ID != w.ID) {
			return true
		}
	}
	return false
}

// widen returns the smallest selection that has the bytes of both s and entry.
func widen(s metadata.PartSelection, entry BatchEntry) metadata.PartSelection {
	start, end := max(entry.Offset, 0), int64(math.MaxInt64)
	if entry.Length >= 0 {
		end = start + min(entry.Length, end-start)
	}
	if s.By == metadata.SelectBytes {
		start, end = min(start, s.Start), max(end, s.Start+s.Count)
	}
	return metadata.PartSelection{By: metadata.SelectBytes, Start: start, Count: end - start}
}

// run does the lookups. Call close whatever it returns.
func (b *batchLookup) run(ctx context.Context) (err error) {
	e, each := b.e, int64(usualFootprint)
	b.used = entryFootprint * int64(len(b.ofEntry))
	if b.withBody {
		b.used += writerFootprint
		each += metadata.MaxInline
	}
	if b.memory, err = blob.Await(ctx, e.lookups, b.used+each*int64(len(b.lookups)), e.cfg.AdmitTimeout); err != nil {
		return err
	}
	if b.withBody {
		for _, l := range b.lookups {
			b.leases = append(b.leases, e.leases.Acquire(l.Key))
		}
	}
	b.found = make([]metadata.LookupResult, 0, len(b.lookups))
	for len(b.found) < len(b.lookups) {
		page, err := b.askPage(ctx, b.lookups[len(b.found):])
		if err != nil {
			return err
		}
		if err := b.keep(page); err != nil {
			return err
		}
	}
	b.memory.Shrink(b.used)
	return nil
}

// askPage returns the results of the first lookups, from one query.
func (b *batchLookup) askPage(ctx context.Context, lookups []metadata.Lookup) ([]metadata.LookupResult, error) {
	q := &metadata.Query{Op: metadata.QueryGetMany, Key: lookups[0].Key, WithBody: b.withBody, Lookups: lookups}
	ans, err := b.e.query(ctx, b.bucket, q)
	if err != nil {
		return nil, err
	}
	if n := len(ans.Found); n == 0 || n > len(lookups) {
		return nil, oerr.Errorf("object.query", oerr.Internal, "%d results for %d lookups", n, len(lookups))
	}
	for i, r := range ans.Found {
		if r.Err != nil {
			continue
		}
		if err := checkReadable(r.Version, lookups[i].Target, b.withBody, r.Body); err != nil {
			ans.Found[i] = metadata.LookupResult{Err: err}
		}
	}
	return ans.Found, nil
}

// keep adds a page to the results, narrows its read leases and accounts for its memory.
func (b *batchLookup) keep(page []metadata.LookupResult) error {
	const op = "object.admit"
	for _, r := range page {
		if b.withBody {
			holdBlobs(b.leases[len(b.found)], r.Version)
		}
		b.found = append(b.found, r)
		b.used += int64(r.Footprint())
	}
	if b.used > maxBatchMemory {
		return oerr.Errorf(op, oerr.InvalidArgument, "its ranges cover so many parts that their metadata exceeds %d MiB; "+
			"split it into several batches", maxBatchMemory>>20)
	}
	if !b.memory.TryGrow(b.used) {
		return oerr.Errorf(op, oerr.Busy, "no %d bytes of memory for the metadata of a batch", b.used)
	}
	return nil
}

// parkLater moves a batch that is still open after WindowTime to the memory for waiting, as soon as
// there is room. It is waiting for its client, which must not keep other batches from starting. It
// cannot look its entries up again instead, because they may have changed.
func (b *batchLookup) parkLater(caller string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.parking = time.AfterFunc(b.e.cfg.WindowTime, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if lease, ok := b.e.waiting.TryAcquire(caller, b.memory.Size()); ok { // nothing after close
			b.memory.Release()
			b.memory = lease
		} else {
			b.parking.Reset(b.e.cfg.WindowTime)
		}
	})
}

func (b *batchLookup) close() {
	for _, l := range b.leases {
		l.Release()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.memory.Release()
	if b.parking != nil {
		b.parking.Stop()
	}
}
