package metadata

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// A key's versions are its v/ rows, newest first. The l/ row describes the newest unless that is a delete marker, so a
// listing never reads a marker. A key has at most one null version. An n/ row holds its sequence number from the time
// that the l/ row first does not.

// summary describes a v/ row as an l/ row does, delete markers included.
type summary struct {
	currentRow
	DeleteMarker bool
}

func summarize(v *Version, index chunkIndex) summary {
	s := summary{currentOf(v), v.DeleteMarker}
	s.Blobs = s.Blobs || index.parts > 0
	return s
}

// newest calls f for a key's versions, newest first, until it returns false.
func (x *reader) newest(key string, f func(summary) bool) error {
	return x.newestFrom(key, math.MaxUint64, f)
}

// newestFrom is newest for the versions with a sequence number of at most seq.
func (x *reader) newestFrom(key string, seq uint64, f func(summary) bool) error {
	lower := bytes.Clone(x.k.version(key, seq))
	_, upper := x.k.bounds(tagVersion, appendKeyPart(nil, key)...)
	it, err := x.r.Iter(lower, upper)
	if err != nil {
		return err
	}
	for more := true; more && it.Next(); {
		v, index, bad := decodeVersionRow(it.Value(), key)
		more, err = bad == nil && f(summarize(&v, index)), bad
	}
	host.CompactIfSparse(it)
	return cmp.Or(err, it.Close())
}

// latest returns a key's newest version, which may be a delete marker.
func (x *reader) latest(key string) (s summary, ok bool, err error) {
	s.currentRow, ok, err = x.current(key)
	if ok || err != nil || x.sp.Versioning == VersioningOff {
		return s, ok, err
	}
	err = x.newest(key, func(first summary) bool {
		s, ok = first, true
		return false
	})
	return s, ok, err
}

// nullSeq returns the sequence number of a key's null version.
func (x *reader) nullSeq(key string) (seq uint64, ok bool, err error) {
	cur, ok, err := x.current(key)
	if err != nil || (ok && !cur.Versioned) {
		return cur.Seq, ok, err
	}
	row, ok, err := x.r.Get(x.k.null(key))
	if !ok || err != nil {
		return 0, false, err
	}
	d := rowDec(row)
	seq = d.uv()
	return seq, true, d.end()
}

// resolve finds the version that an ID addresses.
func (x *reader) resolve(key string, id VersionID) (s summary, ok bool, err error) {
	switch {
	case id.IsZero():
		return x.latest(key)
	case id.Null:
		seq, ok, err := x.nullSeq(key)
		if !ok || err != nil {
			return s, false, err
		}
		v, index, err := x.head(key, seq)
		return summarize(&v, index), err == nil, err
	}
	row, ok, err := x.r.Get(x.k.version(key, id.Seq))
	if !ok || err != nil {
		return s, false, err
	}
	v, index, err := decodeVersionRow(row, key)
	if err != nil || v.VersionID() != id {
		return s, false, err
	}
	return summarize(&v, index), true, nil
}

// get answers the queries for one version. A delete marker is returned like any other version.
func (x *reader) get(q *Query, a *Answer) error {
	v, body, err := x.lookup(q)
	if err != nil {
		return err
	}
	a.Version, a.Body = v, bytes.Clone(body)
	a.Replication, err = x.versionReplication(v)
	return err
}

// lookup returns the version that q names, and its inline body, which is valid until the next read.
func (x *reader) lookup(q *Query) (v *Version, body []byte, err error) {
	s, ok, err := x.resolve(q.Key, q.Target)
	switch {
	case err != nil:
		return nil, nil, err
	case !ok && q.Target.IsZero():
		return nil, nil, oerr.Errorf(askOp, oerr.NoSuchKey, "key %q has no current version", q.Key)
	case !ok:
		return nil, nil, oerr.Errorf(askOp, oerr.NoSuchVersion, "key %q has no version %s", q.Key, q.Target)
	}
	if q.Op == QueryGet || (q.Select.By == SelectAll && q.Op == QueryGetVersion) {
		v, err = x.version(q.Key, s.Seq)
	} else {
		v, err = x.selectedVersion(q.Key, s.Seq, q.Select)
	}
	if err != nil {
		return nil, nil, err
	}
	v.Bucket = x.sp.bucketState()
	if !q.WithBody || !s.Inline {
		return v, nil, nil
	}
	body, ok, err = x.r.Get(x.k.byID(tagBody, s.Version))
	if err != nil {
		return nil, nil, err
	}
	if !ok || int64(len(body)) != v.Encryption.StoredSize(s.Size) {
		return nil, nil, oerr.Errorf(askOp, oerr.Corrupt, "body of key %q: read %d bytes, expected %d", q.Key, len(body), s.Size)
	}
	return v, body, nil
}

