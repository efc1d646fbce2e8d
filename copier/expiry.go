package copier

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A store's own expiry is usually no difference worth reporting. But during a failover, the old site
// expires objects by tags and locks that are out of date. For example, a user removes the tag tmp from a
// copy to keep it, and the old site expires the original because of that tag. Once the old site sends
// again, its marker would hide the copy too.
//
// Invariant: if a user has changed the tags of the current version or strengthened its lock, and the
// store from which it came has expired it without that change, the key is a conflict.

// planKept amends a plan that has nothing to do, if the destination has expired a version that a user
// has kept. It needs the attributes of that version, which makePlan does not have.
func (k *keySync) planKept(ctx context.Context, h *histories, p *plan) error {
	s, d := top(h.src), top(h.dst)
	switch {
	case p.missing != nil, p.conflict != nil, !serves(s), d != nil && !d.expiryMarker():
		return nil
	case !k.Full && !slices.Contains(k.Changed, s.ID), !h.cameFromDestination(s):
		return nil
	}
	if kept, err := k.kept(ctx, s); err != nil || !kept {
		return err
	}
	p.expired = s.peer
	if h.senderWins() {
		p.missing = []*entry{s}
		p.covers = true
		return nil
	}
	p.conflict = fmt.Errorf("%w: the key has expired at the destination, but the tags or the lock of version %s have changed at the source",
		ErrConflict, s.ID)
	return nil
}

// kept reports whether the copy s has tags or a lock that its original never had. If the original is
// gone, a change that came from there looks the same, and counts too.
func (k *keySync) kept(ctx context.Context, s *entry) (bool, error) {
	if err := k.readAttributes(ctx, &k.src, s); err != nil {
		return false, err
	}
	have := s.Attrs
	if k.retainedAsReplica(s.Version, s.Stamp, have) {
		have = have.withRetention(Attributes{})
	}
	if s.Stamp.madeWith(have) || s.Stamp.madeWith(have.withRetention(s.statedRetention())) {
		return false, nil
	}
	original := s.peer
	if original == nil {
		return true, nil
	}
	if err := k.readAttributes(ctx, &k.dst, original); err != nil {
		return false, err
	}
	return original.Attrs.Extend(have).withTags(have.Tags).Digest() != original.Attrs.Digest(), nil
}

// statedRetention returns the retention in e's headers. Unlike Attrs, it includes one that has ended.
func (e *entry) statedRetention() Attributes {
	until, err := time.Parse(time.RFC3339, e.AttributeHeaders.Get(untilHeader))
	if err != nil {
		return Attributes{}
	}
	return Attributes{Mode: e.AttributeHeaders.Get(modeHeader), Until: until.UTC().Format(TimeLayout)}
}
