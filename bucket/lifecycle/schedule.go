package lifecycle

import (
	"iter"
	"slices"
	"strings"
	"time"

	"objstore/metadata"
)

// Day is the normal length of a day in rules.
const Day = 24 * time.Hour

// maxYear is the last year that S3's date formats can express.
const maxYear = 9999

// Schedule answers when things expire under a configuration's enabled rules. Times are Unix milliseconds. If several
// rules match, the earliest expiry wins.
type Schedule struct {
	rules []Rule
	dayMS int64

	// VersionPrefixes and UploadPrefixes cover every key at which something can expire. Each list is sorted, and none of
	// its prefixes starts with another.
	VersionPrefixes, UploadPrefixes []string
}

// Version is what a filter sees of a version or delete marker.
type Version struct {
	Key          string
	Size         int64
	Tags         []metadata.Pair
	DeleteMarker bool
}

// Expiry is when something expires, and under which rule. The zero value means never.
type Expiry struct {
	Rule *Rule
	Due  int64
}

// Reached reports whether the expiry is due at a time.
func (e Expiry) Reached(now int64) bool { return e.Rule != nil && e.Due <= now }

// Time returns the due time in UTC. ok is false if there is none, or if it is too far ahead to be written as a date.
func (e Expiry) Time() (due time.Time, ok bool) {
	due = time.UnixMilli(e.Due).UTC()
	return due, e.Rule != nil && due.Year() <= maxYear
}

// KeepNewer returns how many noncurrent versions of a key the rule keeps.
func (e Expiry) KeepNewer() uint8 { return uint8(orZero(e.Rule.KeepNewer)) }

func (e *Expiry) offer(r *Rule, due int64) {
	if e.Rule == nil || due < e.Due {
		*e = Expiry{r, due}
	}
}

// Schedule returns the schedule of a valid configuration. day is the length of a day, from a millisecond to Day.
func (c *Config) Schedule(day time.Duration) *Schedule {
	s := &Schedule{dayMS: day.Milliseconds(), rules: make([]Rule, 0, len(c.Rules))}
	for _, r := range c.Rules {
		if !r.Enabled {
			continue
		}
		s.rules = append(s.rules, r)
		if r.Days != nil || r.Date != nil || orZero(r.ExpiredMarker) || r.expiresNoncurrent() {
			s.VersionPrefixes = append(s.VersionPrefixes, orZero(r.Prefix))
		}
		if r.AbortDays != nil {
			s.UploadPrefixes = append(s.UploadPrefixes, orZero(r.Prefix))
		}
	}
	s.VersionPrefixes, s.UploadPrefixes = disjoint(s.VersionPrefixes), disjoint(s.UploadPrefixes)
	return s
}

// disjoint sorts prefixes and drops those that a shorter one covers.
func disjoint(prefixes []string) (kept []string) {
	slices.Sort(prefixes)
	for _, p := range prefixes {
		if len(kept) == 0 || !strings.HasPrefix(p, kept[len(kept)-1]) {
			kept = append(kept, p)
		}
	}
	return kept
}

// Current returns when a current version expires. For a delete marker, that holds only if it is its key's only version.
func (s *Schedule) Current(v Version, created int64) (e Expiry) {
	for r := range s.matching(v) {
		switch {
		case r.Days != nil:
			e.offer(r, s.after(created, *r.Days))
		case r.Date != nil:
			e.offer(r, r.Date.UnixMilli())
		case v.DeleteMarker && orZero(r.ExpiredMarker):
			e.offer(r, created)
		}
	}
	return e
}

// Noncurrent returns when a noncurrent version or delete marker expires. since is the creation time of the next newer
// version, and newer counts the key's newer noncurrent versions and markers.
func (s *Schedule) Noncurrent(v Version, since int64, newer int) (e Expiry) {
	for r := range s.matching(v) {
		if r.expiresNoncurrent() && int64(newer) >= orZero(r.KeepNewer) {
			e.offer(r, s.after(since, orZero(r.NoncurrentDays)))
		}
	}
	return e
}

// Upload returns when an incomplete multipart upload is aborted.
func (s *Schedule) Upload(key string, created int64) (e Expiry) {
	for r := range s.matching(Version{Key: key}) {
		if r.AbortDays != nil {
			e.offer(r, s.after(created, *r.AbortDays))
		}
	}
	return e
}

// after adds days to a time and rounds up to the next midnight UTC, as S3 does.
func (s *Schedule) after(t, days int64) int64 { return (t/s.dayMS + days + 1) * s.dayMS }

func (s *Schedule) matching(v Version) iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		for i := range s.rules {
			if r := &s.rules[i]; r.matches(&v) && !yield(r) {
				return
			}
		}
	}
}

func (f *Filter) matches(v *Version) bool {
	switch {
	case !strings.HasPrefix(v.Key, orZero(f.Prefix)),
		v.DeleteMarker && !f.prefixOnly(),
		f.LargerThan != nil && v.Size <= *f.LargerThan,
		f.SmallerThan != nil && v.Size >= *f.SmallerThan:
		return false
	}
	for _, tag := range f.Tags {
		if !slices.Contains(v.Tags, metadata.Pair{Name: tag.Key, Value: tag.Value}) {
			return false
		}
	}
	return true
}