// change is what a new version does to the versions that its key has.
type change struct {
	latest    summary
	hasLatest bool
	replaced  *summary // the null version that the new one replaces, or nil
}

func (c *change) hasCurrent() bool { return c.hasLatest && !c.latest.DeleteMarker }

// planChange checks the command's precondition and finds the versions that a new version of the key affects.
func (t *txn) planChange(key string) (c change, err error) {
	if c.latest, c.hasLatest, err = t.latest(key); err != nil {
		return c, err
	}
	if err := t.c.Precondition.check(c.hasCurrent(), c.latest.ETag); err != nil {
		return c, err
	}
	if !c.hasLatest || t.sp.Versioning == VersioningEnabled {
		return c, nil
	}
	null, ok := c.latest, true
	if null.Versioned {
		null, ok, err = t.resolve(key, VersionID{Null: true})
	}
	if ok {
		c.replaced = &null
	}
	return c, err
}

// addVersion makes v the newest version of its key. It may refuse only before it writes.
func (t *txn) addVersion(key string, v *Version, c change) error {
	if c.replaced != nil {
		if err := t.removeVersion(key, *c.replaced); err != nil {
			return err
		}
	} else if c.hasCurrent() && !c.latest.Versioned {
		if err := t.setNull(key, c.latest.Seq); err != nil {
			return err
		}
	}
	modTime, err := t.versionTime(key, &c)
	if err != nil {
		return err
	}
	t.sp.Seq++
	t.dirty = true
	v.Key = key
	v.Seq = t.sp.Seq
	v.ModTime = modTime
	v.Versioned, v.changed = t.sp.Versioning == VersioningEnabled, t.nextChange(false, t.c.Origin.Replica)
	if !v.DeleteMarker && v.Lock.Retention.Mode == NoRetention {
		v.Lock.Retention = t.sp.Lock.retention(max(v.ModTime, t.c.Now)) // a stated time must not shorten it
	}
	if err := t.writeVersion(v); err != nil {
		return err
	}
	if v.DeleteMarker && !v.Versioned {
		if err := t.setNull(key, v.Seq); err != nil {
			return err
		}
	}
	s := summarize(v, chunkIndex{})
	t.report(s)
	t.res.ModTime, t.res.ETag = v.ModTime, v.ETag
	t.noteChange(t.c.additionKind(), key, &s)
	return t.setCurrent(key, c.hasCurrent(), &s)
}

func (t *txn) setNull(key string, seq uint64) error {
	t.buf = binary.AppendUvarint(append(t.buf[:0], rowVersion), seq)
	return t.rw.Set(t.k.null(key), t.buf)
}

// setCurrent updates a key's l/ row for its newest version, which is nil if there is none. had says whether the row exists.
func (t *txn) setCurrent(key string, had bool, latest *summary) error {
	row := t.k.current(key)
	if latest == nil || latest.DeleteMarker {
		if !had {
			return nil
		}
		t.account(row, removed, Usage{Objects: 1})
		return t.rw.Delete(row)
	}
	if !had {
		t.account(row, added, Usage{Objects: 1})
	}
	t.buf = latest.append(t.buf[:0])
	return t.rw.Set(row, t.buf)
}

// report names a version in the command's result.
func (t *txn) report(s summary) {
	t.res.Version = s.Version
	t.res.Seq = s.Seq
	t.res.Versioned = s.Versioned
	t.res.DeleteMarker = s.DeleteMarker
	t.res.Bucket = t.sp.bucketState()
}

