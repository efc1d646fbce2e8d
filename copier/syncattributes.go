package copier

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Tags and locks have no history, so the two values alone do not say which is newer. The change log
// does: a user's change always goes to the other store. A change that replication made never goes
// back, because it could overwrite a newer one. Without the log, the original wins, unless only the
// copy has been changed since it was made.
//
// Replication marks its requests with replicaHeader. That names no site, and any client can send
// it, so what a rule passes on of a marked change depends on the version:
//
//   - Nothing, if it came from the rule's destination, or both sites got it from a third.
//   - Everything, if it came from a third site by replication, and was copied onward.
//   - A new legal hold or a longer retention, but no tags and no release, if a client or migrate
//     wrote it, and it was copied onward.
//
// Someone may have locked the copy, so only a logged change weakens a lock; see lock.go.

var errNeedsLocking = Permanentf("locked objects need object lock on the destination's bucket; enable it there")

func (s *settings) checkLockable(a Attributes) error {
	if (a.Mode != "" || a.Hold) && !s.dst.Locking {
		return errNeedsLocking
	}
	return nil
}

// unfinished reports whether a copy still has the placeholder retention of migrate or release 0.4.
func (e *entry) unfinished() bool {
	until, err := time.Parse(time.RFC3339, e.AttributeHeaders.Get(untilHeader))
	return err == nil && until.UTC().Format(TimeLayout) == placeholderUntil
}

// compares reports whether the request covers the tags and locks of a version.
func (q *Request) compares(id string) bool {
	return q.Full || slices.Contains(q.Changed, id) || slices.Contains(q.Relayed, id)
}

func (k *keySync) readAttributes(ctx context.Context, b *Bucket, e *entry) (err error) {
	if !e.read {
		if err := k.readHeaders(ctx, b, e); err != nil {
			return err
		}
	}
	e.Attrs, err = b.Attributes(ctx, b.At(k.Key, e.Version), e.AttributeHeaders, b == &k.src)
	return err
}

// syncAttributes updates the tags and the lock of a version at the destination, if they are due.
func (k *keySync) syncAttributes(ctx context.Context, d *entry) (err error) {
	s, at := d.peer, k.dst.At(k.Key, d.Version)
	due := s != nil && (d.relation == alike || k.compares(s.ID))
	if d.Marker || (!due && !d.unfinished()) {
		return nil
	}
	if d.Attrs, err = k.dst.Attributes(ctx, at, d.AttributeHeaders, false); err != nil {
		return err
	}
	want := Attributes{Tags: d.Attrs.Tags}
	if s != nil {
		if err := k.readAttributes(ctx, &k.src, s); err != nil {
			return err
		}
		if k.Unlocks[s.ID]&Retention == 0 && k.retainedAsReplica(s.Version, s.Stamp, s.Attrs) && !d.Attrs.Placeholder() {
			s.Attrs = s.Attrs.withRetention(d.Attrs)
		}
		want = k.keepLocks(k.wantedAttributes(s, d), d, k.Unlocks[s.ID])
	} else if d.Stamp.Source != k.rules.SourceID || d.Attrs.Hold || !d.Stamp.madeWith(want) {
		return nil // the original is gone, and only its stamp could show that it had no lock
	} else {
		want = k.keepLocks(want, d, 0)
	}
	if want.Digest() == d.Attrs.Digest() {
		return nil
	}
	if err := k.checkLockable(want); err != nil {
		return err
	}
	if err := k.dst.SetAttributes(ctx, at, d.Attrs, want); err != nil {
		return fmt.Errorf("update the tags or the lock of %s: %w", d.ID, err)
	}
	k.result.Updated++
	return nil
}

// wantedAttributes returns the attributes that d should have, given its counterpart s.
func (q *Request) wantedAttributes(s, d *entry) Attributes {
	switch {
	case s.Attrs.Placeholder():
		return d.Attrs
	case d.Attrs.Placeholder(), slices.Contains(q.Changed, s.ID):
		return s.Attrs
	case q.Restored && (s.relation != sent || d.Retagged()):
		return d.Attrs
	case q.Restored:
		// An unchanged copy may still be newer, if it was made after the state that was restored.
		return d.Attrs.Extend(s.Attrs)
	case s.relation == sent && (q.Full || strings.HasPrefix(s.Stamp.Source, replicaPrefix)):
		return s.Attrs // a relayed change of a replica came from a third store
	case s.relation == alike && !slices.Contains(q.Relayed, s.ID):
		return d.Attrs.Extend(s.Attrs).withTags(s.Attrs.Extend(d.Attrs).Tags)
	case s.relation != received && slices.Contains(q.Relayed, s.ID):
		// It may be the destination's own change, a third store's, or a client's. Locks that only
		// grow cannot go back and forth.
		return d.Attrs.Extend(s.Attrs).withTags(d.Attrs.Tags)
	case s.relation != received || !q.Full || !s.Retagged():
		return d.Attrs
	case s.Stamp.madeWith(d.Attrs):
		return s.Attrs
	}
	return d.Attrs.Extend(s.Attrs).withTags(s.Attrs.Tags) // both have changed: keep the stronger lock
}

func (a Attributes) withTags(tags map[string]string) Attributes {
	a.Tags = tags
	return a
}
