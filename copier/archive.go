package copier

import (
	"slices"

	"objstore/metadata"
)

// A rule without delete markers keeps an archive, which no deletion at the source may change. To delete
// a key for good, a client deletes each version by its ID, newest first. Every step but the last looks
// like a rollback, so following those would leave the archive serving the key's oldest version.
//
// Invariant: such a rule never hides the copy of a version behind an older one because the source has
// deleted that version.

// dropMarkers takes the markers out of the source's history, for a rule that does not copy them.
func (h *histories) dropMarkers() {
	h.hidden = !serves(top(h.src[:h.due(h.src)]))
	var marker *entry
	for _, s := range slices.Backward(h.src) {
		if s.Marker {
			marker = s
		}
		s.deletedBy = marker
	}
	h.src = slices.DeleteFunc(h.src, func(e *entry) bool { return e.Marker })
}

// archivedOver reports whether an archive has a newer version than s, which the source has deleted.
func (h *histories) archivedOver(s *entry) bool {
	return !h.Markers && slices.ContainsFunc(h.dst, func(d *entry) bool {
		return !d.Marker && !d.duplicate && d.peer == nil && h.ours(d) && h.withdrawn(d) && sequence(d.Stamp.ID) > sequence(s.ID)
	})
}

// sequence orders the source's versions by their IDs, which unlike their times depend on no clock.
func sequence(versionID string) uint64 {
	id, _ := metadata.ParseVersionID(versionID) // the null version is the oldest
	return id.Seq
}

// lostToDeletion reports whether both stores have deleted the key since s, as after a failback. Its copy
// would bring the key back at the destination, because no marker could follow it.
func (h *histories) lostToDeletion(s *entry) bool {
	d := top(h.dst)
	return s.deletedBy != nil && d != nil && d.Marker && (s.deletedBy.replica || h.deletedAfter(d, s.Modified))
}
