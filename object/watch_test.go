package object

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/base/fair"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func everyChange(*metadata.Change) bool { return true }

// withWatches runs a test in simulated time, with the smallest change log.
func withWatches(t *testing.T, test func(h *harness)) {
	synctest.Test(t, func(t *testing.T) {
		test(newHarness(t, erasure.Profile{K: 2, M: 1}, 0, func(c *Config) { c.ChangeLogBytes = metadata.MinLogLimit }).atLevel(format.ChangeLog))
	})
}

func (h *harness) watch() *Watch {
	h.t.Helper()
	w, err := h.e.Watch(h.t.Context(), testBucket, everyChange)
	h.must(err)
	h.t.Cleanup(w.Close)
	return w
}

// sees requires the keys that a watch receives within a second, and a part of the error that follows, if any.
func (h *harness) sees(w *Watch, keys, failure string) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Second)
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
		h.t.Fatalf("saw %.20q, %v; want %q, %q", got, err, keys, failure)
	}
}

func (h *harness) hasSubscribers(n int) {
	h.t.Helper()
	if log, err := h.e.ChangeLog(h.t.Context(), testBucket); err != nil || len(log.Subscribers) != n || log.Bytes != 0 {
		h.t.Fatalf("want %d subscribers and no rows: %+v, %v", n, log, err)
	}
}

func TestWatchesShareOneSubscriberAndSeeOnlyLaterChanges(t *testing.T) {
	withWatches(t, func(h *harness) {
		first := h.watch()
		synctest.Wait()
		h.put("a", nil)
		second := h.watch()
		h.put("b", nil)
		h.sees(first, "a b", "")
		h.sees(second, "b", "")
		first.Close()
		time.Sleep(2 * watchLifetime)
		h.hasSubscribers(1)

		h.router.CommandDelay.Store(int64(time.Second))
		second.Close()
		time.Sleep(2 * maxWatchPause)
		third := h.watch() // while the subscriber is being removed
		h.put("c", nil)
		h.sees(third, "c", "")
		third.Close()
		time.Sleep(watchRenewal)
		h.hasSubscribers(0)
	})
}

func TestAStalledWatchEndsAndDelaysNoOther(t *testing.T) {
	for _, c := range []struct{ bytes, kept int }{{watchQueueBytes, watchQueueLen}, {1, 1}} {
		withWatches(t, func(h *harness) {
			h.e.watches.queued = fair.New(int64(c.bytes))
			stalled := h.watch()
			closed := h.watch()
			reading := h.watch()
			for range c.kept + 1 {
				h.put("k", nil)
				h.sees(reading, "k", "")
			}
			h.sees(stalled, "k"+strings.Repeat(" k", c.kept-1), "too slowly")
			closed.Close()
			if h.e.watches.queued.Used() != 0 {
				t.Error("queued bytes were not released")
			}
		})
	}
}

func TestALoneWatchMayLagUntilTheLogOverflows(t *testing.T) {
	withWatches(t, func(h *harness) {
		w := h.watch()
		for range watchQueueLen + 1 {
			h.put("k", nil)
			time.Sleep(time.Second)
		}
		h.sees(w, "k"+strings.Repeat(" k", watchQueueLen), "")
		h.put("last", nil)
		time.Sleep(time.Second)
		for i := range 70 {
			h.put(fmt.Sprintf("%01000d", i), nil)
		}
		h.sees(w, "last", "overflowed")
		w = h.watch()
		h.put("again", nil)
		h.sees(w, "again", "")
	})
}

func TestAWatchSurvivesAShortOutageAndReportsALapse(t *testing.T) {
	withWatches(t, func(h *harness) {
		h.e.cfg.MetadataTimeout = time.Second
		w := h.watch()
		outage := func(d time.Duration) {
			h.router.QueryDelay.Store(int64(time.Hour))
			h.router.CommandDelay.Store(int64(time.Hour))
			time.Sleep(d)
			h.router.QueryDelay.Store(0)
			h.router.CommandDelay.Store(0)
			time.Sleep(2 * time.Second)
		}
		outage(watchLifetime / 2)
		h.put("a", nil)
		h.sees(w, "a", "")
		outage(2 * watchLifetime)
		h.sees(w, "", "deadline")

		w = h.watch()
		synctest.Wait()
		for _, lifetime := range []time.Duration{0, watchLifetime} { // it lapses, and a renewal adds it again
			_, _, err := h.e.RenewWatch(h.t.Context(), testBucket, metadata.CursorAdvance{Name: w.feed.at.Name}, lifetime)
			h.must(err)
			h.put("b", nil)
		}
		h.sees(w, "", "may have been missed")
	})
}

func TestOneUserCannotTakeAllWatches(t *testing.T) {
	withWatches(t, func(h *harness) {
		var last *Watch
		for range maxWatches / 2 {
			last = h.watch()
		}
		_, err := h.e.Watch(h.t.Context(), testBucket, everyChange)
		h.refuses(oerr.Busy, err)
		other, err := h.e.Watch(&fair.Context{Context: h.t.Context(), Caller: "other"}, testBucket, everyChange)
		h.must(err)
		other.Close()
		last.Close()
		h.watch()

		time.Sleep(time.Second)
		before := h.router.Queries.Load()
		time.Sleep(10 * maxWatchPause)
		if n := h.router.Queries.Load() - before; n > 11 {
			t.Errorf("%d queries in 10 pauses", n)
		}
	})
}
