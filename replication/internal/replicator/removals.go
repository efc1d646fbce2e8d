package replicator

import (
	"time"

	"objstore/copier"
	"objstore/metadata"
)

// Bounds of the removals that a consumer keeps for keys with retry rows.
const maxKeptKeys, maxKeptRemovals = 1024, 16

// removals are what only the log knows of a key: the versions and locks that users have taken away.
// They are kept in memory while the key is retried. Losing them errs on the safe side: the copy keeps
// its lock, and a rollback that the stamps do not prove is a conflict.
type removals struct {
	versions []copier.Version
	unlocks  map[string]copier.Locks
}

// removes reports whether a change is among the removals, for which no retry row can stand.
func removes(change metadata.Change) bool {
	return change.Kind == metadata.ChangeDelete || change.Kind == metadata.ChangeLegalHold || change.Kind == metadata.ChangeRetention
}

// addRemovals adds those of the task, and those of the key's failed attempts.
func (a *attempt) addRemovals() {
	r, kept := &a.request, a.c.kept[a.task.Key]
	r.Removed = kept.versions
	for id, locks := range kept.unlocks {
		r.Unlocks[id] |= locks
	}
	for _, change := range a.task.Changes {
		switch {
		case change.Position < a.c.state.RestoredBefore: // the other store may be newer
		case change.Kind == metadata.ChangeLegalHold:
			r.Unlocks[change.Version.String()] |= copier.LegalHold
		case change.Kind == metadata.ChangeRetention:
			r.Unlocks[change.Version.String()] |= copier.Retention
		case change.Kind == metadata.ChangeDelete:
			r.Removed = append(r.Removed, copier.Version{ID: change.Version.String(), ETag: change.ETag,
				Size: change.Size, Marker: change.DeleteMarker, Modified: time.UnixMilli(change.Time)})
		}
	}
}

// keepRemovals follows a failure that lets the cursor pass.
func (a *attempt) keepRemovals() {
	r := &a.request
	if n := len(r.Removed) + len(r.Unlocks); n > 0 && n <= maxKeptRemovals && len(a.c.kept) < maxKeptKeys {
		a.c.kept[r.Key] = removals{r.Removed, r.Unlocks}
	}
}

// forgetRemovals follows a success. The key's later changes may still need the removed versions.
func (a *attempt) forgetRemovals() {
	key := a.task.Key
	if _, kept := a.c.kept[key]; !kept || a.retried != nil || a.c.row(key).Reason == 0 {
		delete(a.c.kept, key)
		if a.task.Partial && a.request.Removed != nil && len(a.request.Unlocks) == 0 {
			a.keepRemovals()
		}
	}
}

// mayRollBack reports whether a user's permanent deletion may have changed what its key serves.
func (c *consumer) mayRollBack(change *metadata.Change) bool {
	if change.Origin.Replica { // of a duplicate or a probe
		return false
	}
	// This is the newest of the versions that the key had at the time.
	a, err := c.sub.Ask(&metadata.Query{Op: metadata.QueryVersions, Prefix: change.Key, Max: 1,
		After: change.Key, Target: metadata.VersionID{Seq: change.SpanSeq + 1}})
	return err != nil || len(a.Versions) == 0 || a.Versions[0].Key != change.Key || a.Versions[0].Seq < change.Seq
}
