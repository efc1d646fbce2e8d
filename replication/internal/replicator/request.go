package replicator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"objstore/internal/copier"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// maxHistory is the longest history that is read from the metadata instead of an S3 listing.
const maxHistory = 16

// completeRequest adds what only the key's version rows can tell.
func (a *attempt) completeRequest() error {
	unread := a.findHorizon()
	a.request.History = a.c.history(a.task.Key)
	if err := errors.Join(unread, a.findEdits(), a.findUnlocksInGap(), a.findCustomerKeys()); err != nil {
		return fmt.Errorf("%w: %w: %w", copier.ErrUnavailable, copier.ErrSource, err)
	}
	return nil
}

// findEdits names the versions whose tags or locks a user has changed since editsFrom. A walk or a
// retry row does not list them. Without their IDs, the copier would keep the destination's values
// after a recovery, and wherever the destination has the original.
func (a *attempt) findEdits() error {
	key, r := a.task.Key, &a.request
	q := metadata.Query{Op: metadata.QueryVersions, Prefix: key, Max: maxHistory}
	for more := a.editsFrom > 0; more; {
		page, err := a.c.sub.Ask(&q)
		if err != nil {
			return err
		}
		for _, e := range page.Versions {
			if e.Key != key {
				return nil
			}
			v, owed, err := a.version(e.VersionID())
			if err != nil {
				return err
			}
			edited := v.EditPosition() >= a.editsFrom
			if edited || owed { // a relayed change has no EditPosition
				r.Unlocks[e.VersionID().String()] |= possibleUnlocks(v)
			}
			if edited && !slices.Contains(r.Changed, e.VersionID().String()) {
				r.Changed = append(r.Changed, e.VersionID().String())
			}
			q.After, q.Target.Seq = key, e.Seq
		}
		more = page.Truncated
	}
	return nil
}

// possibleUnlocks returns the locks that changes of an unknown kind may have released. A released
// hold is recorded as off, but a removed retention leaves no trace.
func possibleUnlocks(v *metadata.Version) copier.Locks {
	if v.Lock.Hold == metadata.HoldOff {
		return copier.Retention | copier.LegalHold
	}
	return copier.Retention
}

// findUnlocksInGap lets an edit that overtakes a walk carry the version's earlier releases. The
// version counts as replicated once its last change has arrived.
func (a *attempt) findUnlocksInGap() error {
	for i := 0; i < len(a.task.Changes) && a.awaitsWalk; i++ {
		if change := &a.task.Changes[i]; !change.Kind.AddsVersion() {
			v, _, err := a.version(change.Version)
			if err != nil {
				return err
			}
			a.request.Unlocks[change.Version.String()] |= possibleUnlocks(v)
		}
	}
	return nil
}

// findCustomerKeys asks for a full comparison if the task adds an SSE-C version. An earlier attempt
// may have skipped it and copied a newer one, without a commit. The copier would not look below that
// copy, so the version would never be listed as skipped.
func (a *attempt) findCustomerKeys() error {
	r := &a.request
	for i := 0; i < len(a.task.Changes) && !r.Full && len(r.History) != 1; i++ {
		if change := &a.task.Changes[i]; change.Kind.AddsVersion() {
			v, _, err := a.version(change.Version)
			if err != nil {
				return err
			}
			if v.Encryption.Mode == metadata.SSEC {
				r.Full, r.Fresh = true, false
			}
		}
	}
	return nil
}

// version reads a version of the key without its parts. One that has been deleted is zero.
// owed says that its last change is not known to have arrived.
func (a *attempt) version(id metadata.VersionID) (_ *metadata.Version, owed bool, _ error) {
	answer, err := a.c.sub.Ask(&metadata.Query{Op: metadata.QueryGetVersion, Key: a.task.Key, Target: id,
		Select: metadata.PartSelection{By: metadata.SelectNone}})
	switch {
	case oerr.Is(err, oerr.NoSuchVersion):
		return new(metadata.Version), false, nil
	case err != nil:
		return nil, false, err
	}
	return answer.Version, answer.Replication != nil && answer.Replication.Status != metadata.ReplicationCompleted, nil
}

// history returns all versions of a key, oldest first, or nil to leave the listing to the copier.
// It does that for delete markers, because only the listing checks the author's right to see them.
func (c *consumer) history(key string) (history []copier.Version) {
	for _, limit := range []int{2, maxHistory + 1} { // most keys have one version
		a, err := c.sub.Ask(&metadata.Query{Op: metadata.QueryVersions, Prefix: key, Max: limit})
		if err != nil {
			return nil
		}
		versions := slices.DeleteFunc(a.Versions, func(v metadata.VersionEntry) bool { return v.Key != key })
		if a.Truncated && a.Next == key {
			continue
		}
		for _, v := range slices.Backward(versions) {
			if v.DeleteMarker {
				return nil
			}
			history = append(history, copier.Version{ID: v.VersionID().String(), ETag: v.ETag, Size: v.Size, Modified: time.UnixMilli(v.ModTime)})
		}
		break
	}
	return history
}
