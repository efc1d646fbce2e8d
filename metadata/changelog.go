package metadata

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"objstore/internal/oerr"
)

// Bounds of the change log, in bytes.
const (
	MinLogLimit     = 64 << 10  // the lowest limit of one span
	DefaultLogLimit = 256 << 20 // of one span
	GroupLogLimit   = 1 << 30   // of all spans of a group; its leader enforces it with OpTrimLog
)

// These constants are part of the format, because they decide which rows apply writes.
const (
	// DeletedLogLifetimeMS is how long the changes of a deleted bucket wait for their subscribers.
	DeletedLogLifetimeMS = 24 * 60 * 60 * 1000

	overflowFraction = 16       // a full log drops this part of its limit at once
	purgeBytes       = 64 << 10 // trimmed rows are deleted when they add up to this
)

// ChangeKind says what a Change did. Values are part of the format.
type ChangeKind uint8

// The kinds of changes.
const (
	ChangePut          ChangeKind = 1
	ChangePost         ChangeKind = 2 // an upload from a browser form
	ChangeCopy         ChangeKind = 3
	ChangeComplete     ChangeKind = 4 // a multipart upload was completed
	ChangeDelete       ChangeKind = 5 // a version or delete marker was removed permanently
	ChangeMarker       ChangeKind = 6 // a delete marker was added
	ChangeExpired      ChangeKind = 7 // ChangeDelete by a lifecycle rule
	ChangeExpiryMarker ChangeKind = 8 // ChangeMarker by a lifecycle rule
	ChangeTagsPut      ChangeKind = 9
	ChangeTagsDeleted  ChangeKind = 10
	ChangeRetention    ChangeKind = 11
	ChangeLegalHold    ChangeKind = 12
)

// AddsVersion reports whether the change made a new version or delete marker.
func (k ChangeKind) AddsVersion() bool {
	return (ChangePut <= k && k <= ChangeComplete) || k == ChangeMarker || k == ChangeExpiryMarker
}

// Change is one row of a span's change log. It keeps no data alive, so its version may be gone.
type Change struct {
	Position     uint64 // consecutive from 1 in each span; only a disaster recovery takes it back
	Kind         ChangeKind
	Key          string
	Version      VersionID // of what was added, changed or removed
	DeleteMarker bool      // Version is a delete marker
	Seq          uint64    // of the version, even if it is a null version
	SpanSeq      uint64    // Span.Seq after the change: all versions up to it were made no later
	Versioning   uint8     // Span.Versioning at the time
	Size         int64
	ETag         string
	Time         int64  // of the commit, in Unix milliseconds
	Origin       Origin // zero for expiry
}

// spanLog is the part of a span's row that describes its change log.
//
// A queue that is filled after the commit loses changes in a crash. So while a span has a
// subscriber, apply appends a row in the batch that makes the change. Only the span decides that,
// so a gateway need not know of subscribers. A write never waits for one: at the limit, the oldest
// changes are dropped, and each subscriber that had not passed them records a gap.
//
// Each row holds the size of the log up to its own end. Trimming therefore reads one row, or makes
// a binary search, however many changes it drops.
//
// Invariant: the changes in (Trimmed, End] have rows, and Trimmed is the lowest cursor.
type spanLog struct {
	// Positions. Those in (Purged, Trimmed] still have rows, which nothing reads.
	Purged, Trimmed, End uint64
	// The bytes that were ever appended up to each of those positions.
	PurgedOffset, TrimmedOffset, EndOffset uint64

	LimitBytes  uint64
	Subscribers uint64
}

func (l *spanLog) bytes() uint64 { return l.EndOffset - l.TrimmedOffset }

// The kinds of j/ rows. The directory comes first, so that a scan that runs past the end of an
// earlier tag stops there, and never steps over deleted changes.
const (
	logDirectoryRow = 0
	logConfigRow    = 1 // <kind 1> <name>
	logChangeRow    = 2 // <position 8>
)

func (k *keys) logDirectory() []byte {
	k.buf = append(k.start(tagLog), logDirectoryRow)
	return k.buf
}

func (k *keys) logConfig(s *Subscriber) []byte {
	k.buf = append(append(k.start(tagLog), logConfigRow, byte(s.Kind)), s.Name...)
	return k.buf
}

func (k *keys) logChange(position uint64) []byte {
	k.buf = binary.BigEndian.AppendUint64(append(k.start(tagLog), logChangeRow), position)
	return k.buf
}

// noteChange remembers a change for appendChanges. Call it when the change can no longer be refused.
func (t *txn) noteChange(kind ChangeKind, key string, s *summary) {
	if t.sp.Log.Subscribers == 0 {
		return
	}
	t.changes = append(t.changes, Change{Kind: kind, Key: key, Version: versionIDOf(s.Versioned, s.Seq, s.Version),
		DeleteMarker: s.DeleteMarker, Seq: s.Seq, SpanSeq: t.sp.Seq, Versioning: t.sp.Versioning,
		Size: s.Size, ETag: s.ETag, Time: t.c.Now, Origin: t.c.Origin})
}

