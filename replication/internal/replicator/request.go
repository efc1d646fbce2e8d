package replicator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"objstore/copier"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// maxHistory is the longest history that is read from the metadata instead of an S3 listing.
const maxHistory = 16

// completeRequest adds what only the key's version rows can tell.
func (a *attempt) completeRequest() error {
	unread := a.findHorizon()
	r := &a.request
	r.History, r.IsReplica = a.c.history(r.Key), a.isReplica
	if r.Fresh && !r.Full && r.History != nil { // the new version may be gone
		r.Fresh = r.History[0].ID == a.task.Changes[0].Version.String()
	}
	if unread == nil && r.Listed && r.History == nil {
		r.Expires, unread = a.c.expires(r.Key)
	}
	return sourceUnavailable(errors.Join(unread, a.findEdits(), a.findCustomerKeys()))
}

func sourceUnavailable(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w: %w", copier.ErrUnavailable, copier.ErrSource, err)
	}
	return nil
}

// isReplica is copier.Request.IsReplica.
func (a *attempt) isReplica(text string) (bool, error) {
	id, err := metadata.ParseVersionID(text)
	if err != nil {
		return false, err
	}
	if changes := a.task.Changes; len(changes) > 0 && changes[0].Version == id && changes[0].Kind.AddsVersion() {
		return changes[0].Origin.Replica, nil
	}
	v, err := a.version(id)
	return err == nil && v.IsReplica(), sourceUnavailable(err)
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
			v, err := a.version(e.VersionID())
			if err != nil {
				return err
			}
			edited := v.EditPosition() >= a.editsFrom
			if edited && !slices.Contains(r.Changed, e.VersionID().String()) {
				r.Changed = append(r.Changed, e.VersionID().String())
			}
			q.After, q.Target.Seq = key, e.Seq
		}
		more = page.Truncated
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
			v, err := a.version(change.Version)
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
func (a *attempt) version(id metadata.VersionID) (*metadata.Version, error) {
	v, err := a.c.lookup(a.task.Key, id)
	return cmp.Or(v, new(metadata.Version)), err
}

// latest returns a key's newest version or marker, or nil.
func (c *consumer) latest(key string) (*metadata.Version, error) {
	return c.lookup(key, metadata.VersionID{})
}

func (c *consumer) lookup(key string, id metadata.VersionID) (*metadata.Version, error) {
	a, err := c.sub.Ask(&metadata.Query{Op: metadata.QueryGetVersion, Key: key, Target: id,
		Select: metadata.PartSelection{By: metadata.SelectNone}})
	switch {
	case oerr.Is(err, oerr.NoSuchVersion), oerr.Is(err, oerr.NoSuchKey):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return a.Version, nil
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
