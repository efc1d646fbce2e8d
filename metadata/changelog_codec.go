package metadata

import "encoding/binary"

const (
	logBlock       = 4 // starts the spanLog in a span's row
	logAnswerBlock = 1 // starts Logs and Changes at the end of an answer

	minChange     = 3 + 18 + 7 + 3
	minSubscriber = 5 + 2*minID + 7
	minLogState   = minSpan + 9
)

func (l *spanLog) append(b []byte) []byte {
	return appendUvarints(append(b, logBlock), l.Purged, l.Trimmed, l.End, l.PurgedOffset, l.TrimmedOffset, l.EndOffset,
		l.LimitBytes, l.Subscribers)
}

func readSpanLog(d *dec) spanLog {
	d.version(logBlock)
	l := spanLog{Purged: d.uv(), Trimmed: d.uv(), End: d.uv(), PurgedOffset: d.uv(), TrimmedOffset: d.uv(), EndOffset: d.uv(),
		LimitBytes: d.uv(), Subscribers: d.uv()}
	if l.LimitBytes == 0 || l.Purged > l.Trimmed || l.Trimmed > l.End {
		d.failf("read a change log with positions %d, %d and %d and a limit of %d, expected ascending ones and a limit",
			l.Purged, l.Trimmed, l.End, l.LimitBytes)
	}
	return l
}

func appendChange(b []byte, c *Change) []byte {
	b = appendStr(append(binary.AppendUvarint(b, c.Position), byte(c.Kind)), c.Key)
	b = append(appendUvarints(appendBool(c.Version.append(b), c.DeleteMarker), c.Seq, c.SpanSeq), c.Versioning)
	return c.Origin.append(appendInt(appendStr(appendInt(b, c.Size), c.ETag), c.Time))
}

func readChange(d *dec) Change {
	return Change{Position: d.uv(), Kind: readChangeKind(d), Key: d.str(), Version: readVersionID(d), DeleteMarker: d.bool(),
		Seq: d.uv(), SpanSeq: d.uv(), Versioning: d.u8(), Size: d.int(), ETag: d.str(), Time: d.int(), Origin: readOrigin(d)}
}

func readChangeKind(d *dec) ChangeKind {
	kind := ChangeKind(d.u8())
	if kind > ChangeLegalHold {
		d.unknownf("read change kind %d, expected at most %d", kind, ChangeLegalHold)
	}
	return kind
}

// appendChangeRow writes a change's row. The offset has a fixed size and place, because it depends
// on the row's length.
func appendChangeRow(b []byte, c *Change, offset uint64) []byte {
	return appendChange(binary.LittleEndian.AppendUint64(append(b, rowVersion), offset), c)
}

func decodeChangeRow(b []byte) (c Change, offset uint64, err error) {
	d := rowDec(b)
	offset, c = d.u64(), readChange(d)
	return c, offset, d.end()
}

func appendSubscriber(b []byte, s *Subscriber) []byte {
	b = appendBytes(appendStr(appendStr(appendStr(b, s.Name), s.Target), s.Author), s.Config)
	b = append(append(append(b, byte(s.Kind)|s.Origin.flag()), s.ID[:]...), s.Revision[:]...)
	b = appendUvarints(b, s.Cursor, s.Gaps, s.Missed, s.GapStart, s.GapEnd)
	return s.Origin.append(appendInt(appendInt(b, s.Expires), s.OldestTime))
}

func readSubscriber(d *dec) Subscriber {
	s := Subscriber{Name: d.str(), Target: d.str(), Author: d.str(), Config: d.bytes(), Kind: SubscriberKind(d.u8()),
		ID: d.id(), Revision: d.id(), Cursor: d.uv(), Gaps: d.uv(), Missed: d.uv(), GapStart: d.uv(), GapEnd: d.uv(),
		Expires: d.int(), OldestTime: d.int()}
	if s.Kind&hasRuleOrigin != 0 {
		s.Kind &^= hasRuleOrigin
		s.Origin = readRuleOrigin(d)
	}
	if s.Kind > SubscriberWatch {
		d.unknownf("read subscriber kind %d, expected at most %d", s.Kind, SubscriberWatch)
	}
	return s
}

func (d *logDirectory) append(b []byte) []byte {
	b = appendInt(appendInt(appendStr(append(b, rowVersion), d.BucketName), d.BucketCreated), d.Deleted)
	return appendList(b, d.Subscribers, appendSubscriber)
}

func decodeLogDirectory(b []byte) (*logDirectory, error) {
	d := rowDec(b)
	dir := &logDirectory{BucketName: d.str(), BucketCreated: d.int(), Deleted: d.int(), Subscribers: list(d, minSubscriber, readSubscriber)}
	return dir, d.end()
}

func appendLogState(b []byte, s *LogState) []byte {
	b = appendInt(appendInt(appendStr(appendSpan(b, &s.Span), s.BucketName), s.BucketCreated), s.Deleted)
	b = appendInt(appendInt(appendInt(appendUvarints(b, s.Trimmed, s.End), s.Bytes), s.LimitBytes), s.OldestTime)
	return appendList(b, s.Subscribers, appendSubscriber)
}

func readLogState(d *dec) LogState {
	return LogState{Span: readSpan(d), BucketName: d.str(), BucketCreated: d.int(), Deleted: d.int(), Trimmed: d.uv(), End: d.uv(),
		Bytes: d.int(), LimitBytes: d.int(), OldestTime: d.int(), Subscribers: list(d, minSubscriber, readSubscriber)}
}

func (a *Answer) appendLogs(b []byte) []byte {
	if len(a.Logs)+len(a.Changes) == 0 {
		return b
	}
	return appendList(appendList(append(b, logAnswerBlock), a.Logs, appendLogState), a.Changes, appendChange)
}

func (a *Answer) readLogs(d *dec) {
	if d.left() > 0 && d.b[d.pos] == logAnswerBlock {
		d.u8()
		a.Logs, a.Changes = list(d, minLogState, readLogState), list(d, minChange, readChange)
	}
}
