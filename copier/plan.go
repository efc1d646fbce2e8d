package copier

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// relation says why two versions in different stores are the same.
type relation int

const (
	alike    relation = iota // no stamp ties them: they are markers or have equal content, in the same place
	sent                     // the destination has the copy
	received                 // the source has the copy, or both have copies of one original
)

// entry is a version or a marker in either history.
type entry struct {
	Inspected
	read        bool // its headers have been read
	customerKey bool // it uses SSE-C, so they cannot be
	// At the source, one of these is set if Request.IsReplica has been asked.
	replica, local bool
	deletedBy      *entry // the nearest marker above it that dropMarkers has taken out, or nil

	// makePlan sets the rest.
	index        int
	peer         *entry // the same version in the other store
	relation     relation
	duplicate    bool // a copier wrote it, although an older entry is a copy of the same original
	restored     bool // a user made it from an older entry with CopyObject, which keeps the stamp
	restoredFrom bool // it is that older entry; without it, the restore would look like a copier's write
}

func (e *entry) isCopy() bool { return e.Stamped() && !e.restored }

// created returns when a user wrote the version, in whichever store.
func (e *entry) created() time.Time {
	if at, err := time.Parse(TimeLayout, e.Stamp.modified); err == nil && e.isCopy() {
		return at
	}
	return e.Modified
}

// redated reports whether e is later than the time that its stamp says the copy has kept.
// A user's restore is, and so is a duplicate. The status REPLICA cannot show a restore, because the
// rule for the way back replaces that status.
func (e *entry) redated() bool {
	return strings.HasPrefix(e.Stamp.Attempt, keptTimePrefix) &&
		e.Modified.UTC().Format(TimeLayout) > e.Stamp.modified
}

// restoredOver reports whether a user restored e after its original had been replaced. above are the
// entries above that original. Unlike markRepeats, it works after the true copy has expired.
func (e *entry) restoredOver(above []*entry) bool {
	return e.redated() && !e.duplicate && len(above) > 0 && !above[0].created().After(e.Modified)
}

// origins returns the values of Stamp.Origin that name v: as a version, and as a current object.
func (v Version) origins() []string {
	return []string{v.Origin(), Version{ETag: v.ETag, Modified: v.Modified}.Origin()}
}

func link(s, d *entry, r relation) {
	s.peer = d
	d.peer = s
	s.relation = r
	d.relation = r
}

// histories are the newest entries of a key in both stores, oldest first.
type histories struct {
	src, dst       []*entry
	srcCut, dstCut bool // older entries may exist
	evidence
	peerSender string // the Stamp.Source of copies whose originals the destination has
}

// plan is what replication must do for one key.
//
// Both stores delete versions on their own, so their histories need not be equal. But versions are
// copied in order. The newest one that both have, the anchor, therefore proves that all older ones
// have been copied, and only those above it can be missing. For example, with a b d at the source
// and b c at the destination, b is the anchor, a has expired there, c was deleted here, and d is
// missing.
//
// A version that a user wrote at the destination makes the key a conflict, and so does a user's later
// deletion. It is also a conflict if the key would end with an older version, which protects the
// destination from a restored backup. current.go decides that, and what follows from deletions by ID.
//
// Invariant: unless an operator asks for it, a copy hides only what came from the source or was deleted
// there. The source's current version is not linked to an entry that was already hidden when a user
// wrote that version.
type plan struct {
	duplicates []*entry // at the destination, written by this source
	missing    []*entry
	covers     bool // missing is one recopy or marker, which only makes both stores serve the same
	skipped    []Skip
	conflict   error  // if set, missing must not be copied
	expired    *entry // at the destination; it keeps its tags and locks, from which a retry finds the conflict again
}

const (
	skipCustomerKey = "it is encrypted with a customer's key (SSE-C), which only the key's owner can copy"
	skipBelowNewer  = "the destination lacks it, but already has a newer version; " +
		"save it under another key if it is needed, and delete it by its ID"
	skipUnencrypted = "it is encrypted, but an earlier copy at the destination is not; " +
		"delete all versions of the key there"
)

