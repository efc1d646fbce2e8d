package metadata

import (
	"strings"

	"objstore/internal/ident"
)

// Replication has to say of each version whether it is at the destination with its present tags and
// locks, without a write for each copy. So while a bucket has a rule, every v/ row that is written
// anyway also stores the log position of that change. A version is still owed if that position is
//
//   - after the cursor of the replication subscriber,
//   - in the range of a walk that has not passed its key, or
//   - covered by its key's retry row, or if the version is listed as skipped.
//
// For example, a version written at position 7 is COMPLETED once the cursor is at 7. New tags at
// position 12 make it PENDING again. If the log then drops positions 10 to 20, the same batch starts
// a walk for them, and the version stays PENDING until that walk has passed its key.
//
// The invariant: the cursor or a walk passes a change only in a batch that leaves it copied, covered
// by a retry row, or covered by a walk.

// The commands and queries of replication. They need format level 4, take their arguments from
// Command.Replication, and answer in Answer.Replication. Result.Seq is the new Revision.
const (
	// OpSetReplication takes Rule, Document, Recovery and Command.Log. A nil Rule deletes the rule.
	OpSetReplication Op = 33
	// OpControlReplication takes Action. It is InvalidBucketState without a rule.
	OpControlReplication Op = 34
	// OpReplicationProgress takes Progress. It is PreconditionFailed for another Revision or walk,
	// and QuotaExceeded beyond MaxRetries. It then changes nothing.
	OpReplicationProgress Op = 35

	// QueryReplication returns State and, if WithBody, Document. Without a rule, this query and the
	// next two leave Answer.Replication nil.
	QueryReplication QueryOp = 29
	// QueryRetries returns a page of Retries by key: After (opaque cursor), Max. If WithBody, it
	// returns the skipped versions instead.
	QueryRetries QueryOp = 30
	// QueryWalk returns the Keys after After that the current walk has to compare. It reads at most
	// Max keys, so a page may be empty. If Truncated, Next is the last key read.
	QueryWalk QueryOp = 31
)

// Limits of replication.
const (
	MaxReplicationFilters  = 100
	MaxReplicationPrefixes = 16 << 10  // bytes of all prefixes, which each HEAD and GET reads
	MaxReplicationDocument = 256 << 10 // bytes
	MaxRetries             = 10000     // retry rows of one span
	MaxRetryError          = 512       // bytes; encoding cuts a longer text
	MaxProgressRows        = 500       // Retries, Resolved and Skipped of one command together
)

// ReplicationFilter selects the keys with a prefix.
type ReplicationFilter struct {
	Prefix        string
	DeleteMarkers bool // their delete markers are copied too
}

// ReplicationRule says what is copied, and where to.
type ReplicationRule struct {
	Target      string   // the target's name
	Incarnation ident.ID // of the target
	Bucket      string   // at the target
	Author      string   // ID of the user whose rights the copier has
	// Filters has the enabled S3 rules, highest priority first. It may be empty.
	Filters []ReplicationFilter
}

// Match returns the filter that applies to a key.
func (r *ReplicationRule) Match(key string) (ReplicationFilter, bool) {
	for _, f := range r.Filters {
		if strings.HasPrefix(key, f.Prefix) {
			return f, true
		}
	}
	return ReplicationFilter{}, false
}

func (r *ReplicationRule) selects(key string, deleteMarker bool) bool {
	f, ok := r.Match(key)
	return ok && (f.DeleteMarkers || !deleteMarker)
}

// Walk is a pass over a span's keys that stands in for the changes at positions First to Last.
// Position 0 stands for everything that was written without a rule.
type Walk struct {
	ID          uint64 // 0 if there is no walk
	First, Last uint64
	Since       int64  // when it became necessary, in Unix milliseconds
	After       string // it has passed all keys up to this one
	Keys        uint64 // compared so far
}

// Active reports whether there is a walk.
func (w *Walk) Active() bool { return w.ID != 0 }

// RetryReason says why something is not at the destination. Values are part of the format.
type RetryReason uint8

// The reasons. The first makes versions PENDING, and the others FAILED.
const (
	RetryCopying  RetryReason = 1 // a long copy, which the cursor does not wait for
	RetryRefused  RetryReason = 2
	RetryConflict RetryReason = 3 // the key has changed on both sides
	RetrySkipped  RetryReason = 4 // a SkippedVersion; only in answers
)

// Retry is a key that the cursor or a walk has passed without copying all of it.
type Retry struct {
	Key    string
	Reason RetryReason
	// Position is that of the oldest change that is owed; for a walk's key, Walk.First.
	Position uint64
	// FirstSeq and LastSeq, where not zero, say that the last attempt found the key's versions below
	// and above them at the destination, with their tags and locks.
	FirstSeq, LastSeq uint64
	Since             int64 // of the first attempt, in Unix milliseconds; 0 in a command means now
	Attempts          uint32
	Error             string
	Version           VersionID // only for RetrySkipped
}

