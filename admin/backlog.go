package admin

import (
	"context"
	"net/url"
	"time"
)

// BacklogKind says what a bucket's changes are delivered for.
type BacklogKind string

// The values of BacklogKind.
const (
	BacklogReplication  BacklogKind = "replication"
	BacklogNotification BacklogKind = "notification"
)

// BacklogState summarises a Backlog. Later releases may add states.
type BacklogState string

// The values of BacklogState. A backlog has the first one that applies.
const (
	BacklogPaused     BacklogState = "paused"     // see Backlog.PausedBy
	BacklogFailing    BacklogState = "failing"    // the last attempt failed, or the target is missing
	BacklogIncomplete BacklogState = "incomplete" // some keys were not copied, or events were missed
	BacklogWalking    BacklogState = "walking"    // the whole bucket is being compared with its copy
	BacklogPending    BacklogState = "pending"    // changes wait for their turn
	BacklogCurrent    BacklogState = "current"    // everything has been delivered
)

// The values of Backlog.PausedBy.
const (
	PausedByOperator = "operator"
	PausedByRecovery = "recovery"
	PausedByRule     = "rule" // each of the bucket's rules has the status Disabled
)

// Backlog is what one bucket has yet to deliver to one target.
type Backlog struct {
	Kind          BacklogKind  `json:"kind"`
	Bucket        string       `json:"bucket"`
	BucketID      string       `json:"bucket_id,omitempty"`
	BucketDeleted bool         `json:"bucket_deleted,omitempty"` // its last events are still delivered
	Target        string       `json:"target"`
	TargetMissing bool         `json:"target_missing,omitempty"` // it was removed, or a recovery lost it
	Destination   string       `json:"destination,omitempty"`    // the bucket that holds the copies
	Group         uint32       `json:"group"`
	State         BacklogState `json:"state"`

	// Pending counts the logged changes that are not yet recorded as delivered, including those that
	// a filter will drop. AgeSeconds is the age of the oldest, or of an unfinished walk if that is older.
	Pending    uint64  `json:"pending"`
	AgeSeconds float64 `json:"age_seconds"`
	LogBytes   uint64  `json:"log_bytes"` // of the bucket's change log, which its backlogs share

	// Gaps counts the overflows of the log, and Missed the changes that they dropped. They are reset
	// when a walk has made up for them or, for notifications, when they are acknowledged.
	Gaps   uint64 `json:"gaps"`
	Missed uint64 `json:"missed"`

	Walk     *ReplicationWalk `json:"walk,omitempty"`
	PausedBy string           `json:"paused_by,omitempty"`
	Failed   uint64           `json:"failed"` // the entries of Client.ReplicationFailures

	// The group's leader holds these in memory, so an election clears them. LastError can quote the
	// target's response and an object's name, so a caller who may not list the bucket gets a note
	// instead. FailingSeconds is 0 once an attempt has succeeded.
	LastError      string    `json:"last_error,omitempty"`
	LastErrorAt    time.Time `json:"last_error_at,omitzero"`
	FailingSeconds float64   `json:"failing_seconds,omitempty"`

	// Author names the user whose rights the rule has, or is the ID of one who was removed. Denied
	// says that delivery waits because that user lacks a right.
	Author string `json:"author,omitempty"`
	Denied bool   `json:"denied,omitempty"`

	Steps []Step `json:"steps,omitempty"` // what the operator should do, if anything
}

// ReplicationWalk is an unfinished comparison of a whole bucket with its copy, in key order.
type ReplicationWalk struct {
	Keys    uint64 `json:"keys"`               // that it has compared
	LastKey string `json:"last_key,omitempty"` // It is empty before the first, and if the caller may not list it.
}

// BacklogSummary adds up the backlogs of a cluster.
type BacklogSummary struct {
	Targets []BacklogTotal `json:"targets"`
	// Complete is false if a metadata group did not answer. The numbers are then too low.
	Complete bool `json:"complete"`
}

// BacklogTotal adds up the backlogs of one target. State and AgeSeconds are the worst among them.
type BacklogTotal struct {
	Kind       BacklogKind  `json:"kind"`
	Target     string       `json:"target"`
	Buckets    int          `json:"buckets"`
	State      BacklogState `json:"state"`
	Pending    uint64       `json:"pending"`
	AgeSeconds float64      `json:"age_seconds"`
	Failed     uint64       `json:"failed"`
	Missed     uint64       `json:"missed"`
}

// The kinds of notice about backlogs. None makes a cluster unhealthy, because it serves as before.
const (
	KindBacklogStuck      FindingKind = "backlog_stuck"      // deliveries fail, or are far behind
	KindBacklogGap        FindingKind = "backlog_gap"        // a change log overflowed
	KindReplicationFailed FindingKind = "replication_failed" // some keys were not copied
	KindReplicationPaused FindingKind = "replication_paused" // by an operator or a recovery
)

// AboutBacklog reports whether the finding is about replication or notifications.
func (f Finding) AboutBacklog() bool {
	return f.Kind == KindBacklogStuck || f.Kind == KindBacklogGap || f.Kind == KindReplicationFailed || f.Kind == KindReplicationPaused
}

