package migrate

import (
	"slices"
	"time"

	"objstore/copier"
)

// local is a version at the destination.
type local struct {
	copier.Inspected
	otherSource bool              // the stamp is from another source than this run's
	original    copier.Attributes // as they are at the source, once checked
	checked     bool              // compared with its original, or written, in this run
	written     bool              // by this run
	differs     bool              // the comparison failed
}

// own reports whether l is a copy from this run's source.
func (l *local) own() bool { return l.Stamped() && !l.otherSource }

func fromOtherSource(l *local) bool { return l.otherSource }

// copies reports whether l stands for a version at the source. Without this source's stamp, equal
// content decides: another tool or source made the copy, or its metadata left no room.
func (l *local) copies(v copier.Version) bool {
	switch {
	case l.differs:
		return false
	case l.Marker || v.Marker:
		return l.Marker == v.Marker
	case l.Stamped() && l.Stamp.Names(v):
		return true
	}
	return !l.own() && l.ETag != "" && l.ETag == v.ETag && l.Size == v.Size
}

// planRules are the facts about a bucket that its plans depend on.
type planRules struct {
	currentOnly  bool // the source's histories are cut down to their current versions
	replacesNull bool // versioning is suspended in both stores, so neither keeps an overwritten null version
	shared       bool // the bucket has other sources too
	merged       bool // This run takes over a bucket that has other objects.
}

// plan is the difference between the two histories of a key.
//
// S3 can add a version only on top. So the plan finds the longest start of the source's history
// that is here in the same order, and the rest is missing. For example, with a b c there and a c
// here, a is matched, b and c are missing, and the c here is misplaced. Every version here is in
// exactly one list.
type plan struct {
	matched []*local // matched[i] is the copy of the source's version i
	missing []copier.Version

	history   []*local // with currentOnly: what a run with all versions left, which is not selected
	redundant []*local // second copies and, with replacesNull, copies of an overwritten null version
	stale     []*local // copies of what the source no longer has
	misplaced []*local // copies that are wrong, or have a missing version below them
	foreign   []*local // from another source, written here as far as can be known, or the source of a restore
}

func (r planRules) makePlan(src []copier.Version, dst []*local) plan {
	index, nullExists := make(map[string]int, len(src)), false
	for i, v := range src {
		index[v.Origin()], nullExists = i, nullExists || (v.Null() && !v.Marker)
		v.ID = ""
		if !v.Marker {
			index[v.Origin()] = i // as a run with currentOnly names it
		}
	}
	restored, restoredFrom := restoredVersions(dst)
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
		!slices.ContainsFunc(dst[top:], func(l *local) bool { return !l.Marker })
	var hidden *local // the matched marker directly below, above which another one hides nothing
	for at, l := range dst {
		if !l.Marker {
			hidden = nil
		}
		if n := len(p.matched); n < len(src) && l.copies(src[n]) {
			p.matched = append(p.matched, l)
			if l.Marker {
				hidden = l
			}
			continue
		}
		i, exists := index[l.Stamp.Origin]
		list := &p.foreign
		switch {
		case hidden != nil && !hidden.CopiedMarker() && !l.CopiedMarker():
			list = &p.redundant
		case hidden != nil && l.CopiedMarker() && l.Modified.Sub(hidden.Modified) <= time.Millisecond:
			list = &p.redundant // the same write again
		case l.Marker:
			// A marker has no stamp. One on top may be a user's deletion of what the source has.
			ours := l.CopiedMarker() && (top > 0 || len(src) > 0 || !r.shared)
			if p.foreign == nil && (at < top || removed || ours) {
				list = &p.stale
			}
		case l.otherSource:
		case l.differs:
			list = &p.misplaced
		case !l.Stamped() || restored[l] || l.Rewritten():
		case exists && i >= len(p.matched):
			list = &p.misplaced
		case restoredFrom[l]:
		case !exists && l.Stamp.ID == copier.NullVersion && nullExists && r.replacesNull && !l.Retagged():
			list = &p.redundant
		case !exists:
			list = &p.stale
		default:
			list = &p.redundant
		}
		*list = append(*list, l)
	}
	p.missing = src[len(p.matched):]
	return p
}

// restoredVersions returns those that a user made of an older copy, with CopyObject, and those copies.
// Only the repeated stamp shows a restore. So the older copy must stay as long as the restore does:
// without it, the next run would take the user's version for its own, and could remove it.
func restoredVersions(dst []*local) (restored, restoredFrom map[*local]bool) {
	restored, restoredFrom = map[*local]bool{}, map[*local]bool{}
	oldest := map[copier.Stamp]*local{}
	for _, l := range dst {
		older := oldest[l.Stamp]
		if older == nil {
			oldest[l.Stamp] = l
			continue
		}
		restored[l] = true
		if !l.Rewritten() { // changed headers are proof enough
			restoredFrom[older] = true
		}
	}
	return restored, restoredFrom
}

// historyLength counts the versions up to the last that was copied as part of a history. That one
// does not count if it is the copy of the source's current version. A bucket without versioning
// has no history: the next write replaces its object, so the plan must account for that.
func historyLength(src []copier.Version, dst []*local, restored map[*local]bool) int {
	for i, l := range slices.Backward(dst) {
		if l.CopiedMarker() {
			return i + 1
		}
		if l.ID != "" && l.own() && !restored[l] && l.Stamp.ID != copier.CurrentID {
			if slices.ContainsFunc(src, l.Stamp.Names) && (i == len(dst)-1 || !dst[len(dst)-1].own()) {
				return i
			}
			return i + 1
		}
	}
	return 0
}
