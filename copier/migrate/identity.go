package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/copier"
)

// An address does not identify a source: a port forward or a new installation can put another store
// there, with the same bucket names. Its objects would replace the copies, and --delete would remove
// the rest. So a bucket counts as the recorded one only if it has the recorded creation time or,
// where that is unknown, still holds the original of a copy. The record's ID then says which copies
// are this source's, and a run replaces or removes no others. A source that reveals no creation
// times counts as a new one at another address, so the mark of --finish does not apply to it there.

const (
	acceptAdvice = "check the source's address; if it is right, --accept-source lets this source's objects " +
		"replace the earlier copies, and with --delete, remove all that it lacks"
)

var (
	errOtherSource = errors.New("the source's bucket has another creation time than the one that was copied here, " +
		"so it is another store or was created again; " + acceptAdvice)
	errUnprovenSource = errors.New("the source reveals no creation time and has the original of no copy here, " +
		"so it may be another store; " + acceptAdvice)
	errFinished = errors.New("the migration was finished with --finish, and another run would bring back what clients " +
		"have deleted since; leave it out with --bucket or --exclude, or pass --ignore-finish")
)

// preflight refuses the whole run before its first write, if any bucket is finished, has another
// source, or is the original of the source's.
func (m *migration) preflight(ctx context.Context, buckets []*bucketSync) error {
	refused := map[error][]string{}
	for _, b := range buckets {
		tags, err := b.tagsHere(ctx)
		if err != nil {
			continue // identify reads them again, and reports this
		}
		if _, err = b.loadRecord(tags); err == nil {
			err = b.checkDirection(ctx)
			if err != nil && !errors.Is(err, errSwapped) {
				return fmt.Errorf("read the tags of %s: %w", b.name, err)
			}
		}
		if err != nil {
			refused[err] = append(refused[err], b.name)
		}
	}
	for _, err := range []error{errOtherSource, errFinished, errSwapped} {
		if names := refused[err]; names != nil {
			return fmt.Errorf("nothing was changed: %s: %w", examples(names, int64(len(names))), err)
		}
	}
	return nil
}

// confirmSource ends the run if another store has taken over the address since it began.
func (b *bucketSync) confirmSource(ctx context.Context) error {
	if b.created == "" {
		return nil
	}
	all, err, _ := b.bucketListing.Do("", func() (any, error) { return b.sourceBuckets(ctx) })
	if err == nil && creationDigest(all.(map[string]time.Time)[b.name]) != b.created {
		err = copier.Permanentf("the source's bucket %s was replaced or removed during the run; check the source's address", b.name)
		b.stop(err)
	}
	return err
}

// creationDigest is the value of createdField.
func creationDigest(created time.Time) string {
	if created.Unix() <= 0 {
		return ""
	}
	return copier.Digest(created.UTC().Format(copier.TimeLayout))
}

// path is the value of pathField. Copying a/x/ to b/x/ is a part of copying a/ to b/, so both get
// the same value, and share their copies and the mark of --finish.
func (b *bucketSync) path(f copier.Form) string {
	from, to := strings.SplitAfter(b.dst.SourceFolder, "/"), strings.SplitAfter(b.dst.Folder, "/")
	for len(from) > 0 && len(to) > 0 && from[len(from)-1] == to[len(to)-1] {
		from, to = from[:len(from)-1], to[:len(to)-1]
	}
	if b.dst.Bucket == b.name && len(from)+len(to) == 0 {
		return ""
	}
	return f.Digest(b.name, strings.Join(from, ""), strings.Join(to, ""))
}

// loadRecord finds the source's record among the tags, or starts one and leaves b.recordName empty.
// unproven is true if only the address ties the record to the source.
func (b *bucketSync) loadRecord(tags map[string]string) (unproven bool, err error) {
	records, address := recordsIn(tags), copier.Digest(b.src.URL.Host)
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(records)),
		func(name string) bool { return !copier.Matches(records[name][pathField], b.path) })
	find := func(field, value string) int {
		return slices.IndexFunc(names, func(name string) bool { return value != "" && records[name][field] == value })
	}
	i := find(createdField, b.created)
	if i < 0 {
		i = find(addressField, address)
		unproven = i >= 0 && !b.AcceptSource
	}
	if i < 0 && b.AcceptSource && len(names) == 1 {
		i = 0
	}
	if i >= 0 {
		b.recordName, b.record = names[i], records[names[i]]
	} else {
		b.recordName, b.record = "", record{idField: b.newID(records), pathField: b.path(copier.Written)}
	}
	if unproven && b.created != "" && b.record[createdField] != "" {
		return false, errOtherSource
	}
	b.record[addressField] = address
	if b.created != "" || b.AcceptSource {
		b.record[createdField] = b.created
	}
	b.readFinished(tags)
	if b.finished(b.Prefix) {
		return false, errFinished
	}
	return unproven, nil
}