// additionKind is the kind of change when the command adds a version or delete marker.
func (c *Command) additionKind() ChangeKind {
	switch c.Op {
	case OpExpire:
		return ChangeExpiryMarker
	case OpDelete:
		return ChangeMarker
	case OpCompleteUpload:
		return cmp.Or(c.PutKind, ChangeComplete)
	}
	return cmp.Or(c.PutKind, ChangePut)
}

// removalKind is the kind of change when the command removes a version without replacing it.
func (c *Command) removalKind() ChangeKind {
	if c.Op == OpExpire {
		return ChangeExpired
	}
	return ChangeDelete
}

// updateKind is the kind of change when the command changes a version's tags or lock.
func (c *Command) updateKind() ChangeKind {
	switch {
	case c.Op == OpSetRetention:
		return ChangeRetention
	case c.Op == OpSetLegalHold:
		return ChangeLegalHold
	case len(c.Tags) == 0:
		return ChangeTagsDeleted
	}
	return ChangeTagsPut
}

// appendChanges writes the changes of a command that has succeeded. It comes last, because a
// refusal rolls nothing back.
func (t *txn) appendChanges() error {
	if len(t.changes) == 0 {
		return nil
	}
	log := &t.sp.Log
	for i := range t.changes {
		log.End++
		t.changes[i].Position = log.End
		key := t.k.logChange(log.End)
		t.buf = appendChangeRow(t.buf[:0], &t.changes[i], 0)
		log.EndOffset += uint64(len(key) + len(t.buf))
		binary.LittleEndian.PutUint64(t.buf[1:], log.EndOffset)
		if err := t.rw.Set(key, t.buf); err != nil {
			return err
		}
	}
	t.dirty, t.wake = true, true
	if log.bytes() <= log.LimitBytes {
		return nil
	}
	dir, err := t.subscribers()
	if err != nil {
		return err
	}
	return t.storeSubscribers(dir)
}

// changeAt reads the change at a position in (Trimmed, End], and the log's offset at its end.
func (x *reader) changeAt(position uint64) (c Change, offset uint64, err error) {
	row, ok, err := x.r.Get(x.k.logChange(position))
	if err != nil {
		return c, 0, err
	}
	if !ok {
		return c, 0, x.missingChange(position)
	}
	return decodeChangeRow(row)
}

func (x *reader) missingChange(position uint64) error {
	return oerr.Errorf(rowOp, oerr.Corrupt, "change %d of bucket %s: no row, expected one", position, x.sp.Bucket)
}

// dropOldest moves cursors past the fewest changes that leave at most keepBytes in the log.
func (t *txn) dropOldest(dir *logDirectory, keepBytes uint64) error {
	log := &t.sp.Log
	if log.bytes() <= keepBytes {
		return nil
	}
	low, high := log.Trimmed+1, log.End
	for low < high {
		middle := low + (high-low)/2
		_, offset, err := t.changeAt(middle)
		if err != nil {
			return err
		}
		if log.EndOffset-offset <= keepBytes {
			high = middle
		} else {
			low = middle + 1
		}
	}
	for i := range dir.Subscribers {
		if s := &dir.Subscribers[i]; s.Cursor < low {
			if s.Kind == SubscriberReplication {
				if err := t.replicationGap(s.Cursor+1, low); err != nil {
					return err
				}
			}
			s.skipTo(low)
			t.wake = true
		}
	}
	return t.trimDelivered(dir)
}

// trimDelivered trims the changes that every cursor has passed.
//
// A tombstone for each change would double the log's writes, and a range deletion for each cursor
// commit would slow down every read of the store. So rows are deleted in runs of purgeBytes.
func (t *txn) trimDelivered(dir *logDirectory) (err error) {
	log := &t.sp.Log
	lowest := log.End
	for i := range dir.Subscribers {
		lowest = min(lowest, dir.Subscribers[i].Cursor)
	}
	if lowest > log.Trimmed {
		if _, log.TrimmedOffset, err = t.changeAt(lowest); err != nil {
			return err
		}
		log.Trimmed = lowest
	}
	if dead := log.TrimmedOffset - log.PurgedOffset; dead == 0 || (dead < purgeBytes && len(dir.Subscribers) > 0) {
		return nil
	}
	lower := bytes.Clone(t.k.logChange(log.Purged + 1))
	log.Purged, log.PurgedOffset = log.Trimmed, log.TrimmedOffset
	return t.rw.DeleteRange(lower, t.k.logChange(log.Trimmed+1))
}
