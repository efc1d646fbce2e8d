package repair

import (
	"sync/atomic"
	"time"

	"objstore/internal/ident"
	"objstore/metadata"
)

// BucketUsage is what a bucket stores and may store.
type BucketUsage struct {
	ID   ident.ID
	Name string
	metadata.Usage
	QuotaBytes int64 // 0 is none
}

// LifecycleStats describes the buckets of the metadata groups that this node leads, as of each group's last survey.
type LifecycleStats struct {
	Buckets    []BucketUsage // those whose usage is complete, in no order
	Uncounted  int           // the other buckets
	Unreadable int           // buckets whose rules this node cannot read
	// PassAge is the longest time that a bucket with rules has been without a complete pass on this node.
	PassAge time.Duration
	// Unindexed is how many spans lack a complete index by placement group, if UnindexedKnown.
	Unindexed      int
	UnindexedKnown bool

	// These count since the start of the process.
	Current, Noncurrent, Markers, Uploads int64 // expirations
	Errors                                int64
}

type expiryCounters struct {
	done   [metadata.ExpireUpload + 1]atomic.Int64
	errors atomic.Int64
}

// groupReport is a bucketScanner's part of LifecycleStats. It is immutable.
type groupReport struct {
	buckets               map[ident.ID]BucketUsage
	uncounted, unreadable int
	oldest                time.Time // the earliest bucketTask.fresh; zero if no bucket is scanned
}

func (s *bucketScanner) publish() {
	r := &groupReport{buckets: make(map[ident.ID]BucketUsage, len(s.buckets))}
	for id, b := range s.buckets {
		if b.status.Usage.Complete {
			r.buckets[id] = BucketUsage{ID: id, Name: b.name, Usage: b.status.Usage, QuotaBytes: b.status.Settings.QuotaBytes}
		} else {
			r.uncounted++
		}
		if b.status.LifecycleID.IsZero() || s.w.cfg.LifecycleInterval == 0 {
			continue
		}
		if b.status.LifecycleID == b.unreadable {
			r.unreadable++
		}
		if r.oldest.IsZero() || b.fresh.Before(r.oldest) {
			r.oldest = b.fresh
		}
	}
	s.report.Store(r)
}

// LifecycleStats returns the usage of buckets and the progress of lifecycle rules. It does no I/O.
func (w *Worker) LifecycleStats() LifecycleStats {
	done := &w.expiries.done
	st := LifecycleStats{Current: done[metadata.ExpireCurrent].Load(), Noncurrent: done[metadata.ExpireNoncurrent].Load(),
		Markers: done[metadata.ExpireMarker].Load(), Uploads: done[metadata.ExpireUpload].Load(), Errors: w.expiries.errors.Load()}
	st.Unindexed, st.UnindexedKnown = w.unindexed()
	v := w.deps.Source.View()
	w.bucketScanners.each(func(s *bucketScanner) {
		r := s.report.Load()
		if r == nil {
			return
		}
		for id, usage := range r.buckets {
			if v.ByID[id] != nil { // a deleted bucket's name may already be in use again
				st.Buckets = append(st.Buckets, usage)
			}
		}
		st.Uncounted += r.uncounted
		st.Unreadable += r.unreadable
		if !r.oldest.IsZero() {
			st.PassAge = max(st.PassAge, time.Since(r.oldest))
		}
	})
	return st
}
