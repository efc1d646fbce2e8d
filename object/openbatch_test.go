package object_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/blob/readlease"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
)

func TestABatchFindsWhatSingleLookupsFind(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
	entries, want := h.PutMany(20, 100, 20_000, 0)
	entries = append(entries, object.BatchEntry{Key: "absent"},
		object.BatchEntry{Key: "1", Version: metadata.VersionID{Seq: 999, ID: [16]byte{1}}},
		object.BatchEntry{Key: "0", Version: metadata.VersionID{Null: true}, Offset: 1, Length: math.MaxInt64})
	want = append(want, want[1:100]...)
	err := h.Engine.ConfigureBucket(t.Context(), blobtest.Bucket, metadata.SetVersioning,
		metadata.BucketSettings{Versioning: metadata.VersioningEnabled})
	old := h.Put("deleted", []byte("old")).Version
	marker, err2 := h.Engine.DeleteVersion(t.Context(), &object.DeleteRequest{Bucket: blobtest.Bucket, Key: "deleted"})
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	entries = append(entries, object.BatchEntry{Key: "deleted"},
		object.BatchEntry{Key: "deleted", Version: marker.Version},
		object.BatchEntry{Key: "deleted", Version: old.VersionID(), Length: -1})
	want = append(want, "old"...)
	h.ExpectBatch(entries, want)
	b, err := h.Engine.OpenBatch(t.Context(), blobtest.Bucket, entries, false)
	if err != nil {
		t.Fatal(err)
	}
	for i, got := range b.Results {
		o, err := h.Engine.OpenVersion(t.Context(), blobtest.Bucket, entries[i].Key, entries[i].Version,
			false, metadata.PartSelection{})
		var marker *object.DeleteMarkerError
		if oerr.KindOf(got.Err) != oerr.KindOf(err) || errors.As(got.Err, &marker) != errors.As(err, &marker) ||
			(err == nil && (got.Version.ID != o.ID || got.Version.Bucket != o.Bucket)) {
			t.Errorf("%+v: got %+v, want %+v and %v", entries[i], got, o, err)
		}
	}
	b.Close()
}

func TestABatchLooksUpEachKeyOnceAndNeverTakesUnknownForAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		entries, want := h.PutMany(150, metadata.MaxInline)
		h.Router.Queries.Store(0)
		h.ExpectBatch(slices.Repeat(entries, 2), bytes.Repeat(want, 2))
		if h.Router.Queries.Load() != 2 {
			t.Errorf("%d queries, want 2", h.Router.Queries.Load())
		}
		h.Router.AfterQuery(func(*metadata.Query) { h.Router.QueryDelay.Store(int64(time.Hour)) })
		if _, err := h.Engine.OpenBatch(t.Context(), blobtest.Bucket, entries, true); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("without a leader for the second page: %v", err)
		}
		leased := h.Leases.InUse(t.Context(), []readlease.Blob{{KeyHash: readlease.HashKey("99")}})[0]
		if used := h.Engine.LookupMemory().Used(); used != 0 || leased {
			t.Errorf("%d bytes are still admitted; a lease remains: %t", used, leased)
		}
	})
}

func TestABatchLeasesItsBlobsFromBeforeTheLookupUntilClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		entries, _ := h.PutMany(2, 100, 20_000)
		blobs := []readlease.Blob{{ID: h.Blob("1").ID, KeyHash: readlease.HashKey("1")}}
		expect := func(when string, want bool) {
			if got := h.Leases.InUse(context.Background(), blobs)[0]; got != want {
				t.Errorf("leased %s: %t", when, got)
			}
		}
		h.Router.AfterQuery(func(*metadata.Query) { expect("during the lookup", true) })
		b, _ := h.OpenBatch(entries)
		expect("while open", true)
		b.Close()
		b.Close()
		expect("after Close", false)
	})
}

// shortPages answers only the first lookup of each query, as a leader does whose page is full.
type shortPages struct{ *objecttest.Router }

func (r shortPages) Query(ctx context.Context, bucket string, q *metadata.Query) (*metadata.Answer, error) {
	first := *q
	first.Lookups = q.Lookups[:min(1, len(q.Lookups))]
	return r.Router.Query(ctx, bucket, &first)
}

