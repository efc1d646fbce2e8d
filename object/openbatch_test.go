package object

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"objstore/erasure"
	"objstore/internal/blob/readlease"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// openBatch also returns the clipped range of each entry that was found.
func (h *harness) openBatch(entries []BatchEntry) (b *Batch, ranges []BatchRange) {
	h.t.Helper()
	b, err := h.e.OpenBatch(h.t.Context(), testBucket, entries, true)
	if err != nil {
		h.t.Fatal(err)
	}
	for i, entry := range entries {
		if v := b.Results[i].Version; v != nil {
			ranges = append(ranges, BatchRange{i, entry.Offset, int64(min(uint64(entry.Length), uint64(v.Size-entry.Offset)))})
		}
	}
	return b, ranges
}

func (h *harness) writeBatch(w io.Writer, entries []BatchEntry) error {
	b, ranges := h.openBatch(entries)
	defer b.Close()
	return b.WriteRanges(h.t.Context(), w, ranges)
}

func (h *harness) expectBatch(entries []BatchEntry, want []byte) {
	h.t.Helper()
	rest := &verifier{want}
	if err := h.writeBatch(rest, entries); err != nil || len(rest.want) > 0 {
		h.t.Fatalf("batch of %d entries: %v, with %d of %d bytes left", len(entries), err, len(rest.want), len(want))
	}
}

// putMany stores n objects, which take the sizes in turn.
func (h *harness) putMany(n int, sizes ...int) (entries []BatchEntry, bodies []byte) {
	for i := range n {
		body := randomBody(uint64(i), sizes[i%len(sizes)])
		h.put(fmt.Sprint(i), body)
		entries, bodies = append(entries, BatchEntry{Key: fmt.Sprint(i), Length: -1}), append(bodies, body...)
	}
	return entries, bodies
}

func TestABatchFindsWhatSingleLookupsFindAtEachFormatLevel(t *testing.T) {
	for level := uint32(format.Oldest); level <= format.Newest; level++ {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0).atLevel(level)
		h.router.AfterQuery(func(q *metadata.Query) {
			if q.Op == metadata.QueryGetMany && level < format.BatchLookups {
				t.Errorf("a leader at level %d may not know query %d", level, q.Op)
			}
		})
		entries, want := h.putMany(20, 100, 20_000, 0)
		entries = append(entries, BatchEntry{Key: "absent"}, BatchEntry{Key: "1", Version: metadata.VersionID{Seq: 999, ID: [16]byte{1}}},
			BatchEntry{Key: "0", Version: metadata.VersionID{Null: true}, Offset: 1, Length: math.MaxInt64})
		want = append(want, want[1:100]...)
		if level >= format.Versioning {
			err := h.e.ConfigureBucket(t.Context(), testBucket, metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled})
			old := h.put("deleted", []byte("old")).Version
			marker, err2 := h.e.DeleteVersion(t.Context(), &DeleteRequest{Bucket: testBucket, Key: "deleted"})
			if err != nil || err2 != nil {
				t.Fatal(err, err2)
			}
			entries = append(entries, BatchEntry{Key: "deleted"}, BatchEntry{Key: "deleted", Version: marker.Version}, BatchEntry{"deleted", old.VersionID(), 0, -1})
			want = append(want, "old"...)
		}
		h.expectBatch(entries, want)
		b, err := h.e.OpenBatch(t.Context(), testBucket, entries, false)
		if err != nil {
			t.Fatal(err)
		}
		for i, got := range b.Results {
			o, err := h.e.OpenVersion(t.Context(), testBucket, entries[i].Key, entries[i].Version, false, metadata.PartSelection{})
			var marker *DeleteMarkerError
			if oerr.KindOf(got.Err) != oerr.KindOf(err) || errors.As(got.Err, &marker) != errors.As(err, &marker) ||
				(err == nil && (got.Version.ID != o.ID || got.Version.Bucket != o.Bucket)) {
				t.Errorf("level %d, %+v: got %+v, want %+v and %v", level, entries[i], got, o, err)
			}
		}
		b.Close()
	}
}

func TestABatchLooksUpEachKeyOnceAndNeverTakesUnknownForAbsent(t *testing.T) {
	for level, queries := range map[uint32]int64{format.BatchLookups - 1: 150, format.BatchLookups: 2} {
		inBubble(t, fmt.Sprint(level), func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0).atLevel(level)
			entries, want := h.putMany(150, metadata.MaxInline)
			h.router.Queries.Store(0)
			h.expectBatch(slices.Repeat(entries, 2), bytes.Repeat(want, 2))
			if h.router.Queries.Load() != queries {
				t.Errorf("%d queries, want %d", h.router.Queries.Load(), queries)
			}
			h.router.AfterQuery(func(*metadata.Query) { h.router.QueryDelay.Store(int64(time.Hour)) })
			if _, err := h.e.OpenBatch(t.Context(), testBucket, entries, true); !oerr.Is(err, oerr.Unavailable) {
				t.Errorf("without a leader for the second page: %v", err)
			}
			leased := h.e.leases.InUse(t.Context(), []readlease.Blob{{KeyHash: readlease.HashKey("99")}})[0]
			if used := h.e.lookups.Used(); used != 0 || leased {
				t.Errorf("%d bytes are still admitted; a lease remains: %t", used, leased)
			}
		})
	}
}