// newID is not random, so that a source gets its copies back if someone replaces the bucket's tags.
func (b *bucketSync) newID(records map[string]record) string {
	id := cmp.Or(b.created, b.src.URL.Host)
	for {
		id = copier.Digest(id, b.path(copier.Written))[:copier.IDLength]
		if records[guestTag+id] == nil && records[recordTag][idField] != id {
			return id
		}
	}
}

// identify finds out what the source is, and what the bucket here is to it.
func (b *bucketSync) identify(ctx context.Context) error {
	everything := copier.Bucket{Store: b.dst.Store, Bucket: b.dst.Bucket, Absent: b.dst.Absent, Versioned: b.dst.Versioned}
	there := b.src.First(ctx)
	here := b.dst.First(ctx)
	anyHere := everything.First(ctx)
	if err := errors.Join(there.Err, here.Err, anyHere.Err); err != nil {
		return err
	}
	b.empty = anyHere.Key == ""
	// A proxy may replace the Server header.
	b.minio = b.src.SawMinIO() || b.Identities != nil ||
		there.Owner.DisplayName == "minio" || there.Owner.ID == "minio"
	tags, err := b.tagsHere(ctx)
	if err != nil {
		return err
	}
	unproven, err := b.loadRecord(tags)
	switch {
	case err != nil:
	case unproven && here.Key != "":
		err = b.findOriginal(ctx)
	case b.recordName == "" && b.created == "" && here.Key != "" && here.Key == there.Key &&
		here.VersionID == there.VersionID && here.LastModified.Equal(there.LastModified):
		err = b.refuseSameObject(ctx, here.Key)
	case b.Prefix != "" && there.Key == "" && (here.Key == "" || b.recordName == ""):
		b.unlisted = true
		if above, lookupErr := b.objectAbovePrefix(ctx); above == "" || lookupErr != nil || !b.searches() {
			err = b.emptyPrefixError()
		}
	}
	if err != nil {
		return err
	}
	return b.chooseRecordName(recordsIn(tags))
}

// chooseRecordName decides whether the bucket follows this source's settings. A policy or lifecycle
// rules must not reach the objects of another source, or an unrelated bucket of the same name.
func (b *bucketSync) chooseRecordName(records map[string]record) error {
	known := b.recordName != ""
	delete(records, b.recordName)
	b.shared = len(records) > 0
	if !known && b.empty && !b.whole() {
		b.record[firstField] = "1"
	}
	switch {
	case b.recordName == recordTag:
	case b.whole() && !known && !b.empty && !b.merges(b.name):
		return errors.New("a bucket of this name has objects here, and was not migrated from this source; " +
			"--to NAME adds only the objects to this bucket or another, and --accept-source continues the " +
			"migration of a source that has moved; --overwrite with --bucket merges the two, and discards what differs here")
	case b.whole() && (b.empty || (!b.shared && (b.merges(b.name) || b.record[firstField] != ""))):
		b.recordName = recordTag
		b.merged = !b.empty && b.record[firstField] == ""
		delete(b.record, firstField)
	default:
		b.recordName = guestTag + b.record[idField]
	}
	return nil
}

// findOriginal fails if the bucket here has copies, and the source has the original of none. An
// original matches by its ETag and its version ID or time, which another store would not share.
func (b *bucketSync) findOriginal(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	errFound, copies := errors.New("found"), false
	err := merge(b.src.Histories(ctx), b.dst.Histories(ctx), func(p pair) {
		if ctx.Err() != nil || (copies && p.src == nil) {
			return
		}
		k := b.newKeySync(p)
		for _, v := range p.dst {
			switch l, err := k.inspect(ctx, v); {
			case errors.Is(err, copier.ErrChanged) || copier.Response(err).StatusCode == http.StatusNotFound:
			case err != nil:
				stop(err)
			case !l.own():
			case slices.ContainsFunc(p.src, l.Stamp.Names) || slices.ContainsFunc(b.selected(p.src), l.Stamp.Names):
				stop(errFound)
			default:
				copies = true
			}
			if ctx.Err() != nil {
				return
			}
		}
	})
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, errFound):
		return nil
	case cause != nil:
		return cause
	case err == nil && copies:
		return errUnprovenSource
	}
	return err
}

// refuseSameObject tells an object that both addresses lead to from a copy with its original's time.
func (b *bucketSync) refuseSameObject(ctx context.Context, key string) error {
	there, err := b.src.Head(ctx, b.src.At(key, copier.Version{}), 0)
	if err == nil {
		here, err := b.dst.Head(ctx, b.dst.At(key, copier.Version{}), 0)
		if err == nil && here.Get(copier.StampHeader) != there.Get(copier.StampHeader) {
			return nil
		}
	}
	return ErrSameStore
}
