package copier

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/internal/edge/bucketid"
)

// A destination can have every version of the source, and still serve another one. For example, a
// user deletes the bad version b by its ID, so the source has a, and the destination a b. Replication
// destroys no version, so it copies a again: a b a. The stamp marks that as a recopy, which from then
// on stands for a. If the source serves nothing, a delete marker goes on top instead.
//
// That is safe only where the source is known to have withdrawn what the destination serves: its log
// says so, or it wrote that copy itself, and no recovery can have lost the original. Any other
// difference is a conflict. The same reasoning keeps a failback from undoing deletions: a copy that
// came from the destination, and that is gone there, is not sent back.
//
// Invariant: a plan that compares the current versions leaves both stores serving the same, or is a
// conflict. The exceptions are a store's own expiry, keys that only the destination ever had, and the
// deletions that archive.go leaves out.

// recopySuffix ends the Stamp.Source of a recopy. Release 0.4 therefore takes it for another source's
// copy, and does not remove it as a duplicate.
const recopySuffix = "+"

// afterLastChange ends the conflicts that suggest a failover. admin.ReplicationFailures looks for it.
const afterLastChange = "after the source's last change"

// evidence is what a plan knows besides the two histories.
type evidence struct {
	Request
	sourceID  string
	peer      bucketid.Identity // the destination
	mutual    bool              // the destination replicates to the source
	keepTimes bool              // so the destination's markers show who wrote them
	hidden    bool              // the source's newest entry is a marker that the rule leaves out
}

func (e *entry) recopy() bool { return e.isCopy() && strings.HasSuffix(e.Stamp.Source, recopySuffix) }

// sender returns the ID of the source that wrote e as a copy, or "".
func (e *entry) sender() string {
	if !e.isCopy() || e.Rewritten() || (e.redated() && !e.duplicate) {
		return ""
	}
	return strings.TrimSuffix(e.Stamp.Source, recopySuffix)
}

// becameCurrent returns when a user's write or deletion made e the current version.
func (e *entry) becameCurrent() time.Time {
	if e.recopy() {
		return e.Modified
	}
	return e.created()
}

// top returns the newest entry of a history, or nil.
func top(history []*entry) *entry {
	if len(history) == 0 {
		return nil
	}
	return history[len(history)-1]
}

func serves(e *entry) bool { return e != nil && !e.Marker }

// versionAt returns e or, for a marker, the version that it hides. That may be nil.
func versionAt(history []*entry, e *entry) *entry {
	for _, v := range slices.Backward(history[:e.index+1]) {
		if !v.Marker {
			return v
		}
	}
	return nil
}

// serveSame reports whether two keys with these newest entries serve the same.
func serveSame(s, d *entry) bool {
	if !serves(s) || !serves(d) {
		return serves(s) == serves(d)
	}
	return s.peer == d || (s.Size == d.Size && s.Headers == d.Headers &&
		(s.ETag == d.ETag || s.receivedAs(d) || d.receivedAs(s)))
}

// ours reports whether this source's replication wrote d.
func (h *histories) ours(d *entry) bool {
	v := versionAt(h.dst, d)
	return v != nil && v.sender() == h.sourceID && (v == d || d.CopiedMarker())
}

// withdrawn reports whether d, which the source does not serve, was deleted or replaced there.
func (h *histories) withdrawn(d *entry) bool {
	if h.ours(d) && d.becameCurrent().After(h.Recovered) {
		return true
	}
	return slices.ContainsFunc(h.Removed, func(v Version) bool {
		if d.Marker {
			return !h.deletedAfter(d, v.Modified)
		}
		return !v.Marker && ((d.isCopy() && d.Stamp.ID == v.ID) ||
			(d.ETag == v.ETag && d.Size == v.Size && !d.created().After(v.Modified)))
	})
}

// deletedAfter reports whether d is a marker that a user added at the destination after a time.
func (h *histories) deletedAfter(d *entry, at time.Time) bool {
	return h.keepTimes && d.Marker && !d.CopiedMarker() && !d.expiryMarker() && d.Modified.After(at)
}

