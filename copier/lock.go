package copier

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"objstore/metadata"
)

// A default retention at the destination is the usual defence against a compromised source, so a
// replica never gets less. Its lock is part of the write that creates it. A migration instead gives
// each copy exactly its original's lock, by way of a placeholder.

// defaultSlack covers the difference between a version's commit and the time in its ID.
const defaultSlack = time.Hour

// defaultRetention is a bucket's rule for new versions. Zero is none.
type defaultRetention struct {
	mode        string
	years, days int
}

func defaultRetentionOf(lock Element) defaultRetention {
	rule := lock.Child("Rule").Child("DefaultRetention")
	years, _ := strconv.Atoi(rule.Child("Years").Text) // a rule has one of the two
	days, _ := strconv.Atoi(rule.Child("Days").Text)
	return defaultRetention{rule.Child("Mode").Text, years, days}
}

// from returns what is left of the retention of a version that was stored at a time.
func (r defaultRetention) from(stored time.Time) Attributes {
	if r.mode == "" {
		return Attributes{}
	}
	return Attributes{Mode: r.mode, Until: stored.UTC().AddDate(r.years, 0, r.days).Format(TimeLayout)}.Unexpired()
}

// explains reports whether the retention in a can be the one that the rule gave to v.
func (r defaultRetention) explains(v Version, a Attributes) bool {
	return a.Mode != "" && a.Mode == r.mode && a.Until <= r.from(v.stored().Add(defaultSlack)).Until
}

// stored returns when a version was committed. A copy in objstore lists its original's time.
func (v Version) stored() time.Time {
	if id, err := metadata.ParseVersionID(v.ID); err == nil && !id.Null {
		if at := time.UnixMilli(id.ID.UnixMS()); at.After(v.Modified) && time.Until(at) < maxClockSkew {
			return at
		}
	}
	return v.Modified
}

// atLeast returns a with the stronger of its retention and floor's. Compliance wins with its own date,
// because nobody could take back a longer one.
func (a Attributes) atLeast(floor Attributes) Attributes {
	if a.Mode == "" || (a.Mode == floor.Mode && a.Until < floor.Until) || (a.Mode != Compliance && floor.Mode == Compliance) {
		return a.withRetention(floor)
	}
	return a
}

func (a Attributes) withRetention(b Attributes) Attributes {
	a.Mode, a.Until = b.Mode, b.Until
	return a
}

// lockHeaders returns the lock with which the copy of a version is created.
func (t *Transfer) lockHeaders(a Attributes) http.Header {
	h, locked := http.Header{}, a.Mode != "" || a.Hold
	switch {
	case !t.Dst.replicating && (locked || t.DefaultRetention):
		a = Attributes{Mode: governance, Until: placeholderUntil}
	case locked: // MinIO applies no default to a write with any lock
		a = a.Unexpired().atLeast(t.Dst.retention.from(time.Now()))
	}
	if a.Hold {
		h.Set(holdHeader, "ON")
	}
	if a.Mode != "" {
		h.Set(modeHeader, a.Mode)
		h.Set(untilHeader, a.Until)
	}
	return h
}

// keepLocks returns want with the locks that the copy d must keep. logged are the kinds of lock that
// have changed at the source.
func (k *keySync) keepLocks(want Attributes, d *entry, logged Locks) Attributes {
	have := d.Attrs
	floor := k.dst.retention.from(d.stored())
	want.Hold = want.Hold || (have.Hold && logged&LegalHold == 0)
	stronger := want.withRetention(have.Extend(want))
	switch {
	case have.Placeholder(): // from release 0.4
		return want.atLeast(floor)
	case have.Mode == Compliance, logged&Retention == 0, stronger.Digest() == want.Digest():
		return stronger
	case k.dst.retention.explains(d.Version, have):
		return want.atLeast(have)
	case want.Mode != "" && d.Retagged(): // it may have been extended, to less than the copy's own
		return stronger
	}
	floor.Mode, floor.Until = governance, min(floor.Until, have.Until)
	return want.atLeast(floor.Unexpired())
}

// retainedAsReplica reports whether a version of the source has its retention only because it arrived
// as a replica in a bucket with a default. That protects this site, and must not obstruct a failback.
func (k *keySync) retainedAsReplica(v Version, s Stamp, a Attributes) bool {
	return strings.HasPrefix(s.Source, replicaPrefix) && !s.madeWith(a) && k.src.retention.explains(v, a)
}
