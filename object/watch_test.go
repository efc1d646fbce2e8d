package object_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
)

func everyChange(*metadata.Change) bool { return true }

// withWatches runs a test in simulated time, with the smallest change log.
func withWatches(t *testing.T, test func(h *blobtest.Harness)) {
	synctest.Test(t, func(t *testing.T) {
		test(blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0, func(c *object.Config) { c.ChangeLogBytes = metadata.MinLogLimit }))
	})
}

func startWatch(h *blobtest.Harness) *object.Watch {
	h.T.Helper()
	w, err := h.Engine.Watch(h.T.Context(), blobtest.Bucket, everyChange)
	h.Must(err)
	h.T.Cleanup(w.Close)
	return w
}

// sees requires the keys that a watch receives within a second, and a part of the error that follows, if any.
func sees(h *blobtest.Harness, w *object.Watch, keys, failure string) {
	h.T.Helper()
	ctx, cancel := context.WithTimeout(h.T.Context(), time.Second)
	defer cancel()
	var got []string
	var err error
	for err == nil && ctx.Err() == nil {
		var changes []metadata.Change
		changes, err = w.Next(ctx)
		for _, c := range changes {
			got = append(got, c.Key)
		}
	}
	if strings.Join(got, " ") != keys || (err == nil) != (failure == "") || !strings.Contains(oerr.Message(err), failure) {
		h.T.Fatalf("saw %.20q, %v; want %q, %q", got, err, keys, failure)
	}
}

func hasSubscribers(h *blobtest.Harness, n int) {
	h.T.Helper()
	if log, err := h.Engine.ChangeLog(h.T.Context(), blobtest.Bucket); err != nil || len(log.Subscribers) != n || log.Bytes != 0 {
		h.T.Fatalf("want %d subscribers and no rows: %+v, %v", n, log, err)
	}
}

func TestWatchesShareOneSubscriberAndSeeOnlyLaterChanges(t *testing.T) {
	withWatches(t, func(h *blobtest.Harness) {
		first := startWatch(h)
		synctest.Wait()
		h.Put("a", nil)
		second := startWatch(h)
		h.Put("b", nil)
		sees(h, first, "a b", "")
		sees(h, second, "b", "")
		first.Close()
		time.Sleep(2 * object.WatchLifetime)
		hasSubscribers(h, 1)

		h.Router.CommandDelay.Store(int64(time.Second))
		second.Close()
		time.Sleep(2 * object.MaxWatchPause)
		third := startWatch(h) // while the subscriber is being removed
		h.Put("c", nil)
		sees(h, third, "c", "")
		third.Close()
		time.Sleep(object.WatchRenewal)
		hasSubscribers(h, 0)
	})
}

func TestAStalledWatchEndsAndDelaysNoOther(t *testing.T) {
	for _, c := range []struct{ bytes, kept int }{{object.WatchQueueBytes, object.WatchQueueLen}, {1, 1}} {
		withWatches(t, func(h *blobtest.Harness) {
			queued := fair.New(int64(c.bytes))
			h.Engine.SetWatchMemory(queued)
			stalled := startWatch(h)
			closed := startWatch(h)
			reading := startWatch(h)
			for range c.kept + 1 {
				h.Put("k", nil)
				sees(h, reading, "k", "")
			}
			sees(h, stalled, "k"+strings.Repeat(" k", c.kept-1), "too slowly")
			closed.Close()
			if queued.Used() != 0 {
				t.Error("queued bytes were not released")
			}
		})
	}
}

func TestALoneWatchMayLagUntilTheLogOverflows(t *testing.T) {
	withWatches(t, func(h *blobtest.Harness) {
		w := startWatch(h)
		for range object.WatchQueueLen + 1 {
			h.Put("k", nil)
			time.Sleep(time.Second)
		}
		sees(h, w, "k"+strings.Repeat(" k", object.WatchQueueLen), "")
		h.Put("last", nil)
		time.Sleep(time.Second)
		for i := range 70 {
			h.Put(fmt.Sprintf("%01000d", i), nil)
		}
		sees(h, w, "last", "overflowed")
		w = startWatch(h)
		h.Put("again", nil)
		sees(h, w, "again", "")
	})
}

func TestAWatchSurvivesAShortOutageAndReportsALapse(t *testing.T) {
	withWatches(t, func(h *blobtest.Harness) {
		h.Engine.Config().MetadataTimeout = time.Second
		w := startWatch(h)
		outage := func(d time.Duration) {
			h.Router.QueryDelay.Store(int64(time.Hour))
			h.Router.CommandDelay.Store(int64(time.Hour))
			time.Sleep(d)
			h.Router.QueryDelay.Store(0)
			h.Router.CommandDelay.Store(0)
			time.Sleep(2 * time.Second)
		}
		outage(object.WatchLifetime / 2)
		h.Put("a", nil)
		sees(h, w, "a", "")
		outage(2 * object.WatchLifetime)
		sees(h, w, "", "deadline")

		w = startWatch(h)
		synctest.Wait()
		for _, lifetime := range []time.Duration{0, object.WatchLifetime} { // it lapses, and a renewal adds it again
			_, _, err := h.Engine.RenewWatch(h.T.Context(), blobtest.Bucket,
				metadata.CursorAdvance{Name: w.Subscriber()}, lifetime)
			h.Must(err)
			h.Put("b", nil)
		}
		sees(h, w, "", "may have been missed")
	})
}

func TestOneUserCannotTakeAllWatches(t *testing.T) {
	withWatches(t, func(h *blobtest.Harness) {
		var last *object.Watch
		for range object.MaxWatches / 2 {
			last = startWatch(h)
		}
		_, err := h.Engine.Watch(h.T.Context(), blobtest.Bucket, everyChange)
		h.ExpectError(oerr.Busy, err)
		other, err := h.Engine.Watch(&fair.Context{Context: h.T.Context(), Caller: "other"}, blobtest.Bucket, everyChange)
		h.Must(err)
		other.Close()
		last.Close()
		startWatch(h)

		time.Sleep(time.Second)
		before := h.Router.Queries.Load()
		time.Sleep(10 * object.MaxWatchPause)
		if n := h.Router.Queries.Load() - before; n > 11 {
			t.Errorf("%d queries in 10 pauses", n)
		}
	})
}
