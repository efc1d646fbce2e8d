package metadata

import (
	"cmp"
	"slices"

	"objstore/internal/oerr"
)

// ReplicationSubscriberName is the name of the subscriber that a replication rule has.
const ReplicationSubscriberName = "replication"

// applyReplication applies one of replication's commands.
func (t *txn) applyReplication() error {
	c := t.c.Replication
	if c.Rule != nil { // before the state is read, because a lower limit of the log may start a walk
		if err := t.subscribeReplication(c.Rule); err != nil {
			return err
		}
	}
	s, err := t.replication()
	fenced := t.c.Op == OpReplicationProgress || c.Action == RetargetReplication || c.Action == IdentifyDestination
	switch {
	case err != nil:
		return err
	case t.c.Op == OpSetReplication && c.Rule == nil:
		return t.deleteReplication()
	case t.c.Op == OpSetReplication:
		s = cmp.Or(s, &ReplicationState{Recovery: c.Recovery})
		err = t.setReplication(s, c.Rule)
	case fenced && (s == nil || s.Revision != c.Progress.Revision):
		return refuse(oerr.PreconditionFailed, "the state of replication has changed")
	case s == nil:
		return refuse(oerr.InvalidBucketState, "the bucket has no replication rule")
	case t.c.Op == OpControlReplication:
		t.wake = true
		err = t.controlReplication(s)
	default:
		err = t.recordProgress(s, &c.Progress)
	}
	if err != nil {
		return err
	}
	// The log index keeps a new rule from repeating the revisions of a deleted one.
	s.Revision = max(s.Revision+1, t.index)
	t.res.Seq = s.Revision
	return t.saveReplication(s)
}

func (t *txn) saveReplication(s *ReplicationState) error {
	t.buf = s.appendRollbacks(s.appendStored(append(t.buf[:0], rowVersion)))
	return t.rw.Set(t.k.replication(replicationStateRow), t.buf)
}

func (t *txn) deleteReplication() error {
	if !t.sp.Replicates {
		return nil
	}
	if err := t.replaceSubscribers(SubscriberReplication, nil); err != nil {
		return err
	}
	t.sp.Replicates, t.dirty = false, true
	return t.deleteRows(tagReplication, tagRetry, tagSkipped)
}

func (t *txn) deleteRows(tags ...byte) error {
	for _, tag := range tags {
		if err := t.rw.DeleteRange(t.k.bounds(tag)); err != nil {
			return err
		}
	}
	return nil
}

func refuseSuspension() error {
	return refuse(oerr.InvalidBucketState, "versioning cannot be suspended in a bucket with replication; use DeleteBucketReplication first")
}

func (t *txn) subscribeReplication(rule *ReplicationRule) error {
	if t.sp.Versioning != VersioningEnabled {
		return refuse(oerr.InvalidBucketState, "replication needs versioning; enable it with PutBucketVersioning")
	}
	sub := Subscriber{Name: ReplicationSubscriberName, Kind: SubscriberReplication, Target: rule.Target, Author: rule.Author}
	return t.replaceSubscribers(SubscriberReplication, []Subscriber{sub})
}

// setReplication replaces the rule. What has been copied stays COMPLETED, unless the new rule has
// another destination or selects more.
func (t *txn) setReplication(s *ReplicationState, rule *ReplicationRule) error {
	t.sp.Replicates, t.dirty = true, true
	document := appendBytes([]byte{rowVersion}, t.c.Replication.Document)
	if err := t.rw.Set(t.k.replication(replicationDocumentRow), document); err != nil {
		return err
	}
	old := s.Rule
	s.Rule = *rule
	moved := old.Target != rule.Target || old.Incarnation != rule.Incarnation || old.Bucket != rule.Bucket
	wider, narrower := rule.selectsMore(&old), old.selectsMore(rule)
	if moved {
		s.forgetDestination()
	}
	if moved || wider || narrower {
		s.ID = t.c.RequestID
	}
	switch {
	case moved || wider, narrower && s.Skipped > 0: // one entry cannot sort out any number of z/ rows
		return t.restartReplication(s)
	case narrower:
		return t.dropUnselectedRetries(s)
	}
	return nil
}

// selectsMore reports whether r selects anything that other does not. Each key is treated like its
// longest prefix in either rule, so it is enough to try those.
func (r *ReplicationRule) selectsMore(other *ReplicationRule) bool {
	return slices.ContainsFunc(slices.Concat(r.Filters, other.Filters), func(f ReplicationFilter) bool {
		mine, selected := r.Match(f.Prefix)
		return selected && !other.selects(f.Prefix, mine.DeleteMarkers)
	})
}

func (t *txn) dropUnselectedRetries(s *ReplicationState) error {
	var unselected ReplicationProgress
	err := t.eachRetry(func(r Retry) {
		if !s.Rule.selects(r.Key, false) {
			unselected.Resolved = append(unselected.Resolved, r.Key)
		}
	})
	if err != nil {
		return err
	}
	return t.updateRetries(s, &unselected)
}

// restartReplication forgets what has been copied and what has failed, and starts a walk that
// covers every version.
func (t *txn) restartReplication(s *ReplicationState) error {
	s.Walk, s.NextWalk = Walk{ID: t.index, Last: t.sp.Log.End, Since: t.c.Now}, Walk{}
	s.Retries, s.Skipped = 0, 0
	s.ResolvedBefore, s.ResolvedAt = 0, 0
	return t.deleteRows(tagRetry, tagSkipped)
}

