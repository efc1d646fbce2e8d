package replicator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"objstore/cmd/objstore/internal/copier"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// maxHistory is the longest history that is read from the metadata instead of an S3 listing.
const maxHistory = 16

// completeRequest adds what only the key's version rows can tell.
func (a *attempt) completeRequest() error {
	a.request.History = a.c.history(a.task.Key)
	if err := errors.Join(a.findEdits(), a.findCustomerKeys()); err != nil {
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
			v, err := a.version(e.VersionID())
			if err != nil {
				return err
			}
			if v.EditPosition() >= a.editsFrom {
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
	answer, err := a.c.sub.Ask(&metadata.Query{Op: metadata.QueryGetVersion, Key: a.task.Key, Target: id,
		Select: metadata.PartSelection{By: metadata.SelectNone}})
	switch {
	case oerr.Is(err, oerr.NoSuchVersion):
		return new(metadata.Version), nil
	case err != nil:
		return nil, err
	}
	return answer.Version, nil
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
