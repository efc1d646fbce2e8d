package metadata

import (
	"cmp"
	"encoding/binary"
	"strings"
)

const (
	replicationSpanBlock   = 5 // in a span's row; it has no fields
	replicationAnswerBlock = 2

	maxReplicationName = 255 // bytes of a rule's target, bucket and author

	// The least bytes of each encoding.
	minReplicationFilter = 2
	minSkippedVersion    = 4 + minID
	minRetry             = 10 + minID
)

func appendKeys(b []byte, keys []string) []byte {
	return appendList(b, keys, func(b []byte, key *string) []byte { return appendStr(b, *key) })
}

func (c lastChange) append(b []byte) []byte {
	b = binary.AppendUvarint(b, c.position)
	return appendBool(appendBool(appendBool(b, c.update), c.replica), c.relayed)
}

func readLastChange(d *dec) lastChange {
	c := lastChange{d.uv(), d.bool(), d.bool(), d.bool()}
	if c == (lastChange{}) {
		d.failf("read an empty last change, expected none")
	}
	return c
}

func (r *ReplicationRule) append(b []byte) []byte {
	b = append(appendStr(b, r.Target), r.Incarnation[:]...)
	b = appendStr(appendStr(b, r.Bucket), r.Author)
	return appendList(b, r.Filters, func(b []byte, f *ReplicationFilter) []byte {
		return appendBool(appendStr(b, f.Prefix), f.DeleteMarkers)
	})
}

func readReplicationRule(d *dec) ReplicationRule {
	filter := func(d *dec) ReplicationFilter { return ReplicationFilter{d.str(), d.bool()} }
	return ReplicationRule{Target: d.str(), Incarnation: d.id(), Bucket: d.str(), Author: d.str(),
		Filters: list(d, minReplicationFilter, filter)}
}

func (w *Walk) append(b []byte) []byte {
	return appendStr(appendInt(appendUvarints(b, w.ID, w.First, w.Last, w.Keys), w.Since), w.After)
}

func readWalk(d *dec) Walk {
	return Walk{ID: d.uv(), First: d.uv(), Last: d.uv(), Keys: d.uv(), Since: d.int(), After: d.str()}
}

func (s *ReplicationState) appendStored(b []byte) []byte {
	b = appendUvarints(append(s.Rule.append(b), s.ID[:]...), s.Revision, s.Retries, s.Skipped, s.RestoredBefore)
	return s.NextWalk.append(s.Walk.append(appendBool(appendInt(b, s.Recovery), s.Paused)))
}

func readReplicationState(d *dec) ReplicationState {
	return ReplicationState{Rule: readReplicationRule(d), ID: d.id(), Revision: d.uv(), Retries: d.uv(),
		Skipped: d.uv(), RestoredBefore: d.uv(), Recovery: d.int(), Paused: d.bool(),
		Walk: readWalk(d), NextWalk: readWalk(d)}
}

func decodeReplicationRow(b []byte) (*ReplicationState, error) {
	d := rowDec(b)
	s := readReplicationState(d)
	s.readRollbacks(d)
	if err := d.end(); err != nil {
		return nil, err
	}
	return &s, nil
}

func appendErrorText(b []byte, text string) []byte {
	if len(text) > MaxRetryError {
		text = strings.ToValidUTF8(text[:MaxRetryError], "")
	}
	return appendStr(b, text)
}

func readErrorText(d *dec) string {
	text := d.str()
	if len(text) > MaxRetryError {
		d.failf("read an error text of %d bytes, expected at most %d", len(text), MaxRetryError)
	}
	return text
}

func appendRetry(b []byte, r *Retry) []byte {
	b = append(appendStr(b, r.Key), byte(r.Reason))
	b = appendUvarints(b, r.Position, r.FirstSeq, r.LastSeq, uint64(r.Attempts))
	return r.Version.append(appendErrorText(appendInt(b, r.Since), r.Error))
}

func readRetry(d *dec) Retry {
	r := Retry{Key: d.str(), Reason: RetryReason(d.u8()), Position: d.uv(), FirstSeq: d.uv(), LastSeq: d.uv(),
		Attempts: d.u32(), Since: d.int(), Error: readErrorText(d), Version: readVersionID(d)}
	if r.Reason > RetrySkipped {
		d.unknownf("read retry reason %d, expected at most %d", r.Reason, RetrySkipped)
	}
	return r
}

func decodeRetryRow(b []byte) (Retry, error) {
	d := rowDec(b)
	r := readRetry(d)
	return r, d.end()
}

func (p *ReplicationProgress) append(b []byte) []byte {
	b = appendList(appendKeys(appendUvarints(b, p.Revision, p.Cursor), p.Resolved), p.Retries, appendRetry)
	b = appendList(b, p.Skipped, func(b []byte, v *SkippedVersion) []byte {
		return appendErrorText(v.Version.append(appendStr(b, v.Key)), v.Reason)
	})
	return appendBool(appendStr(appendUvarints(b, p.WalkID, p.WalkKeys), p.WalkAfter), p.WalkDone)
}

func readReplicationProgress(d *dec) ReplicationProgress {
	skipped := func(d *dec) SkippedVersion { return SkippedVersion{d.str(), readVersionID(d), readErrorText(d)} }
	return ReplicationProgress{Revision: d.uv(), Cursor: d.uv(), Resolved: list(d, 1, (*dec).str),
		Retries: list(d, minRetry, readRetry), Skipped: list(d, minSkippedVersion, skipped),
		WalkID: d.uv(), WalkKeys: d.uv(), WalkAfter: d.str(), WalkDone: d.bool()}
}

