package delivery

import (
	"context"
	"errors"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// An Opener, a Consumer or a commit can return these to end a run without a failure.
var (
	// ErrIdle means that there is nothing to do until the bucket or a target changes.
	ErrIdle = errors.New("nothing to deliver")
	// ErrRestart discards all uncommitted progress, and opens a new consumer.
	ErrRestart = errors.New("the subscription has changed")
)

// Subscription describes a subscriber as it was when its consumer was opened. The consumer is
// replaced when the subscriber's rules or the target's settings change.
type Subscription struct {
	Group         ident.Group
	Term          uint64 // of this node's leadership
	Bucket        ident.ID
	BucketName    string
	BucketCreated int64 // Unix milliseconds
	Subscriber    metadata.Subscriber
	Target        *cluster.Target
	// Interrupted says that requests of an earlier leader or consumer may still be on their way.
	Interrupted bool

	group *group
	span  metadata.Span
}

// Ask queries the bucket in the leader's own replica, without a network round trip. The answer
// includes every change that the consumer has been given, and all that it has committed.
func (s *Subscription) Ask(q *metadata.Query) (*metadata.Answer, error) {
	return s.group.ask(s.span, q)
}

// Commit applies a command to the bucket, and repeats it while the group is unavailable. If the
// command's fence refuses it, the error is ErrRestart.
func (s *Subscription) Commit(ctx context.Context, cmd *metadata.Command) (metadata.Result, error) {
	for {
		res, err := s.group.command(ctx, s.span, cmd)
		if oerr.Is(err, oerr.PreconditionFailed) {
			return res, ErrRestart
		}
		if err == nil || !retry.Transient(err) || !retry.Pause(ctx, commitInterval) {
			return res, err
		}
	}
}

// Opener makes a consumer. It must not wait for the target.
type Opener func(context.Context, Subscription) (Consumer, error)

// Consumer delivers the changes of one subscription. One goroutine calls all its methods, which
// must not wait for the network. Only Attempt.Run and the commit run concurrently with them.
type Consumer interface {
	// Wants reports whether a change needs any work.
	Wants(*metadata.Change) bool
	// Plan is called before tasks are started, and at least once a second while any are pending. It
	// may add jobs. changed says that the bucket's rows may have changed since the last call. Plan
	// returns when it wants to be called again, or the zero time.
	Plan(q *Queue, changed bool) (time.Time, error)
	// Start prepares an attempt. No other attempt for the task's key is unfinished.
	Start(*Task) Attempt
	// Checkpoint returns a function that commits the progress so far, or nil if there is none. It
	// is not called again until that function has succeeded.
	Checkpoint(*Queue) func(context.Context) error
	// Close is called when no attempt or commit runs any more.
	Close()
}

// Job is work on a key that a consumer has added itself. The queue does not look into it.
type Job any

// Task is what one attempt has to do for a key.
type Task struct {
	Key string
	// Changes has the key's oldest pending change or, for replication, all whose turn has come.
	Changes []metadata.Change
	Jobs    []Job
	// Through is the position after which the key's changes must wait. Partial says that there are some.
	Through uint64
	Partial bool
	// Behind says that the first change may be delivered now only if it overwrites nothing.
	Behind bool
	// Tried says that an earlier attempt, here or on another leader, may have done some of this.
	Tried bool
	// Failures counts the key's consecutive failures. Isolated counts those among them that
	// followed an answer from the target, which suggests that the key is to blame.
	Failures, Isolated int

	overwriteBegan time.Time // zero for other tasks
}

// Attempt is one try at a task.
type Attempt interface {
	// Run does the work. It must return when its context ends, or when the target stalls.
	Run(context.Context)
	// Finish is called on the consumer's goroutine after Run, unless the consumer is being closed.
	Finish() Outcome
}

// Outcome is the result of an attempt.
type Outcome struct {
	// Done removes the task from the queue. The target has acknowledged it, or the consumer's next
	// checkpoint records it.
	Done bool
	Err  error
	// Unavailable says that other keys would probably fail too.
	Unavailable bool
	// Answered says that the target is up in spite of that. Other keys are then tried without delay,
	// because a whole folder can fail, and good keys may wait behind it.
	Answered bool
	// Reached says that the target has at least described itself.
	Reached bool
	// ShutOut says that the target rejects the credentials, as after a failover. Its clients may use the
	// same keys meanwhile, so all changes so far count as Tried.
	ShutOut bool
	// Overwrites returns a task that is Behind. It has done nothing, and the other fields are unused.
	Overwrites       bool
	Delivered, Bytes uint64 // see Fact
}
