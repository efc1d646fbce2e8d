package metadata

import "objstore/internal/ident"

// ReplicationStatus says whether a version is at its bucket's destination. Values are part of the
// wire format.
type ReplicationStatus uint8

// The states of a version.
const (
	NotReplicated        ReplicationStatus = 0 // no rule selects it
	ReplicationPending   ReplicationStatus = 1
	ReplicationCompleted ReplicationStatus = 2
	ReplicationFailed    ReplicationStatus = 3
)

// String returns the value of x-amz-replication-status, which is empty for NotReplicated.
func (s ReplicationStatus) String() string {
	switch s {
	case ReplicationPending:
		return "PENDING"
	case ReplicationCompleted:
		return "COMPLETED"
	case ReplicationFailed:
		return "FAILED"
	}
	return ""
}

// Outdated compares the state with what only group 0 knows: the target's present incarnation and the
// last disaster recovery. After a change of either, earlier copies prove nothing.
func (s *ReplicationState) Outdated(incarnation ident.ID, recovery int64) bool {
	return s.Rule.Incarnation != incarnation || s.Recovery != recovery
}

// StatusFor returns Status, but PENDING instead of COMPLETED if the state is outdated.
func (a *ReplicationAnswer) StatusFor(incarnation ident.ID, recovery int64) ReplicationStatus {
	if a.Status == ReplicationCompleted && a.State.Outdated(incarnation, recovery) {
		return ReplicationPending
	}
	return a.Status
}

// lastChange is a version's last change under a replication rule. Its position is 0 if there was none.
type lastChange struct {
	position uint64
	update   bool // of tags or locks, so the version was created at an unknown earlier position
	replica  bool // another store's replication created the version; this needs no rule
	relayed  bool // another store's replication made the update
}

// IsReplica reports whether the request that created v said that it came from replication.
func (v *Version) IsReplica() bool { return v.changed.replica }

// EditPosition returns the log position of v's last change if that was a user's change of its tags
// or locks under a replication rule, and otherwise 0.
func (v *Version) EditPosition() uint64 {
	if !v.changed.update || v.changed.relayed {
		return 0
	}
	return v.changed.position
}

// nextChange returns the lastChange for a v/ row whose change is about to be logged.
func (t *txn) nextChange(update, replica bool) lastChange {
	if !t.sp.Replicates {
		return lastChange{replica: replica}
	}
	return lastChange{t.sp.Log.End + uint64(len(t.changes)) + 1, update, replica, update && t.c.Origin.Replica}
}

func (w *Walk) covers(position uint64) bool {
	return w.Active() && w.First <= position && position <= w.Last
}

// needs reports whether any change of a version may be in the walk's range.
func (w *Walk) needs(c lastChange) bool {
	return w.covers(c.position) || (c.update && c.position > w.Last)
}

func (r *Retry) covers(v *Version) bool {
	return v.changed.position >= r.Position && v.Seq >= r.FirstSeq && (r.LastSeq == 0 || v.Seq <= r.LastSeq)
}

// replicationStatus derives the status of a version.
func (x *reader) replicationStatus(s *ReplicationState, v *Version) (ReplicationStatus, error) {
	at := v.changed.position
	switch {
	case !s.Rule.selects(v.Key, v.DeleteMarker):
		return NotReplicated, nil
	case v.Encryption.Mode == SSEC:
		return ReplicationFailed, nil
	case s.Walk.covers(at) && v.Key > s.Walk.After, s.NextWalk.covers(at):
		return ReplicationPending, nil
	}
	if sub, err := x.replicationSubscriber(); err != nil || at > sub.Cursor {
		return ReplicationPending, err
	}
	if s.Skipped > 0 {
		if skipped, err := x.has(x.k.skipped(v.Key, v.Seq)); skipped || err != nil {
			return ReplicationFailed, err
		}
	}
	if s.Retries == 0 {
		return ReplicationCompleted, nil
	}
	switch r, ok, err := x.retry(v.Key); {
	case err != nil:
		return ReplicationPending, err
	case !ok || !r.covers(v):
		return ReplicationCompleted, nil
	case r.Reason == RetryCopying:
		return ReplicationPending, nil
	}
	return ReplicationFailed, nil
}

// versionReplication returns the answer for one version, or nil if no rule selects it.
func (x *reader) versionReplication(v *Version) (*ReplicationAnswer, error) {
	s, err := x.replication()
	if s == nil {
		return nil, err
	}
	status, err := x.replicationStatus(s, v)
	if err != nil || status == NotReplicated {
		return nil, err
	}
	rule := ReplicationRule{Target: s.Rule.Target, Incarnation: s.Rule.Incarnation}
	return &ReplicationAnswer{Status: status, State: ReplicationState{Rule: rule, Recovery: s.Recovery}}, nil
}

// awaitsReplication reports whether a rule selects a version that is not at the destination.
func (x *reader) awaitsReplication(v *Version) (bool, error) {
	a, err := x.versionReplication(v)
	return a != nil && a.Status != ReplicationCompleted, err
}