// senderWins reports whether an operator has decided against what the destination has now.
func (h *histories) senderWins() bool {
	d := top(h.dst)
	return !h.SenderWins.IsZero() && (d == nil || !d.Modified.After(h.SenderWins))
}

// cameFromDestination reports whether the destination's replication wrote the version s.
func (h *histories) cameFromDestination(s *entry) bool {
	sender := s.sender()
	if h.peer.ID != "" && sender == (replicaPrefix + h.peer.ID)[:IDLength] {
		return true
	}
	return strings.HasPrefix(sender, replicaPrefix) && sender == h.peerSender
}

// deletedThere reports whether s, which the destination lacks, came from there.
func (h *histories) deletedThere(s *entry) bool {
	at := s.becameCurrent().UnixMilli()
	switch {
	case at <= h.peer.RecoveredMS:
		return false
	case !s.Marker:
		return h.cameFromDestination(s)
	case !s.CopiedMarker() && !s.replica:
		return false
	}
	hidden := versionAt(h.src, s)
	if hidden != nil && hidden.sender() != "" && !strings.HasPrefix(hidden.sender(), replicaPrefix) && !s.replica {
		return false // migrate wrote both
	}
	return (hidden != nil && h.cameFromDestination(hidden)) || (h.mutual && at > h.peer.CreatedMS)
}

// sendsExpiry reports whether the marker s of a lifecycle rule would hide just the copy of a version
// that was written at the source. below is the entry that is sent before it, or nil.
func (h *histories) sendsExpiry(s, below *entry) bool {
	d := top(h.dst)
	if s.index == 0 || h.src[s.index-1].Marker { // the version has expired too
		return !h.Full && serves(d) && h.ours(d) && !d.recopy()
	}
	expired := h.src[s.index-1]
	return !h.expiresReplica(s) && (below == expired || (serves(d) && (d == expired.peer || h.ours(d))))
}

// expiresReplica reports whether s is a lifecycle rule's marker on a version from another site.
func (h *histories) expiresReplica(s *entry) bool {
	if !s.expiryMarker() || s.index == 0 {
		return false
	}
	expired := h.src[s.index-1]
	return expired.replica || expired.relation == received || strings.HasPrefix(expired.sender(), replicaPrefix)
}

// addMissing adds an entry that the destination lacks, unless it should stay at the source.
func (h *histories) addMissing(missing []*entry, s *entry) []*entry {
	switch {
	case h.deletedThere(s):
		return nil // the destination has had whatever lies below, or has displaced it
	case s.expiryMarker() && !h.sendsExpiry(s, top(missing)), h.archivedOver(s), h.lostToDeletion(s):
		return missing
	}
	return append(missing, s)
}

// comparesCurrent reports whether a difference is this request's business. If the key has later
// changes, it may be theirs, and must wait for their turn.
func (h *histories) comparesCurrent() bool {
	later := h.src[h.due(h.src):]
	if h.hidden || slices.ContainsFunc(later, func(s *entry) bool { return s.peer != nil || h.deletedThere(s) }) {
		return false
	}
	if len(later) > 0 && !serves(top(h.src[:len(h.src)-len(later)])) {
		return false // a client may keep only its newest version, and never have deleted the key
	}
	d := top(h.dst)
	lateCopy := serves(d) && h.ours(d) && (d.duplicate || (d.recopy() && d.peer != nil))
	return h.Removed != nil || lateCopy || (h.Full && !h.Partial && len(later) == 0)
}