// BacklogQuery selects a page of backlogs. An empty field matches all.
type BacklogQuery struct {
	Kind   BacklogKind
	Bucket string
	After  string // the previous page's Next
}

// BacklogList is a page of backlogs. Each page is sorted by itself, and can be empty though more follow.
type BacklogList struct {
	Backlogs []Backlog `json:"backlogs"`
	// Unanswered lists the metadata groups that could not be read. Their backlogs are unknown.
	Unanswered []UnansweredGroup `json:"unanswered"`
	Next       string            `json:"next,omitempty"` // empty on the last page
}

// The values of ReplicationFailure.Reason.
const (
	FailureRefused  = "refused"  // an attempt failed, and is repeated automatically
	FailureConflict = "conflict" // the key has changed at both sites
	FailureSkipped  = "skipped"  // a version cannot be copied, such as one with SSE-C
)

// ReplicationFailure is a key with versions that were not copied.
type ReplicationFailure struct {
	Key       string    `json:"key"`
	VersionID string    `json:"version_id,omitempty"` // if only one version is affected
	Reason    string    `json:"reason"`
	Error     string    `json:"error"`
	Since     time.Time `json:"since,omitzero"`
}

// ReplicationFailures is a page of failures: first the keys, then the skipped versions.
type ReplicationFailures struct {
	Bucket   string               `json:"bucket"`
	BucketID string               `json:"bucket_id,omitempty"`
	Failures []ReplicationFailure `json:"failures"`
	Next     string               `json:"next,omitempty"` // empty on the last page
}

// ReplicationProgress says how far replication is from a mark, which is a point in a bucket's history.
type ReplicationProgress struct {
	Mark string `json:"mark"`
	// Arrived means that the destination has everything that the rule covered at the mark.
	Arrived bool `json:"arrived"`
	// Attempted means that whatever has not arrived is in the list of failures.
	Attempted bool `json:"attempted"`
	// Confirmed means that the destination has just answered, and is the bucket that got the copies.
	// Arrived and Attempted imply it.
	Confirmed bool `json:"confirmed"`
	// Remaining counts the logged changes before the mark. It leaves out a walk and the failures.
	Remaining uint64 `json:"remaining"`
	// Retrying and Blocked count the failures that are retried automatically, and those that need the
	// operator. They can include later failures if there is one from before the mark.
	Retrying uint64  `json:"retrying"`
	Blocked  uint64  `json:"blocked"`
	Backlog  Backlog `json:"backlog"`
}

// ReplicationOp is an operator's change to the replication of a bucket.
type ReplicationOp string

// The values of ReplicationOp.
const (
	ReplicationPause  ReplicationOp = "pause"
	ReplicationResume ReplicationOp = "resume"
	ReplicationResync ReplicationOp = "resync"
	// ReplicationSenderWins puts this bucket's state on top of each key that is in conflict so far. The
	// destination keeps the displaced versions.
	ReplicationSenderWins ReplicationOp = "sender-wins"
)

// Acknowledgement says how many missed events were acknowledged.
type Acknowledgement struct {
	Missed uint64 `json:"missed"`
}

// Backlogs returns one page of backlogs.
func (c *Client) Backlogs(ctx context.Context, q BacklogQuery) (BacklogList, error) {
	var v BacklogList
	query := url.Values{"kind": {string(q.Kind)}, "bucket": {q.Bucket}, "after": {q.After}}
	return v, c.call(ctx, "GET", "/v1/backlogs", signedQuery(query), &v)
}

// ReplicationFailures returns one page of what was not copied. after is empty, or the previous
// page's Next.
func (c *Client) ReplicationFailures(ctx context.Context, bucket, after string) (ReplicationFailures, error) {
	var v ReplicationFailures
	query := url.Values{"bucket": {bucket}, "after": {after}}
	return v, c.call(ctx, "GET", "/v1/replication/failures", signedQuery(query), &v)
}

// ReplicationProgress returns at once. An empty mark stands for now: to wait, call again with the
// answer's Mark until Arrived is true. The error is NoSuchEntity if the bucket has no rule, and
// Conflict if the mark belongs to another rule.
func (c *Client) ReplicationProgress(ctx context.Context, bucket, mark string) (ReplicationProgress, error) {
	var v ReplicationProgress
	query := url.Values{"bucket": {bucket}, "mark": {mark}}
	return v, c.call(ctx, "GET", "/v1/replication/progress", signedQuery(query), &v)
}

// ChangeReplication applies an operator's change to a bucket, and returns its backlog afterwards.
func (c *Client) ChangeReplication(ctx context.Context, bucket string, op ReplicationOp) (Backlog, error) {
	var v Backlog
	query := url.Values{"bucket": {bucket}, "op": {string(op)}}
	return v, c.call(ctx, "POST", "/v1/replication", signedQuery(query), &v)
}

// AcknowledgeMissed clears a bucket's count of missed events for one target, or for all if target is empty.
func (c *Client) AcknowledgeMissed(ctx context.Context, bucket, target string) (Acknowledgement, error) {
	var v Acknowledgement
	query := url.Values{"bucket": {bucket}, "target": {target}}
	return v, c.change(ctx, "POST", "/v1/notification/acknowledge", signedQuery(query), nil, &v)
}
