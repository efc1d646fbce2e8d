package migrate

import (
	"slices"
	"strings"
	"time"
)

// local is a version at the destination.
type local struct {
	version
	stamp       stamp  // zero on markers, and on what users wrote
	otherSource bool   // the stamp is from another source than this run's
	headers     string // digest of the stored headers
	encryption  encryption
	attrs       attributes // as they are here
	original    attributes // as they are at the source, once checked
	checked     bool       // compared with its original, or written, in this run
	written     bool       // by this run
	differs     bool       // the comparison failed
}

func (l *local) stamped() bool { return l.stamp != stamp{} }

// own reports whether l is a copy from this run's source.
func (l *local) own() bool { return l.stamped() && !l.otherSource }

// rewritten reports whether a user changed a copy's headers, and kept its bytes and its stamp.
func (l *local) rewritten() bool { return !strings.HasPrefix(l.headers, l.stamp.headers) }

// retagged reports whether a copy's tags or lock have changed since it was made, by a user or by a run.
func (l *local) retagged() bool { return l.attrs.digest() != l.stamp.attributes }

func fromOtherSource(l *local) bool { return l.otherSource }

// copies reports whether l stands for a version at the source. Without this source's stamp, equal
// content decides: another tool or source made the copy, or its metadata left no room.
func (l *local) copies(v version) bool {
	switch {
	case l.differs:
		return false
	case l.marker || v.marker:
		return l.marker == v.marker
	case l.stamped() && l.stamp.names(v):
		return true
	}
	return !l.own() && l.etag != "" && l.etag == v.etag && l.size == v.size
}

// planRules are the facts about a bucket that its plans depend on.
type planRules struct {
	currentOnly  bool // the source's histories are cut down to their current versions
	replacesNull bool // versioning is suspended in both stores, so neither keeps an overwritten null version
	shared       bool // the bucket has other sources too
}

// plan is the difference between the two histories of a key.
//
// S3 can add a version only on top. So the plan finds the longest start of the source's history
// that is here in the same order, and the rest is missing. For example, with a b c there and a c
// here, a is matched, b and c are missing, and the c here is misplaced. Every version here is in
// exactly one list.
type plan struct {
	matched []*local // matched[i] is the copy of the source's version i
	missing []version

	history   []*local // with currentOnly: what a run with all versions left, which is not selected
	redundant []*local // second copies and, with replacesNull, copies of an overwritten null version
	stale     []*local // copies of what the source no longer has
	misplaced []*local // copies that are wrong, or have a missing version below them
	foreign   []*local // from another source, or written here as far as can be known
}

func (r planRules) makePlan(src []version, dst []*local) plan {
	index, nullExists := make(map[string]int, len(src)), false
	for i, v := range src {
		index[v.origin()], nullExists = i, nullExists || v.null() && !v.marker
		if v.id = ""; !v.marker {
			index[v.origin()] = i // as a run with currentOnly names it
		}
	}
	restored := restoredVersions(dst)
	start := 0
	if r.currentOnly {
		start = historyLength(src, dst, restored)
	}
	p := plan{history: dst[:start]}
	dst = dst[start:]
	top := len(dst) // above the newest copy
	for top > 0 && !dst[top-1].own() {
		top--
	}
	removed := len(src) == 0 && top > 0 &&
		!slices.ContainsFunc(dst[top:], func(l *local) bool { return !l.marker })
	var hidden *local // the matched marker directly below, above which another one hides nothing
	for at, l := range dst {
		if !l.marker {
			hidden = nil
		}
		if n := len(p.matched); n < len(src) && l.copies(src[n]) {
			if p.matched = append(p.matched, l); l.marker {
				hidden = l
			}
			continue
		}
		i, exists := index[l.stamp.origin]
		list := &p.foreign
		switch {
		case hidden != nil && !hidden.copiedMarker() && !l.copiedMarker():
			list = &p.redundant
		case hidden != nil && l.copiedMarker() && l.modified.Sub(hidden.modified) <= time.Millisecond:
			list = &p.redundant // the same write again
		case l.marker:
			// A marker has no stamp. One on top may be a user's deletion of what the source has.
			ours := l.copiedMarker() && (top > 0 || len(src) > 0 || !r.shared)
			if p.foreign == nil && (at < top || removed || ours) {
				list = &p.stale
			}
		case l.otherSource:
		case l.differs:
			list = &p.misplaced
		case !l.stamped() || restored[l] || l.rewritten():
		case !exists && l.stamp.id == nullVersion && nullExists && r.replacesNull && !l.retagged():
			list = &p.redundant
		case !exists:
			list = &p.stale
		case i >= len(p.matched):
			list = &p.misplaced
		default:
			list = &p.redundant
		}
		*list = append(*list, l)
	}
	p.missing = src[len(p.matched):]
	return p
}

// restoredVersions returns those that a user made of an older copy, with CopyObject.
func restoredVersions(dst []*local) map[*local]bool {
	restored, seen := map[*local]bool{}, map[stamp]bool{}
	for _, l := range dst {
		restored[l], seen[l.stamp] = seen[l.stamp], true
	}
	return restored
}

// historyLength counts the versions up to the last that was copied as part of a history. That one
// does not count if it is the copy of the source's current version. A bucket without versioning
// has no history: the next write replaces its object, so the plan must account for that.
func historyLength(src []version, dst []*local, restored map[*local]bool) int {
	for i, l := range slices.Backward(dst) {
		if l.copiedMarker() {
			return i + 1
		}
		if l.id != "" && l.own() && !restored[l] && l.stamp.id != currentID {
			if slices.ContainsFunc(src, l.stamp.names) && (i == len(dst)-1 || !dst[len(dst)-1].own()) {
				return i
			}
			return i + 1
		}
	}
	return 0
}