// makePlan needs the headers that survey reads. It does no I/O, and may be called only once.
func (h *histories) makePlan(sourceID string) (p plan) {
	h.sourceID = sourceID
	markRepeats(h.src)
	markRepeats(h.dst)
	anchor := h.linkByStamps()
	if anchor < 0 {
		anchor = h.linkLeadingMarkers()
	}
	due := h.due(h.src)
	var absent []*entry // since the last linked version
	next := 0           // in dst, above the last linked entry
	for i, s := range h.src {
		if s.customerKey {
			p.skipped = append(p.skipped, Skip{s.ID, skipCustomerKey})
		}
		if s.peer == nil && (s.customerKey || s.duplicate) {
			continue
		}
		if s.peer == nil && p.missing == nil && i < due && !h.expiresReplica(s) {
			h.linkAlike(s, next)
		}
		switch {
		case s.peer != nil:
			if !s.Marker {
				p.skipped, absent = append(p.skipped, h.neverCopied(absent, s)...), nil
			}
			if s.relation == sent && s.exposedBy(s.peer) {
				p.skipped = append(p.skipped, Skip{s.ID, skipUnencrypted})
			}
			next = max(next, s.peer.index+1)
		case i >= due && h.deletedThere(s): // although it is not due, it has displaced the older changes
			p.missing = nil
		case i >= due:
		case i > anchor:
			p.missing = h.addMissing(p.missing, s)
		default:
			absent = append(absent, s)
		}
	}
	for _, d := range h.dst {
		if d.peer == nil && ((d.duplicate && !d.restoredFrom && d.Stamp.Source == sourceID && !d.Rewritten()) || h.lateMarker(d, sourceID)) {
			p.duplicates = append(p.duplicates, d)
		}
	}
	if p.missing != nil {
		p.conflict = h.conflict(h.firstOwnChange(next, p.missing[0]), top(p.missing))
	} else if h.comparesCurrent() {
		var cover *entry
		if cover, p.conflict = h.planCurrent(); cover != nil {
			p.missing, p.covers = []*entry{cover}, true
		}
	}
	h.linkEarlierCopies()
	return p
}

// firstOwnChange returns the index in dst from which the destination's own changes may lie. That is
// next, unless linkAlike has passed entries that users made there after the source's oldest missing
// change. Equal content does not make those copies: after a failover, a job repeats its lost work.
func (h *histories) firstOwnChange(next int, oldestMissing *entry) int {
	at := oldestMissing.becameCurrent()
	for _, d := range slices.Backward(h.dst[:next]) {
		switch {
		case d.peer == nil:
		case d.relation != alike:
			return next
		case d.Marker && !h.deletedAfter(d, at):
		case d.isCopy() || !d.Modified.After(at):
		case d.crowded && !h.keepTimes: // a copy would have neither a stamp nor its original's time
		default:
			next = d.index
		}
	}
	return next
}

// linkEarlierCopies lets a version's tags and locks reach all its copies.
func (h *histories) linkEarlierCopies() {
	originals := map[string]*entry{}
	for _, d := range h.dst {
		if d.relation == sent {
			originals[d.Stamp.Origin] = d.peer
		}
	}
	for _, d := range h.dst {
		if s := originals[d.Stamp.Origin]; s != nil && d.peer == nil && d.sender() == h.sourceID {
			d.peer, d.relation = s, sent
		}
	}
}

func (e *entry) exposedBy(copied *entry) bool {
	return e.Encryption.Algorithm != "" && copied.Encryption.Algorithm == ""
}

// markRepeats numbers a history, and finds the entries whose original already has an older copy.
func markRepeats(history []*entry) {
	origins, stamps := map[string]bool{}, map[Stamp]*entry{}
	for i, e := range history {
		e.index = i
		if e.Stamped() {
			e.restored = e.local && strings.HasPrefix(e.Stamp.Source, replicaPrefix)
			if older := stamps[e.Stamp]; older != nil {
				e.restored, older.restoredFrom = true, true
			}
			e.duplicate = origins[e.Stamp.Origin] && !e.restored && !e.recopy()
			stamps[e.Stamp] = e
			if !e.redated() { // a restore that has outlived its copy does not stand for the original
				origins[e.Stamp.Origin] = true
			}
		}
	}
}

// linkByStamps links originals and copies, and returns the anchor's index in src, or -1.
func (h *histories) linkByStamps() (anchor int) {
	copies, originals := map[string]*entry{}, map[string]*entry{}
	for _, d := range h.dst {
		if d.isCopy() && !d.duplicate {
			copies[d.Stamp.Origin] = d
		}
		if d.read {
			for _, origin := range d.origins() {
				originals[origin] = d
			}
		}
	}
	anchor, next := -1, 0
	for i, s := range h.src {
		for _, origin := range s.origins() {
			if d := copies[origin]; d != nil && d.peer == nil && s.peer == nil {
				if d.restored = d.restoredOver(h.src[i+1:]); !d.restored {
					link(s, d, sent)
				}
			}
		}
		if s.peer == nil && s.isCopy() && !s.Rewritten() {
			if d := cmp.Or(originals[s.Stamp.Origin], copies[s.Stamp.Origin]); d != nil && (d.index >= next || s.recopy()) {
				if s.restored = s.restoredOver(h.dst[d.index+1:]); !s.restored {
					link(s, d, received)
				}
				if s.Stamp.Names(d.Version) {
					h.peerSender = cmp.Or(s.sender(), h.peerSender)
				}
			}
		}
		if s.peer != nil {
			anchor, next = i, max(next, s.peer.index+1)
		}
	}
	return anchor
}