// SkippedVersion is a version that no retry would copy, such as one with SSE-C. Its row does not count
// towards MaxRetries, and stays until the version is removed or all keys are compared again.
type SkippedVersion struct {
	Key     string
	Version VersionID
	Reason  string // listed as Retry.Error
}

// RetryTotal sums up the retry rows with one reason.
type RetryTotal struct {
	Keys     uint64
	Position uint64 // the lowest
	Since    int64  // the earliest
}

// Owes reports whether one of the rows is for a change up to a position.
func (t RetryTotal) Owes(position uint64) bool { return t.Keys > 0 && t.Position <= position }

// ReplicationState is a span's rule and progress.
type ReplicationState struct {
	Rule ReplicationRule
	// ID changes whenever a new rule has another destination or selects other versions.
	ID ident.ID
	// Revision changes with each command of replication, but not with a gap.
	Revision uint64
	// Recovery is the cluster's last disaster recovery (cluster.Recovery.Began, or 0) at the time
	// when replication was set up or resumed.
	Recovery int64
	// RestoredBefore is the first position after that resumption, or 0. The destination may have newer
	// tags and locks than the changes, walks and retry rows before it. A resync resets it.
	RestoredBefore uint64
	Paused         bool // by the operator; see also Stopped
	// NextWalk collects the gaps that occur during Walk, so that they never set it back.
	Walk, NextWalk Walk
	Retries        uint64 // rows
	Skipped        uint64 // versions

	// Destination identifies the bucket that has the copies. It is empty, and the next fields are zero,
	// until the first action of format level 5.
	Destination string
	Emptied     uint64 // the last position at which a user deleted a key's only version
	// The source wins the conflicts of the changes before ResolvedBefore with what the destination had
	// at ResolvedAt, in Unix milliseconds. A walk over all keys resets both.
	ResolvedBefore uint64
	ResolvedAt     int64

	// The other fields are not stored. QueryReplication fills them in.
	Cursor, End                 uint64 // of the change log
	Copying, Refused, Conflicts RetryTotal
}

// Stopped reports whether nothing may be copied, given the cluster's last disaster recovery. After
// one, the destination may be newer than the source.
func (s *ReplicationState) Stopped(recovery int64) bool { return s.Paused || s.Recovery != recovery }

// Attempted reports whether each change up to a position has been copied, or is listed as failed.
func (s *ReplicationState) Attempted(position uint64) bool {
	walks := (s.Walk.Active() && s.Walk.First <= position) || (s.NextWalk.Active() && s.NextWalk.First <= position)
	return s.Cursor >= position && !walks && !s.Copying.Owes(position)
}

// Arrived reports whether each change up to a position has been copied, except for the Skipped
// versions. The caller must also compare Rule.Incarnation and Recovery with the cluster's.
func (s *ReplicationState) Arrived(position uint64) bool {
	return s.Attempted(position) && !s.Refused.Owes(position) && !s.Conflicts.Owes(position)
}

// ReplicationAction is what OpControlReplication does. Values are part of the log format.
type ReplicationAction uint8

// The actions.
const (
	PauseReplication ReplicationAction = 1
	// ResumeReplication takes Recovery. If that is a new one, all keys are compared again.
	ResumeReplication ReplicationAction = 2
	ResyncReplication ReplicationAction = 3
	// RetargetReplication takes Incarnation and Progress.Revision, and starts afresh.
	RetargetReplication ReplicationAction = 4
	// IdentifyDestination takes Destination and Progress.Revision, and starts afresh if the destination
	// has been Replaced. It and the next action need format level 5.
	IdentifyDestination ReplicationAction = 5
	// ResolveConflicts lets the source win the conflicts so far.
	ResolveConflicts ReplicationAction = 6
)

// ReplicationProgress is what the leader has done since its last command.
type ReplicationProgress struct {
	// Revision is that of the state on which all of this work was based. A leader that finds another
	// one must discard its uncommitted progress, and read the state and the retry rows again.
	Revision uint64
	Cursor   uint64 // ignored unless it is ahead
	// Resolved has the keys whose whole history has been copied. Their rows, if any, are removed first.
	Resolved []string
	// Retries replace their keys' rows, but for a lower Position and an earlier Since.
	Retries []Retry
	Skipped []SkippedVersion

	WalkID    uint64 // 0 if the next fields are unused
	WalkAfter string // ignored unless it is ahead
	WalkKeys  uint64 // added to Walk.Keys
	WalkDone  bool
}

// ReplicationCommand holds the arguments of replication's commands.
type ReplicationCommand struct {
	Rule        *ReplicationRule
	Document    []byte // the S3 configuration, which this package does not read
	Action      ReplicationAction
	Recovery    int64
	Incarnation ident.ID
	Destination string
	Progress    ReplicationProgress
}

// ReplicationAnswer holds the answers to replication's queries, each with State's stored fields. The
// answer for one version has Status, and of State only what StatusFor needs.
type ReplicationAnswer struct {
	Status   ReplicationStatus
	State    ReplicationState
	Document []byte
	Retries  []Retry
	Keys     []string
}