func TestABatchLeasesItsBlobsFromBeforeTheLookupUntilClose(t *testing.T) {
	for _, level := range []uint32{format.BatchLookups - 1, format.BatchLookups} {
		inBubble(t, fmt.Sprint(level), func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0).atLevel(level)
			entries, _ := h.putMany(2, 100, 20_000)
			blobs := []readlease.Blob{{ID: h.blob("1").ID, KeyHash: readlease.HashKey("1")}}
			expect := func(when string, want bool) {
				if got := h.e.leases.InUse(context.Background(), blobs)[0]; got != want {
					t.Errorf("leased %s: %t", when, got)
				}
			}
			h.router.AfterQuery(func(*metadata.Query) { expect("during the lookup", true) })
			b, _ := h.openBatch(entries)
			expect("while open", true)
			b.Close()
			b.Close()
			expect("after Close", false)
		})
	}
}

func TestDistantRangesOfABatchSkipThePartsBetweenAndShareAVersion(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 1}, 0).atLevel(format.Newest)
	body := randomBody(1, maxLookupGap+300)
	h.putParts("key", body, 5<<20)
	entries := []BatchEntry{{Key: "key", Offset: maxLookupGap + 200, Length: -1}, {Key: "key", Length: 100}}
	h.expectBatch(entries, slices.Concat(body[maxLookupGap+200:], body[:100]))
	b, _ := h.openBatch(entries)
	if footer, header := b.Results[0].Version, b.Results[1].Version; len(footer.Parts) != 1 || len(header.Parts) != 1 {
		t.Errorf("the footer has %d parts and the header %d, want one each", len(footer.Parts), len(header.Parts))
	}
	b.Close()

	before, _ := h.atLevel(format.BatchLookups-1).putMany(singleLookups-1, 1) // the header's lookup ends a page
	var overwritten atomic.Bool
	h.router.AfterQuery(func(q *metadata.Query) {
		if q.Key == "key" && !overwritten.Swap(true) {
			h.put("key", []byte("new"))
		}
	})
	b, _ = h.openBatch(append(entries, before...))
	defer b.Close()
	if footer, header := b.Results[0].Version, b.Results[1].Version; footer.ID != header.ID {
		t.Errorf("the footer is from version %s and the header from %s", footer.ID, header.ID)
	}
}

func TestABatchChecksAllRangesBeforeItWrites(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0).atLevel(format.Newest)
	entries, _ := h.putMany(1, 100)
	b, good := h.openBatch(append(entries, BatchEntry{Key: "absent"}))
	defer b.Close()
	for _, bad := range []BatchRange{{-1, 0, 1}, {1, 0, 1}, {2, 0, 1}, {0, -1, 1}, {0, 1, 100}, {0, 1, -1}} {
		var w bytes.Buffer
		if err := b.WriteRanges(t.Context(), &w, append(good, bad)); err == nil || w.Len() > 0 {
			t.Errorf("%+v: %v after %d bytes", bad, err, w.Len())
		}
	}
}

func TestTheMetadataOfBatchesIsBounded(t *testing.T) {
	inBubble(t, "part lists", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
		page := []metadata.LookupResult{{Version: &metadata.Version{Parts: make([]metadata.Part, metadata.MaxParts)}}}
		for _, want := range []oerr.Kind{oerr.InvalidArgument, oerr.InvalidArgument, oerr.Busy} { // each keeps its memory
			memory, err := h.e.lookups.Acquire(t.Context(), "", 1)
			b := &batchLookup{e: h.e, memory: memory}
			defer b.close()
			for i := 0; i < 20 && err == nil; i++ {
				err = b.keep(page)
			}
			if !oerr.Is(err, want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		var largest []BatchEntry
		for i := range metadata.MaxLookups {
			largest = append(largest, BatchEntry{Key: fmt.Sprint(i)})
		}
		if _, err := h.e.OpenBatch(t.Context(), testBucket, largest, true); !oerr.Is(err, oerr.Busy) {
			t.Errorf("a further batch of the same user: %v", err)
		}
		other, err := h.e.OpenBatch(WithCaller(t.Context(), "other"), testBucket, largest, true)
		if err != nil {
			t.Fatalf("another user's batch: %v", err)
		}
		other.Close()
	})
}

func TestAStalledBatchLeavesTheMemoryForLookupsToOthers(t *testing.T) {
	for name, entries := range map[string]int{"in a slice": 8, "in Wait, with all that was offered taken": 1} {
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, twoPlusTwo, 0)
			list, want := h.putMany(entries, metadata.MaxInline)
			tail := randomBody(1, minStreamed)
			h.put("tail", tail)
			list, want = append(list, BatchEntry{Key: "tail", Length: -1}), append(want, tail...)
			c, done := newPacedClient(want, 0), make(chan error)
			freeWaiting := occupy(h.e.waiting, h.e.waiting.Capacity())
			go func() { done <- h.writeBatch(c, list) }()
			<-time.After(time.Minute)
			used := h.e.lookups.Used()
			freeWaiting()
			if used == 0 {
				t.Error("the batch is charged to no budget")
			}
			<-time.After(2 * h.e.cfg.WindowTime)
			if h.e.lookups.Used() != 0 || h.e.waiting.Used() != used || h.pool.InUse() != 0 {
				t.Errorf("it holds %d bytes for lookups, %d for waiting and %d of the pool",
					h.e.lookups.Used(), h.e.waiting.Used(), h.pool.InUse())
			}
			c.resume()
			if err := <-done; err != nil || len(c.want) > 0 || h.e.waiting.Used() != 0 {
				t.Errorf("%v with %d bytes missing and %d held", err, len(c.want), h.e.waiting.Used())
			}
		})
	}
}