// planCurrent is for a destination that lacks nothing. It returns what to put on top there, if anything.
func (h *histories) planCurrent() (*entry, error) {
	s, d := top(h.src[:h.due(h.src)]), top(h.dst)
	expired := false
	if s != nil && s.expiryMarker() {
		expired = true
		if s.peer == nil && s.index > 0 {
			s = h.src[s.index-1]
		}
	}
	if d != nil && d.expiryMarker() {
		expired, d = true, top(h.dst[:d.index])
	}
	rolledBackThere := h.Removed == nil && s != nil && s.peer == nil && h.deletedThere(s)
	switch {
	case serveSame(s, d), s != nil && s.customerKey, !serves(s) && !h.Markers:
		return nil, nil
	case s != nil && (h.archivedOver(s) || h.lostToDeletion(s)):
		return nil, nil
	case s == nil && h.Listed && !expired:
		return h.planStray(d)
	case expired && !serves(s) && h.Removed == nil:
		return nil, nil
	case d != nil && h.withdrawn(d) && !rolledBackThere:
		return h.cover(s), nil
	case expired, !h.Markers && d != nil && d.Marker && s.peer != nil:
		return nil, nil
	case h.senderWins():
		return h.cover(s), nil
	case serves(d):
		return nil, fmt.Errorf("%w: the destination serves version %s, which the source lacks or has replaced", ErrConflict, d.ID)
	}
	return nil, fmt.Errorf("%w: the key is deleted at the destination, but the source serves version %s", ErrConflict, s.ID)
}

// planStray is for a key that only a listing of the destination has found. The source may have deleted
// it, expired it, or never had it.
func (h *histories) planStray(d *entry) (*entry, error) {
	switch {
	case h.mutual && h.Expires:
	case h.withdrawn(d) && !h.Resync:
		return h.cover(nil), nil
	case h.mutual && (d.delivered || h.ours(d)): // it may be the only original, so no flag hides it
		return nil, fmt.Errorf("%w: the source once had the key, and has no version left; "+
			"delete it at the destination too, or resync there to get it back", ErrConflict)
	case !h.ours(d):
	case h.senderWins():
		return h.cover(nil), nil
	default:
		return nil, fmt.Errorf("%w: the destination serves its copy %s, but the source has no version left", ErrConflict, d.ID)
	}
	return nil, nil
}

// cover returns the entry whose copy makes the destination serve the same as s, which may be nil.
func (h *histories) cover(s *entry) *entry {
	if serves(s) {
		return s
	}
	marker := Version{Marker: true, Modified: time.Now()}
	if n := len(h.Removed); n > 0 {
		marker.Modified = h.Removed[n-1].Modified
	}
	return &entry{Version: marker}
}

// conflict says why copies up to newest must not go on top of dst[from:], which the source lacks.
func (h *histories) conflict(from int, newest *entry) error {
	if h.senderWins() {
		return nil
	}
	deleted := false
	for _, d := range slices.Backward(h.dst[from:]) {
		switch {
		case h.withdrawn(d) && !d.Marker && !d.duplicate:
			return nil // it has displaced whatever lies below
		case h.withdrawn(d):
		case (d.isCopy() || (d.CopiedMarker() && !h.raised(d))) && d.created().After(newest.Modified):
			return fmt.Errorf("%w: the destination has the copy of a newer version, which the source lacks", ErrConflict)
		case !newest.Marker && h.deletedAfter(d, newest.Modified) && !h.yields(d):
			return fmt.Errorf("%w: the key was deleted at the destination %s", ErrConflict, afterLastChange)
		case !deleted && !d.Marker && !d.isCopy() && d.Modified.After(newest.Modified):
			return fmt.Errorf("%w: version %s was written at the destination %s", ErrConflict, d.ID, afterLastChange)
		case !deleted && !d.Marker && !d.isCopy():
			return fmt.Errorf("%w: version %s was written at the destination, and the source lacks it", ErrConflict, d.ID)
		}
		deleted = deleted || d.Marker
	}
	return nil
}

// yields reports whether a user's marker settles a conflict for the source, by hiding the destination's
// own write. Before the conflict, or with rules in both directions, it is an ordinary deletion.
func (h *histories) yields(marker *entry) bool {
	hidden := versionAt(h.dst, marker)
	return !h.mutual && marker.Modified.After(h.ConflictSince) && hidden != nil && hidden.peer == nil && !hidden.isCopy()
}
