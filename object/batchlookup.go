package object

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/internal/readlease"
	"objstore/metadata"
)

// An open batch keeps its versions and inline bodies on the heap, up to a thousand times as much as
// a GET. That memory has its own gate. A batch waits there once, while it holds nothing.
const (
	minLookupMemory = 56 << 20 // bytes, for all batches
	maxBatchMemory  = 24 << 20 // bytes, for one
	usualFootprint  = 2 << 10  // bytes admitted for each lookup, apart from an inline body
	singleLookups   = 16       // at a time, below format.BatchLookups
)

// batchLookup finds the versions of a batch, and holds their read leases and memory.
type batchLookup struct {
	e        *Engine
	bucket   string
	withBody bool

	lookups []metadata.Lookup       // distinct and in key order, so that those of one span are adjacent
	ofEntry []int                   // each entry's index in lookups
	found   []metadata.LookupResult // of the first lookups
	leases  []*readlease.Lease      // one for each lookup, if withBody
	memory  *lease
	used    int64 // bytes of memory
}

// plan makes one lookup for each key and version, which selects the parts for all of its entries.
func (b *batchLookup) plan(entries []BatchEntry) {
	type name struct {
		key     string
		version metadata.VersionID
	}
	order := make([]int, len(entries))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int { return strings.Compare(entries[i].Key, entries[j].Key) })
	known := make(map[name]int, len(entries))
	b.ofEntry, b.lookups = make([]int, len(entries)), make([]metadata.Lookup, 0, len(entries))
	for _, i := range order {
		entry := entries[i]
		at, ok := known[name{entry.Key, entry.Version}]
		if !ok {
			at = len(b.lookups)
			known[name{entry.Key, entry.Version}] = at
			none := metadata.PartSelection{By: metadata.SelectNone}
			b.lookups = append(b.lookups, metadata.Lookup{Key: entry.Key, Target: entry.Version, Select: none})
		}
		if b.ofEntry[i] = at; b.withBody {
			b.lookups[at].Select = widen(b.lookups[at].Select, entry)
		}
	}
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
	if b.withBody {
		each += metadata.MaxInline
	}
	if b.memory, err = e.admit.lookup.enter(ctx, each*int64(len(b.lookups)), e.cfg.AdmitTimeout); err != nil {
		return err
	}
	if b.withBody {
		for _, l := range b.lookups {
			b.leases = append(b.leases, e.leases.Acquire(l.Key))
		}
	}
	ask := b.askPage
	if e.d.Cluster.View().Format < format.BatchLookups {
		ask = b.askSingly
	}
	b.found = make([]metadata.LookupResult, 0, len(b.lookups))
	for len(b.found) < len(b.lookups) {
		page, err := ask(ctx, b.lookups[len(b.found):])
		if err != nil {
			return err
		}
		if err := b.keep(page); err != nil {
			return err
		}
	}
	b.memory.resize(b.used)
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

// askSingly is askPage for a cluster whose leaders may run an earlier release.
func (b *batchLookup) askSingly(ctx context.Context, lookups []metadata.Lookup) ([]metadata.LookupResult, error) {
	page := make([]metadata.LookupResult, min(len(lookups), singleLookups))
	g, ctx := errgroup.WithContext(ctx)
	for i, l := range lookups[:len(page)] {
		g.Go(func() error {
			o, err := b.e.OpenVersion(ctx, b.bucket, l.Key, l.Target, b.withBody, l.Select)
			if err != nil {
				switch oerr.KindOf(err) {
				case oerr.NoSuchKey, oerr.NoSuchVersion, oerr.IsDeleteMarker, oerr.Corrupt:
					page[i].Err, err = err, nil
				}
				return err
			}
			defer o.Close()
			var body bytes.Buffer
			if o.Inline && b.withBody {
				err = o.WriteRange(ctx, &body, 0, o.Size)
			}
			version := o.Version // a pointer into o would keep a second copy of the body
			page[i] = metadata.LookupResult{Version: &version, Body: body.Bytes()}
			return err
		})
	}
	return page, g.Wait()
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
		return oerr.Errorf(op, oerr.InvalidArgument, "the part lists of the batch's first %d objects exceed %d MiB; "+
			"ask for fewer objects or narrower ranges", len(b.found), maxBatchMemory>>20)
	}
	if b.used > b.memory.weight && !b.memory.resize(b.used) {
		return oerr.Errorf(op, oerr.Busy, "no %d bytes of memory for the metadata of a batch", b.used)
	}
	return nil
}

func (b *batchLookup) close() {
	for _, l := range b.leases {
		l.Release()
	}
	if b.memory != nil {
		b.memory.release()
	}
}
