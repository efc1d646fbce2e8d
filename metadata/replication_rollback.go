package metadata

import "cmp"

// A permanent deletion can change what a key serves, without writing any version: it may remove a
// delete marker, or a bad upload. The version that it uncovers is then owed again. So the deletion
// counts as that version's last change, which makes it PENDING and lets a walk find it. If the key has
// no version left, ReplicationState.Emptied makes the walk list the destination.
//
// All of this needs format level 5. It begins with a span's first IdentifyDestination, so apply
// decides by the span's own rows.

// Values of ReplicationState.Destination that name no bucket.
const (
	DestinationUnknown = "unknown"
	DestinationGone    = "gone"
)

// rollbackBlock starts the fields that a state has from format level 5 on.
const rollbackBlock = 1

func (s *ReplicationState) appendRollbacks(b []byte) []byte {
	if s.Destination == "" {
		return b
	}
	b = appendStr(append(b, rollbackBlock), s.Destination)
	return appendInt(appendUvarints(b, s.Emptied, s.ResolvedBefore), s.ResolvedAt)
}

func (s *ReplicationState) readRollbacks(d *dec) {
	if d.left() == 0 {
		return
	}
	d.version(rollbackBlock)
	s.Destination = readDestination(d)
	s.Emptied = d.uv()
	s.ResolvedBefore = d.uv()
	s.ResolvedAt = d.int()
}

func readDestination(d *dec) string {
	text := d.str()
	if text == "" || len(text) > maxReplicationName {
		d.failf("read a destination of %d bytes, expected 1 to %d", len(text), maxReplicationName)
	}
	return text
}

// noteRollback follows noteChange for the removal of a key's newest version. next may be nil.
func (t *txn) noteRollback(key string, next *summary) error {
	if t.c.Op != OpDeleteVersion {
		return nil
	}
	s, err := t.replication()
	if s == nil || s.Destination == "" {
		return err
	}
	position := t.sp.Log.End + uint64(len(t.changes))
	if next == nil {
		s.Emptied = position
		return t.saveReplication(s)
	}
	v, index, err := t.head(key, next.Seq)
	if err != nil {
		return err
	}
	// It counts as a user's edit only if it was one, because edits impose their tags.
	v.changed = lastChange{position: position, update: true, replica: v.IsReplica(), relayed: v.EditPosition() == 0}
	return t.rewriteHead(key, &v, index)
}

// Replaced reports whether a destination with this identity may lack what has been copied.
func (s *ReplicationState) Replaced(destination string) bool {
	known := s.Destination != "" && s.Destination != DestinationUnknown
	return destination != s.Destination && (known || destination == DestinationGone)
}

func (t *txn) identifyDestination(s *ReplicationState, destination string) error {
	replaced := s.Replaced(destination)
	s.Destination = destination
	if replaced {
		return t.restartReplication(s)
	}
	return nil
}

// forgetDestination is for a rule that leads to another bucket.
func (s *ReplicationState) forgetDestination() {
	if s.Destination != "" {
		s.Destination = DestinationUnknown
	}
}

// resolveConflicts also makes the listed conflicts pending, so that a wait includes them.
func (t *txn) resolveConflicts(s *ReplicationState) error {
	s.Destination = cmp.Or(s.Destination, DestinationUnknown)
	s.ResolvedBefore, s.ResolvedAt = t.sp.Log.End+1, t.c.Now
	var pending ReplicationProgress
	err := t.eachRetry(func(r Retry) {
		if r.Reason == RetryConflict {
			r.Reason, r.Error = RetryCopying, ""
			pending.Retries = append(pending.Retries, r)
		}
	})
	if err != nil {
		return err
	}
	return t.updateRetries(s, &pending)
}