// replicationGap hands the changes that the log has dropped to a walk.
func (t *txn) replicationGap(first, last uint64) error {
	s, err := t.replication()
	if s == nil {
		return err
	}
	walk := &s.Walk
	if walk.Active() {
		walk = &s.NextWalk
	}
	if !walk.Active() {
		*walk = Walk{ID: max(t.index, s.Walk.ID+1), First: first, Since: t.c.Now}
	}
	walk.Last = last
	return t.saveReplication(s)
}

func (t *txn) controlReplication(s *ReplicationState) error {
	switch c := t.c.Replication; c.Action {
	case PauseReplication:
		s.Paused = true
		return nil
	case ResumeReplication:
		s.Paused = false
		if s.Recovery == c.Recovery {
			return nil
		}
		s.Recovery, s.RestoredBefore = c.Recovery, t.sp.Log.End+1
	case ResyncReplication:
		s.RestoredBefore = 0
	case RetargetReplication:
		s.Rule.Incarnation = c.Incarnation
		s.forgetDestination()
	case IdentifyDestination:
		return t.identifyDestination(s, c.Destination)
	case ResolveConflicts:
		return t.resolveConflicts(s)
	}
	return t.restartReplication(s)
}

func (t *txn) recordProgress(s *ReplicationState, p *ReplicationProgress) error {
	switch {
	case p.WalkID != 0 && p.WalkID != s.Walk.ID:
		return refuse(oerr.PreconditionFailed, "the walk has ended or been replaced")
	case p.Cursor > t.sp.Log.End:
		return refuse(oerr.InvalidArgument, "cursor %d is past the end of the log at %d", p.Cursor, t.sp.Log.End)
	}
	if err := t.updateRetries(s, p); err != nil {
		return err
	}
	for _, v := range p.Skipped {
		if err := t.addSkipped(s, v); err != nil {
			return err
		}
	}
	if p.WalkID != 0 {
		s.Walk.After, s.Walk.Keys = max(s.Walk.After, p.WalkAfter), s.Walk.Keys+p.WalkKeys
		if p.WalkDone {
			s.Walk, s.NextWalk = s.NextWalk, Walk{}
		}
	}
	sub, err := t.replicationSubscriber()
	if err != nil || p.Cursor <= sub.Cursor {
		return err
	}
	return t.advance(CursorAdvance{Name: sub.Name, ID: sub.ID, Position: p.Cursor})
}

// updateRetries removes and writes retry rows. It refuses before it writes.
func (t *txn) updateRetries(s *ReplicationState, p *ReplicationProgress) error {
	rows, err := t.countRetries(s.Retries, p)
	if err != nil {
		return err
	}
	if rows > MaxRetries {
		return refuse(oerr.QuotaExceeded, "%d keys would wait for a retry, and the limit is %d", rows, MaxRetries)
	}
	s.Retries = rows
	for _, key := range p.Resolved {
		if err := t.rw.Delete(t.k.retry(key)); err != nil {
			return err
		}
	}
	for _, r := range p.Retries {
		old, ok, err := t.retry(r.Key)
		if err != nil {
			return err
		}
		r.Since = cmp.Or(r.Since, t.c.Now)
		if ok {
			r.Position, r.Since = min(r.Position, old.Position), min(r.Since, old.Since)
		}
		if err := t.rw.Set(t.k.retry(r.Key), appendRetry([]byte{rowVersion}, &r)); err != nil {
			return err
		}
	}
	return nil
}

// countRetries returns the number of retry rows after p, which may name a key several times.
func (t *txn) countRetries(rows uint64, p *ReplicationProgress) (uint64, error) {
	var written []string
	for _, r := range p.Retries {
		written = append(written, r.Key)
	}
	named := slices.Concat(written, p.Resolved)
	slices.Sort(written)
	slices.Sort(named)
	for _, key := range slices.Compact(named) {
		if had, err := t.has(t.k.retry(key)); err != nil {
			return 0, err
		} else if had {
			rows--
		}
	}
	return rows + uint64(len(slices.Compact(written))), nil
}

// addSkipped lists a version as skipped, unless it has been deleted or is listed already.
func (t *txn) addSkipped(s *ReplicationState, v SkippedVersion) error {
	found, ok, err := t.resolve(v.Key, v.Version)
	if !ok || err != nil {
		return err
	}
	key := t.k.skipped(v.Key, found.Seq)
	if listed, err := t.has(key); listed || err != nil {
		return err
	}
	s.Skipped++
	row := Retry{Key: v.Key, Reason: RetrySkipped, Since: t.c.Now, Version: v.Version, Error: v.Reason}
	return t.rw.Set(key, appendRetry([]byte{rowVersion}, &row))
}

// removeSkipped removes the z/ row, if any, of a version that is being removed.
func (t *txn) removeSkipped(key string, seq uint64) error {
	s, err := t.replication()
	if s == nil || s.Skipped == 0 {
		return err
	}
	if listed, err := t.has(t.k.skipped(key, seq)); !listed || err != nil {
		return err
	}
	if err := t.rw.Delete(t.k.skipped(key, seq)); err != nil {
		return err
	}
	s.Skipped--
	return t.saveReplication(s)
}