func TestDistantRangesOfABatchSkipThePartsBetweenAndShareAVersion(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 1}, 0)
	body := blobtest.RandomBody(1, object.MaxLookupGap+300)
	h.PutParts("key", body, 5<<20)
	entries := []object.BatchEntry{{Key: "key", Offset: object.MaxLookupGap + 200, Length: -1}, {Key: "key", Length: 100}}
	h.ExpectBatch(entries, slices.Concat(body[object.MaxLookupGap+200:], body[:100]))
	b, _ := h.OpenBatch(entries)
	if footer, header := b.Results[0].Version, b.Results[1].Version; len(footer.Parts) != 1 || len(header.Parts) != 1 {
		t.Errorf("the footer has %d parts and the header %d, want one each", len(footer.Parts), len(header.Parts))
	}
	b.Close()

	h.Engine.Deps().Router = shortPages{h.Router}
	var overwritten atomic.Bool
	h.Router.AfterQuery(func(q *metadata.Query) {
		if q.Key == "key" && !overwritten.Swap(true) {
			h.Put("key", []byte("new"))
		}
	})
	b, _ = h.OpenBatch(entries)
	defer b.Close()
	if footer, header := b.Results[0].Version, b.Results[1].Version; footer.ID != header.ID {
		t.Errorf("the footer is from version %s and the header from %s", footer.ID, header.ID)
	}
}

func TestABatchChecksAllRangesBeforeItWrites(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
	entries, _ := h.PutMany(1, 100)
	b, good := h.OpenBatch(append(entries, object.BatchEntry{Key: "absent"}))
	defer b.Close()
	for _, bad := range []object.BatchRange{
		{Entry: -1, Length: 1}, {Entry: 1, Length: 1}, {Entry: 2, Length: 1},
		{Offset: -1, Length: 1}, {Offset: 1, Length: 100}, {Offset: 1, Length: -1},
	} {
		var w bytes.Buffer
		if err := b.WriteRanges(t.Context(), blobtest.To(&w), append(good, bad)); err == nil || w.Len() > 0 {
			t.Errorf("%+v: %v after %d bytes", bad, err, w.Len())
		}
	}
}

func TestTheMetadataOfBatchesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		page := []metadata.LookupResult{{Version: &metadata.Version{Parts: make([]metadata.Part, metadata.MaxParts)}}}
		for _, want := range []oerr.Kind{oerr.InvalidArgument, oerr.InvalidArgument, oerr.Busy} { // each keeps its memory
			memory, err := h.Engine.LookupMemory().Acquire(t.Context(), "", 1)
			b := object.NewBatchLookup(h.Engine, memory)
			defer b.Close()
			for i := 0; i < 20 && err == nil; i++ {
				err = b.Keep(page)
			}
			if !oerr.Is(err, want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		var largest []object.BatchEntry
		for i := range metadata.MaxLookups {
			largest = append(largest, object.BatchEntry{Key: fmt.Sprint(i)})
		}
		if _, err := h.Engine.OpenBatch(t.Context(), blobtest.Bucket, largest, true); !oerr.Is(err, oerr.Busy) {
			t.Errorf("a further batch of the same user: %v", err)
		}
		other, err := h.Engine.OpenBatch(object.WithCaller(t.Context(), "other"), blobtest.Bucket, largest, true)
		if err != nil {
			t.Fatalf("another user's batch: %v", err)
		}
		other.Close()
	})
}

func TestAStalledBatchLeavesTheMemoryForLookupsToOthers(t *testing.T) {
	for name, entries := range map[string]int{"in a slice": 8, "in Wait, with all that was offered taken": 1} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			list, want := h.PutMany(entries, metadata.MaxInline)
			tail := blobtest.RandomBody(1, object.MinStreamed)
			h.Put("tail", tail)
			list, want = append(list, object.BatchEntry{Key: "tail", Length: -1}), append(want, tail...)
			c, done := blobtest.NewPacedClient(want, 0), make(chan error)
			freeWaiting := blobtest.Occupy(h.Writer.Inboxes, h.Writer.Inboxes.Capacity())
			go func() { done <- h.WriteBatch(c, list) }()
			<-time.After(time.Minute)
			used := h.Engine.LookupMemory().Used()
			freeWaiting()
			if used == 0 {
				t.Error("the batch is charged to no budget")
			}
			<-time.After(2 * h.Reader.WindowTime)
			if h.Engine.LookupMemory().Used() != 0 || h.Writer.Inboxes.Used() != used || h.Pool.InUse() != 0 {
				t.Errorf("it holds %d bytes for lookups, %d for waiting and %d of the pool",
					h.Engine.LookupMemory().Used(), h.Writer.Inboxes.Used(), h.Pool.InUse())
			}
			c.Resume()
			if err := <-done; err != nil || len(c.Want) > 0 || h.Writer.Inboxes.Used() != 0 {
				t.Errorf("%v with %d bytes missing and %d held", err, len(c.Want), h.Writer.Inboxes.Used())
			}
		})
	}
}
