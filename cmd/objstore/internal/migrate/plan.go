package migrate

import "slices"

// local is a version at the destination.
type local struct {
	version
	stamp      stamp  // zero on markers, and on what users wrote
	headers    string // digest of the stored headers
	encryption encryption
	attrs      attributes // as they are here
	original   attributes // as they are at the source, once checked
	checked    bool       // compared with its original, or written, in this run
	written    bool       // by this run
	differs    bool       // the comparison failed
}

func (l *local) stamped() bool { return l.stamp != stamp{} }

// copies reports whether l stands for a version at the source. Without a stamp, equal content
// decides: another tool made the copy, or its metadata left no room.
func (l *local) copies(v version) bool {
	switch {
	case l.differs:
		return false
	case l.marker || v.marker:
		return l.marker == v.marker
	case l.stamped():
		return l.stamp.origin == v.origin()
	}
	return l.etag != "" && l.etag == v.etag && l.size == v.size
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

	redundant []*local // second copies, and copies of a null version that was overwritten
	stale     []*local // copies of what the source no longer has
	misplaced []*local // copies that are wrong, or have a missing version below them
	foreign   []*local // written here, as far as can be known
}

func makePlan(src []version, dst []*local) plan {
	var p plan
	index, nullExists := make(map[string]int, len(src)), false
	for i, v := range src {
		index[v.origin()], nullExists = i, nullExists || v.null() && !v.marker
	}
	top := len(dst) // above the newest copy
	for top > 0 && !dst[top-1].stamped() {
		top--
	}
	removed := len(src) == 0 && top > 0 &&
		!slices.ContainsFunc(dst[top:], func(l *local) bool { return !l.marker })
	afterMarker := false // directly above a matched marker, another one hides nothing
	seen := map[stamp]bool{}
	for at, l := range dst {
		restored := seen[l.stamp] // by a user, with CopyObject
		seen[l.stamp] = true
		if n := len(p.matched); n < len(src) && l.copies(src[n]) {
			p.matched, afterMarker = append(p.matched, l), l.marker
			continue
		}
		afterMarker = afterMarker && l.marker
		i, exists := index[l.stamp.origin]
		list := &p.foreign
		switch {
		case afterMarker:
			list = &p.redundant
		case l.marker:
			// A marker has no stamp. One on top may be a user's deletion of what the source has.
			if p.foreign == nil && (at < top || removed) {
				list = &p.stale
			}
		case l.differs:
			list = &p.misplaced
		case !l.stamped() || restored:
		case !exists && l.stamp.id == nullVersion && nullExists:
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