// deleteVersion removes one version for good. A version that does not exist is a success.
func (t *txn) deleteVersion() error {
	s, ok, err := t.resolve(t.c.Key, t.c.Target)
	if err != nil {
		return err
	}
	t.res.Bucket = t.sp.bucketState()
	if err := t.c.Precondition.check(ok, s.ETag); err != nil || !ok {
		return err
	}
	t.report(s)
	return t.dropVersion(t.c.Key, s)
}

// dropVersion removes a version. If it was the newest of its key, the next one takes its place.
func (t *txn) dropVersion(key string, s summary) error {
	latest, _, err := t.latest(key)
	if err != nil {
		return err
	}
	if err := t.removeVersion(key, s); err != nil {
		return err
	}
	t.noteChange(t.c.removalKind(), key, &s)
	if latest.Seq != s.Seq {
		return nil
	}
	var next *summary
	if t.sp.Versioning != VersioningOff {
		// A scan from the key's start would step over the tombstone of each newer version that was removed.
		err := t.newestFrom(key, s.Seq-1, func(first summary) bool {
			next = &first
			return false
		})
		if err != nil {
			return err
		}
	}
	if err := t.noteRollback(key, next); err != nil {
		return err
	}
	return t.setCurrent(key, !s.DeleteMarker, next)
}

// checkRemovable refuses to remove a version that its lock protects.
func (t *txn) checkRemovable(key string, s summary) error {
	if !t.sp.Lock.Enabled || s.DeleteMarker {
		return nil
	}
	v, _, err := t.head(key, s.Seq)
	if err == nil && v.Lock.Protects(t.c.Now, t.c.BypassGovernance) {
		return refuse(oerr.ObjectLocked, "version %s is protected by object lock", v.VersionID())
	}
	return err
}

func (t *txn) checkLockEnabled(needed bool) error {
	if needed && !t.sp.Lock.Enabled {
		return refuse(oerr.LockNotEnabled, "object lock is not enabled for the bucket")
	}
	return nil
}

// updateVersion changes the tags, the retention or the legal hold of a version.
func (t *txn) updateVersion() error {
	c := t.c
	if err := t.checkLockEnabled(c.Op != OpSetTags); err != nil {
		return err
	}
	s, ok, err := t.resolve(c.Key, c.Target)
	switch {
	case err != nil:
		return err
	case !ok && c.Target.IsZero():
		return refuse(oerr.NoSuchKey, "the key has no current version")
	case !ok:
		return refuse(oerr.NoSuchVersion, "the key has no version %s", c.Target)
	case s.DeleteMarker:
		return refuse(oerr.IsDeleteMarker, "the version is a delete marker")
	case !c.Expect.IsZero() && c.Expect != s.Version:
		return refuse(oerr.PreconditionFailed, "the version was replaced")
	}
	v, index, err := t.head(c.Key, s.Seq)
	if err != nil {
		return err
	}
	tags, lock := v.Tags, v.Lock
	switch c.Op {
	case OpSetTags:
		v.Tags = c.Tags
	case OpSetLegalHold:
		v.Lock.Hold = c.Lock.Hold
	default:
		old, next := v.Lock.Retention, c.Lock.Retention
		if old.binds(c.Now, c.BypassGovernance) && (next.Mode != old.Mode || next.Until < old.Until) {
			return refuse(oerr.ObjectLocked, "the retention of version %s can only be extended", v.VersionID())
		}
		v.Lock.Retention = next
	}
	t.report(s)
	if v.Lock != lock || !slices.Equal(v.Tags, tags) {
		v.changed = t.nextChange(true, v.IsReplica())
		t.noteChange(c.updateKind(), c.Key, &s)
	}
	return t.rewriteHead(c.Key, &v, index)
}

// rewriteHead stores a version that head has read.
func (t *txn) rewriteHead(key string, v *Version, index chunkIndex) error {
	if index.parts > 0 {
		t.buf = appendChunkedRow(t.buf[:0], v, index)
	} else {
		t.buf = appendVersionRow(t.buf[:0], v)
	}
	return t.rw.Set(t.k.version(key, v.Seq), t.buf)
}
