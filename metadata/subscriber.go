package metadata

import (
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// SubscriberKind says who reads the change log for a subscriber. Values are part of the format.
type SubscriberKind uint8

// The kinds of subscribers.
const (
	SubscriberNotification SubscriberKind = 1 // one for each target
	SubscriberReplication  SubscriberKind = 2 // at most one
	SubscriberWatch        SubscriberKind = 3 // one for each gateway with watchers; it lapses unless renewed
)

// String returns the kind's name in lower case.
func (k SubscriberKind) String() string {
	switch k {
	case SubscriberNotification:
		return "notification"
	case SubscriberReplication:
		return "replication"
	case SubscriberWatch:
		return "watch"
	}
	return "unknown"
}

// Subscriber is one reader of a span's change log.
//
// Invariant: each change since the subscriber was added is after Cursor, or was passed by a
// CursorAdvance, or was counted in Missed.
type Subscriber struct {
	Name   string     // unique among the span's subscribers of its kind
	Target string     // the target's name
	Author string     // the stable ID of the user who set Config
	Origin RuleOrigin // of the request that set Config
	Config []byte     // opaque; of the answers, only that to QueryLog has it

	// Apply sets the remaining fields, and ignores them in commands.

	Kind     SubscriberKind
	ID       ident.ID // of the command that added it, so it is new if Name is removed and added again
	Revision ident.ID // of the command that last set Author and Config
	Cursor   uint64   // the last position that needs no more work
	Gaps     uint64   // runs of missed changes that nobody has acknowledged
	Missed   uint64   // the changes in them, whether or not they match Config
	// (GapStart, GapEnd] is the part of the latest gap that an advance can still take back.
	// GapEnd, the last position that was dropped ahead of the cursor, never decreases.
	GapStart, GapEnd uint64
	Expires          int64 // of a watch, in Unix milliseconds

	// OldestTime is the Time of the first change after Cursor, or 0. It is not stored, and only
	// QueryLog and QueryLogs fill it in.
	OldestTime int64
}

// skipTo records that the changes up to a position were dropped. A gap grows for as long as the
// subscriber makes no progress.
func (s *Subscriber) skipTo(position uint64) {
	if s.Cursor != s.GapEnd || s.GapStart == s.GapEnd {
		s.Gaps++
		s.GapStart = s.Cursor
	}
	s.Missed += position - s.Cursor
	s.Cursor, s.GapEnd = position, position
}

// advance moves the cursor, and takes the handled changes out of the latest gap.
func (s *Subscriber) advance(a *CursorAdvance) {
	from, to := max(a.Position-a.Handled, s.GapStart), min(a.Position, s.GapEnd)
	passed := a.Position - min(a.Position, s.Cursor)
	if from < to {
		if from > s.GapStart {
			s.Gaps++ // the gap is split
		}
		if to == s.GapEnd {
			s.Gaps--
		}
		s.Missed -= to - from
		s.GapStart = to
		passed += to - from
	}
	if n := min(a.GivenUp, passed); n > 0 { // a repeated advance passes nothing, and so counts nothing
		s.Gaps++
		s.Missed += n
	}
	s.Cursor = max(s.Cursor, a.Position)
}

// logDirectory is the row that lists a span's subscribers. It exists while there are any. Their
// configurations have rows of their own, so that a cursor commit writes little.
type logDirectory struct {
	BucketName    string
	BucketCreated int64
	Deleted       int64
	Subscribers   []Subscriber
}

func findSubscriber(list []Subscriber, match func(*Subscriber) bool) *Subscriber {
	for i := range list {
		if match(&list[i]) {
			return &list[i]
		}
	}
	return nil
}

// ofKind returns the first subscriber of a kind, or nil.
func (d *logDirectory) ofKind(kind SubscriberKind) *Subscriber {
	return findSubscriber(d.Subscribers, func(s *Subscriber) bool { return s.Kind == kind })
}

func (d *logDirectory) named(kind SubscriberKind, name string) *Subscriber {
	return findSubscriber(d.Subscribers, func(s *Subscriber) bool { return s.Kind == kind && s.Name == name })
}

// subscribers reads the span's directory, which is empty without subscribers.
func (x *reader) subscribers() (*logDirectory, error) {
	if x.sp.Log.Subscribers == 0 {
		return &logDirectory{}, nil
	}
	row, _, err := x.r.Get(x.k.logDirectory())
	if err != nil {
		return nil, err
	}
	return decodeLogDirectory(row) // a missing row is corrupt too
}

// fenced returns the directory, and in it the subscriber with this name and ID.
func (t *txn) fenced(name string, id ident.ID) (*logDirectory, *Subscriber, error) {
	dir, err := t.subscribers()
	if err != nil {
		return nil, nil, err
	}
	s := findSubscriber(dir.Subscribers, func(s *Subscriber) bool { return s.ID == id && s.Name == name })
	if s == nil {
		return nil, nil, refuse(oerr.PreconditionFailed, "subscriber %q was removed or replaced", name)
	}
	return dir, s, nil
}

// ended reports whether a subscriber is to be removed. In a deleted bucket, replication has nothing
// left to copy. The others stay for their last changes, and until somebody has seen their gaps.
func (t *txn) ended(dir *logDirectory, s *Subscriber) bool {
	switch {
	case s.Kind == SubscriberWatch: // the second case follows a clock that was far ahead
		return t.c.Now >= s.Expires || s.Expires > t.c.Now+2*MaxWatchLifetimeMS
	case !t.sp.Dropped:
		return false
	}
	return s.Kind == SubscriberReplication || t.c.Now >= dir.Deleted+DeletedLogLifetimeMS ||
		(s.Cursor == t.sp.Log.End && s.Missed == 0)
}

func (t *txn) removeSubscribers(dir *logDirectory, remove func(*Subscriber) bool) error {
	kept := dir.Subscribers[:0]
	for i := range dir.Subscribers {
		s := &dir.Subscribers[i]
		if !remove(s) {
			kept = append(kept, *s)
			continue
		}
		t.wake = true
		if s.Kind != SubscriberWatch {
			if err := t.rw.Delete(t.k.logConfig(s)); err != nil {
				return err
			}
		}
	}
	dir.Subscribers = kept
	return nil
}

// storeSubscribers writes a changed directory. It first removes the subscribers that have ended,
// and trims the log to its cursors and its limit. Pointers into the directory become invalid.
func (t *txn) storeSubscribers(dir *logDirectory) error {
	log := &t.sp.Log
	if limit := t.c.Log.LimitBytes; limit != 0 {
		log.LimitBytes = uint64(limit)
	} else if log.LimitBytes == 0 {
		log.LimitBytes = DefaultLogLimit
	}
	if err := t.removeSubscribers(dir, func(s *Subscriber) bool { return t.ended(dir, s) }); err != nil {
		return err
	}
	if err := t.trimDelivered(dir); err != nil {
		return err
	}
	if log.bytes() > log.LimitBytes {
		if err := t.dropOldest(dir, log.LimitBytes-log.LimitBytes/overflowFraction); err != nil {
			return err
		}
	}
	log.Subscribers, t.dirty = uint64(len(dir.Subscribers)), true
	t.gone = t.sp.finished()
	if log.Subscribers == 0 {
		return t.rw.Delete(t.k.logDirectory())
	}
	t.buf = dir.append(t.buf[:0])
	return t.rw.Set(t.k.logDirectory(), t.buf)
}

// addSubscriber adds a subscriber at the end of the log.
func (t *txn) addSubscriber(dir *logDirectory, kind SubscriberKind, name string) *Subscriber {
	dir.BucketName = t.c.Log.BucketName
	dir.BucketCreated = t.c.Log.BucketCreated
	t.wake = true
	dir.Subscribers = append(dir.Subscribers, Subscriber{Kind: kind, Name: name, ID: t.c.RequestID, Cursor: t.sp.Log.End})
	return &dir.Subscribers[len(dir.Subscribers)-1]
}

// replaceSubscribers replaces all subscribers of a kind. One that keeps its name and target also
// keeps its ID, cursor and gaps. It never refuses.
func (t *txn) replaceSubscribers(kind SubscriberKind, wanted []Subscriber) error {
	dir, err := t.subscribers()
	if err != nil || (len(wanted) == 0 && dir.ofKind(kind) == nil) {
		return err
	}
	err = t.removeSubscribers(dir, func(s *Subscriber) bool {
		return s.Kind == kind && !slices.ContainsFunc(wanted, func(w Subscriber) bool { return w.Name == s.Name && w.Target == s.Target })
	})
	if err != nil {
		return err
	}
	for i := range wanted {
		w := &wanted[i]
		s := dir.named(kind, w.Name)
		if s == nil {
			s = t.addSubscriber(dir, kind, w.Name)
		}
		s.Target = w.Target
		s.Author = w.Author
		s.Origin = t.c.Log.originOf(w.Name)
		s.Revision = t.c.RequestID
		t.wake = true
		t.buf = appendBytes(append(t.buf[:0], rowVersion), w.Config)
		if err := t.rw.Set(t.k.logConfig(s), t.buf); err != nil {
			return err
		}
	}
	return t.storeSubscribers(dir)
}

// renewWatch applies OpRenewWatch.
func (t *txn) renewWatch() error {
	dir, err := t.subscribers()
	if err != nil {
		return err
	}
	a := &t.c.Log.Advance
	s := dir.named(SubscriberWatch, a.Name)
	if s == nil {
		if err := t.checkNewWatch(dir); err != nil {
			return err
		}
		s = t.addSubscriber(dir, SubscriberWatch, a.Name)
	} else if s.ID == a.ID && a.Position <= t.sp.Log.End {
		s.advance(a)
	}
	if expires := t.c.Now + t.c.Log.LifetimeMS; !t.sp.Dropped || expires < s.Expires {
		s.Expires = expires // renewals cannot keep a deleted bucket's log
	}
	t.res.Version, t.res.Seq = s.ID, t.sp.Log.End
	return t.storeSubscribers(dir)
}

func (t *txn) checkNewWatch(dir *logDirectory) error {
	if t.sp.Sealed {
		return refuse(oerr.NoSuchBucket, "bucket %s is being deleted", t.c.Bucket)
	}
	watches := 0
	for i := range dir.Subscribers {
		if s := &dir.Subscribers[i]; s.Kind == SubscriberWatch && !t.ended(dir, s) {
			watches++
		}
	}
	if watches >= MaxWatchSubscribers {
		return refuse(oerr.Busy, "the bucket is watched through %d nodes, which is the limit; use one of them", watches)
	}
	return nil
}

// advance moves a subscriber's cursor. It may refuse only before it writes.
func (t *txn) advance(a CursorAdvance) error {
	dir, s, err := t.fenced(a.Name, a.ID)
	switch {
	case err != nil:
		return err
	case a.Position > t.sp.Log.End:
		return refuse(oerr.PreconditionFailed, "position %d is after the end of the log at %d", a.Position, t.sp.Log.End)
	case s.Kind == SubscriberReplication && t.c.Op == OpAdvanceCursor:
		return refuse(oerr.InvalidArgument, "the cursor of replication moves only together with its retry rows")
	}
	s.advance(&a)
	t.res.Seq = s.Cursor
	return t.storeSubscribers(dir)
}

// acknowledgeGaps applies OpAcknowledgeGaps.
func (t *txn) acknowledgeGaps() error {
	seen := &t.c.Log.Seen
	dir, s, err := t.fenced(seen.Name, seen.ID)
	if err != nil {
		return err
	}
	s.Missed -= min(s.Missed, seen.Missed)
	s.Gaps = min(max(s.Gaps-min(s.Gaps, seen.Gaps), 1), s.Missed) // a gap that has grown since remains
	s.GapStart, t.wake = s.GapEnd, true
	return t.storeSubscribers(dir)
}

// trimLog applies OpTrimLog.
func (t *txn) trimLog() error {
	dir, err := t.subscribers()
	if err != nil || len(dir.Subscribers) == 0 {
		return err
	}
	if keep := t.c.Log.KeepBytes; keep > 0 {
		if err := t.dropOldest(dir, uint64(keep)); err != nil {
			return err
		}
	}
	return t.storeSubscribers(dir)
}

// markLogDeleted starts the lifetime of a dropped span's log.
func (t *txn) markLogDeleted() error {
	dir, err := t.subscribers()
	if err != nil || len(dir.Subscribers) == 0 {
		return err
	}
	dir.Deleted, t.wake = t.c.Now, true
	return t.storeSubscribers(dir)
}