func (c *Command) appendReplication(b []byte) []byte {
	r := orZero(c.Replication)
	switch c.Op {
	case OpReplicationProgress:
		return r.Progress.append(b)
	case OpControlReplication:
		b = appendInt(append(b, byte(r.Action)), r.Recovery)
		b = appendUvarints(append(b, r.Incarnation[:]...), r.Progress.Revision)
		if r.Action == IdentifyDestination {
			b = appendStr(b, r.Destination)
		}
		return b
	}
	b = appendBool(b, r.Rule != nil)
	if r.Rule == nil {
		return b
	}
	return c.Log.append(appendInt(appendBytes(r.Rule.append(b), r.Document), r.Recovery))
}

func (c *Command) readReplication(d *dec) {
	r := new(ReplicationCommand)
	switch c.Replication = r; {
	case c.Op == OpReplicationProgress:
		r.Progress = readReplicationProgress(d)
	case c.Op == OpControlReplication:
		r.Action = ReplicationAction(d.u8())
		r.Recovery = d.int()
		r.Incarnation = d.id()
		r.Progress.Revision = d.uv()
		if r.Action == IdentifyDestination {
			r.Destination = readDestination(d)
		}
		if r.Action > ResolveConflicts {
			d.unknownf("read replication action %d, expected at most %d", r.Action, ResolveConflicts)
		}
	case d.bool():
		r.Rule = new(readReplicationRule(d))
		r.Document = d.bytes()
		r.Recovery = d.int()
		c.Log = readLogCommand(d)
	}
}

func (a *ReplicationAnswer) append(b []byte) []byte {
	s := &a.State
	b = appendUvarints(s.appendStored(append(b, replicationAnswerBlock, byte(a.Status))), s.Cursor, s.End)
	for _, t := range [...]RetryTotal{s.Copying, s.Refused, s.Conflicts} {
		b = appendInt(appendUvarints(b, t.Keys, t.Position), t.Since)
	}
	return s.appendRollbacks(appendKeys(appendList(appendBytes(b, a.Document), a.Retries, appendRetry), a.Keys))
}

func readReplicationAnswer(d *dec) *ReplicationAnswer {
	d.version(replicationAnswerBlock)
	a := &ReplicationAnswer{Status: ReplicationStatus(d.u8()), State: readReplicationState(d)}
	s := &a.State
	s.Cursor, s.End = d.uv(), d.uv()
	for _, t := range [...]*RetryTotal{&s.Copying, &s.Refused, &s.Conflicts} {
		*t = RetryTotal{d.uv(), d.uv(), d.int()}
	}
	a.Document = d.bytes()
	a.Retries = list(d, minRetry, readRetry)
	a.Keys = list(d, 1, (*dec).str)
	s.readRollbacks(d)
	return a
}

func (c *Command) validateReplication() error {
	switch r := orZero(c.Replication); {
	case c.Op == OpReplicationProgress:
		return r.Progress.validate()
	case c.Op == OpControlReplication && (r.Action < PauseReplication || r.Action > ResolveConflicts): // the text is frozen
		return invalid("replication action %d, expected %d to %d", r.Action, PauseReplication, RetargetReplication)
	case len(r.Document) > MaxReplicationDocument:
		return invalid("replication configuration of %d bytes, expected at most %d", len(r.Document), MaxReplicationDocument)
	case r.Rule != nil:
		return cmp.Or(r.Rule.validate(), c.Log.validate(c.Op))
	}
	return nil
}

func (r *ReplicationRule) validate() error {
	for _, name := range [...]string{r.Target, r.Bucket, r.Author} {
		if name == "" || len(name) > maxReplicationName {
			return invalid("a replication rule needs a target, a bucket and an author of 1 to %d bytes", maxReplicationName)
		}
	}
	size := 0
	for _, f := range r.Filters {
		size += len(f.Prefix)
	}
	if len(r.Filters) > MaxReplicationFilters || size > MaxReplicationPrefixes {
		return invalid("%d replication rules with %d bytes of prefixes, expected at most %d and %d",
			len(r.Filters), size, MaxReplicationFilters, MaxReplicationPrefixes)
	}
	return nil
}

func (p *ReplicationProgress) validate() (err error) {
	if n := len(p.Resolved) + len(p.Retries) + len(p.Skipped); n > MaxProgressRows || len(p.WalkAfter) > MaxKeyLen {
		return invalid("replication progress with %d rows and a key of %d bytes, expected at most %d and %d",
			n, len(p.WalkAfter), MaxProgressRows, MaxKeyLen)
	}
	for _, key := range p.Resolved {
		err = cmp.Or(err, validKey(key))
	}
	for _, r := range p.Retries {
		if r.Reason < RetryCopying || r.Reason > RetryConflict {
			return invalid("retry reason %d, expected %d to %d", r.Reason, RetryCopying, RetryConflict)
		}
		err = cmp.Or(err, validKey(r.Key))
	}
	for _, v := range p.Skipped {
		if v.Version.IsZero() {
			return invalid("skipped version without an ID")
		}
		err = cmp.Or(err, validKey(v.Key))
	}
	return err
}