// linkLeadingMarkers finds an anchor by its stated time, after all versions below it have expired.
func (h *histories) linkLeadingMarkers() (anchor int) {
	anchor = -1
	for _, d := range h.dst {
		if !d.Marker {
			break
		}
		i, found := slices.BinarySearchFunc(h.src, d.Modified,
			func(s *entry, at time.Time) int { return s.Modified.Compare(at) })
		if found && h.src[i].Marker && (d.CopiedMarker() || h.src[i].CopiedMarker()) {
			link(h.src[i], d, alike)
			anchor = i
		}
	}
	return anchor
}

// linkAlike looks for s among the unlinked entries that start at dst[from]. That finds markers, and
// copies that another tool made or whose metadata left no room for a stamp.
func (h *histories) linkAlike(s *entry, from int) {
	var match *entry
	for _, d := range h.dst[from:] {
		if d.peer != nil || (match != nil && !d.Marker && d.created().After(s.created())) {
			break
		}
		switch {
		case d.duplicate:
		case s.Marker && d.expiryMarker() && !s.CopiedMarker() && !s.replica: // it stands for no deletion
		case s.Marker && d.Marker:
			match = cmp.Or(match, d)
		case s.Marker:
			match = nil // a marker below an older version stands for an earlier deletion
		case s.read && d.read && d.ETag == s.ETag && d.Size == s.Size && d.Headers == s.Headers &&
			!s.exposedBy(d) && (!d.Stamped() || d.created().Equal(s.created())) && !h.writtenAgain(s, d) && !h.diverged(s, d):
			link(s, d, alike)
			return
		}
	}
	if match != nil {
		link(s, match, alike)
	}
}

// diverged reports whether users wrote s and the older d separately, because the destination has other
// changes between d and the last common version. In the other direction those are a conflict, and so they
// must be in this one. Otherwise a failback would succeed, and leave that conflict to the old site.
func (h *histories) diverged(s, d *entry) bool {
	if h.cameFromDestination(s) { // its stamp names another version there
		return true
	}
	if s.isCopy() || s.replica || s.crowded || !d.Modified.Before(s.Modified) {
		return false
	}
	for _, below := range slices.Backward(h.dst[:d.index]) {
		if !below.duplicate && (below.peer == nil || !below.Marker) {
			return below.peer == nil
		}
	}
	return false
}

// writtenAgain reports whether s is a new write of d's content, because d was already hidden at the
// time of s. Copies that did not keep their times are that late too, but there the entries that hide
// d also follow s.
func (h *histories) writtenAgain(s, d *entry) (hidden bool) {
	if d.Stamped() && !s.redated() {
		return false // the stamp has the time at which s was written
	}
	for _, above := range h.dst[d.index+1:] {
		if above.duplicate {
			continue
		}
		if !above.created().Before(s.Modified) {
			break
		}
		if slices.ContainsFunc(h.src[s.index+1:], func(e *entry) bool {
			return e.peer == above || (e.Marker == above.Marker && e.ETag == above.ETag)
		}) {
			return false
		}
		hidden = true
	}
	return hidden
}

// neverCopied returns those absent versions below a linked one that migrate --current has left out.
// Any others have expired at the destination, or have lost a conflict.
func (h *histories) neverCopied(absent []*entry, above *entry) (skipped []Skip) {
	if absent == nil || above.relation != sent || above.peer.Stamp.ID != CurrentID {
		return nil
	}
	olderKept := false
	for _, d := range slices.Backward(h.dst[:above.peer.index]) {
		if !d.Marker && !d.read {
			return nil // it may be one of them
		}
		if olderKept = !d.Marker && d.peer != nil; olderKept {
			break
		}
	}
	if !olderKept && h.dstCut {
		return nil
	}
	for _, s := range slices.Backward(absent) {
		if !s.Marker {
			skipped = append(skipped, Skip{s.ID, skipBelowNewer})
		}
	}
	return skipped
}

// lateMarker reports whether d repeats an older marker, and now hides one of this source's copies.
// Its condition passed because that copy has the same ETag as the one that it was meant for. The
// destination then had to raise its stated time, to exactly 1 ms after the copy's.
func (h *histories) lateMarker(d *entry, sourceID string) bool {
	if !d.CopiedMarker() || !h.raised(d) {
		return false
	}
	hidden := h.dst[d.index-1]
	if hidden.peer == nil || hidden.Stamp.Source != sourceID {
		return false
	}
	for i := 1; i < hidden.index; i++ {
		if m := h.dst[i]; m.CopiedMarker() && m.peer != nil && h.dst[i-1].ETag == hidden.ETag {
			return true
		}
	}
	return false
}

func (h *histories) raised(d *entry) bool {
	return d.index > 0 && d.Modified.Sub(h.dst[d.index-1].Modified) == time.Millisecond
}
