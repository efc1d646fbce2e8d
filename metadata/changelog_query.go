package metadata

import (
	"bytes"

	"objstore/metadata/host"
)

// The queries of the change log. They need format level 4. A deleted bucket answers them while it
// has subscribers, and with NoSuchBucket afterwards.
const (
	// QueryChanges returns up to Max consecutive Changes after Position, and the log's state in Logs.
	// If Position is below LogState.Trimmed, they start after that. Truncated says that more follow.
	QueryChanges QueryOp = 26
	// QueryLog returns the log's state in Logs, with each subscriber's Config.
	QueryLog QueryOp = 27
	// QueryLogs is group-wide, and returns the Logs that have subscribers: After (opaque cursor), Max.
	QueryLogs QueryOp = 28
)

const maxPageSubscribers = 2048 // a page of QueryLogs ends when it has this many

// LogState describes a span's change log. Times are in Unix milliseconds.
type LogState struct {
	Span Span
	// The bucket's name and creation time are known while there are subscribers.
	BucketName    string
	BucketCreated int64
	Deleted       int64 // when the bucket was deleted, or 0

	Trimmed, End uint64 // the log holds the positions in (Trimmed, End]
	Bytes        int64
	LimitBytes   int64
	OldestTime   int64 // of the first change, or 0; QueryChanges leaves it out
	Subscribers  []Subscriber
}

// Subscriber returns the subscriber of this kind and name, or nil.
func (s *LogState) Subscriber(kind SubscriberKind, name string) *Subscriber {
	return findSubscriber(s.Subscribers, func(s *Subscriber) bool { return s.Kind == kind && s.Name == name })
}

// TrimDue returns the time from which OpTrimLog has a subscriber to remove, or 0 if there is none.
func (s *LogState) TrimDue() (due int64) {
	if s.Deleted != 0 {
		due = s.Deleted + DeletedLogLifetimeMS
	}
	for i := range s.Subscribers {
		if at := s.Subscribers[i].Expires; at != 0 && (due == 0 || at < due) {
			due = at
		}
	}
	return due
}

// Command returns a command for this log that can be sent to its group, even for a deleted bucket.
func (s *LogState) Command(op Op, args LogCommand) *Command {
	return &Command{Op: op, Bucket: s.Span.Bucket, Generation: s.Span.Generation, Key: s.Span.Start, Log: args}
}

// Query is like Command for a query.
func (s *LogState) Query(op QueryOp) *Query {
	return &Query{Op: op, Bucket: s.Span.Bucket, Generation: s.Span.Generation, Key: s.Span.Start}
}

// outlivesBucket reports whether a sealed span still answers the query.
func (q *Query) outlivesBucket(sp *spanState) bool {
	return (q.Op == QueryChanges || q.Op == QueryLog) && sp.Log.Subscribers > 0
}

// logState returns the state with the details that a query asks for.
func (x *reader) logState(op QueryOp) (LogState, error) {
	dir, err := x.subscribers()
	if err != nil {
		return LogState{}, err
	}
	log := &x.sp.Log
	state := LogState{Span: x.sp.Span, BucketName: dir.BucketName, BucketCreated: dir.BucketCreated, Deleted: dir.Deleted,
		Trimmed: log.Trimmed, End: log.End, Bytes: int64(log.bytes()), LimitBytes: int64(log.LimitBytes), Subscribers: dir.Subscribers}
	for i := range state.Subscribers {
		s := &state.Subscribers[i]
		if op != QueryChanges && s.Cursor < log.End {
			next, _, err := x.changeAt(s.Cursor + 1)
			if err != nil {
				return state, err
			}
			s.OldestTime = next.Time
			if s.Cursor == log.Trimmed {
				state.OldestTime = next.Time
			}
		}
		if op == QueryLog && s.Kind != SubscriberWatch {
			if s.Config, err = x.subscriberConfig(s); err != nil {
				return state, err
			}
		}
	}
	return state, nil
}

func (x *reader) subscriberConfig(s *Subscriber) ([]byte, error) {
	row, _, err := x.r.Get(x.k.logConfig(s))
	if err != nil {
		return nil, err
	}
	d := rowDec(row) // a missing row is corrupt too
	return d.bytes(), d.end()
}

// askLog answers QueryLog and QueryChanges.
func (x *reader) askLog(q *Query, a *Answer) error {
	state, err := x.logState(q.Op)
	a.Logs = []LogState{state}
	after := max(q.Position, state.Trimmed)
	if err != nil || q.Op == QueryLog || after >= state.End {
		return err
	}
	last := min(state.End, after+uint64(q.pageSize()))
	a.Changes, a.Truncated = make([]Change, 0, last-after), last < state.End
	err = scan(x.r, bytes.Clone(x.k.logChange(after+1)), x.k.logChange(last+1), func(_, row []byte) (bool, error) {
		c, _, err := decodeChangeRow(row)
		if err != nil || c.Position != after+1 {
			return false, err
		}
		a.Changes, after = append(a.Changes, c), c.Position
		return true, nil
	})
	if err == nil && after != last {
		return x.missingChange(after + 1)
	}
	return err
}

// askLogs answers QueryLogs. The cursor is the key of the next span's row, without its first byte.
func askLogs(r host.Reader, q *Query, a *Answer) error {
	x, subscribers := reader{r: r}, 0
	return scan(r, append([]byte{groupSpan}, q.After...), []byte{groupSpan + 1}, func(key, row []byte) (bool, error) {
		sp, err := decodeSpanState(row)
		if err != nil || sp.Log.Subscribers == 0 {
			return true, err
		}
		if len(a.Logs) == q.pageSize() || subscribers >= maxPageSubscribers {
			a.Truncated, a.Next = true, string(key[1:])
			return false, nil
		}
		x.enter(sp)
		state, err := x.logState(q.Op)
		a.Logs, subscribers = append(a.Logs, state), subscribers+len(state.Subscribers)
		return true, err
	})
}
