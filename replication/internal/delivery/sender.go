package delivery

import (
	"context"
	"errors"
	"slices"
	"time"

	"objstore/metadata"
)

// The error of Sender.Send can wrap these.
var (
	// ErrInvalid is a receiver's verdict on the event itself, as opposed to a fault of its own.
	ErrInvalid = errors.New("the event was refused as invalid")
	// ErrGiveUp passes the change, and counts it as missed.
	ErrGiveUp = errors.New("the event is dropped")
)

// maxGivenUp limits the dropped events that wait for the cursor to pass them. Earlier events are
// exempt, because they hold the cursor; there is at most one window of those.
const maxGivenUp = 4096

// Sender is a consumer that sends each change once, and has no durable state but its cursor.
type Sender interface {
	// Wants reports whether a change matches the subscriber's rules.
	Wants(*metadata.Change) bool
	// Send makes one attempt under its own timeout, and returns nil if the target has acknowledged
	// the change. It is called concurrently for different keys.
	Send(context.Context, *metadata.Change) error
	Close()
}

// Senders turns a function that opens a Sender into an Opener.
func Senders(open func(context.Context, Subscription) (Sender, error)) Opener {
	return func(ctx context.Context, sub Subscription) (Consumer, error) {
		s, err := open(ctx, sub)
		if err != nil {
			return nil, err
		}
		return &senderConsumer{Sender: s, sub: sub, committed: sub.Subscriber.Cursor}, nil
	}
}

type senderConsumer struct {
	Sender
	sub       Subscription
	committed uint64
	givenUp   []uint64 // positions after committed
}

func (c *senderConsumer) Plan(*Queue, bool) (time.Time, error) { return time.Time{}, nil }

func (c *senderConsumer) Start(t *Task) Attempt { return &sendAttempt{c: c, change: &t.Changes[0]} }

func (c *senderConsumer) Checkpoint(q *Queue) func(context.Context) error {
	cursor := q.Cursor()
	if cursor <= max(c.committed, q.skipped) {
		return nil
	}
	before := len(c.givenUp)
	c.givenUp = slices.DeleteFunc(c.givenUp, func(position uint64) bool { return position <= cursor })
	c.committed = cursor
	advance := metadata.CursorAdvance{Name: c.sub.Subscriber.Name, ID: c.sub.Subscriber.ID,
		Position: cursor, Handled: cursor - q.skipped, GivenUp: uint64(before - len(c.givenUp))}
	return func(ctx context.Context) error {
		_, err := c.sub.Commit(ctx, &metadata.Command{Op: metadata.OpAdvanceCursor, Log: metadata.LogCommand{Advance: advance}})
		return err
	}
}

type sendAttempt struct {
	c      *senderConsumer
	change *metadata.Change
	err    error
}

func (a *sendAttempt) Run(ctx context.Context) { a.err = a.c.Send(ctx, a.change) }

func (a *sendAttempt) Finish() Outcome {
	switch {
	case a.err == nil:
		return Outcome{Done: true, Delivered: 1}
	case errors.Is(a.err, ErrGiveUp) && (len(a.c.givenUp) < maxGivenUp || a.change.Position < slices.Max(a.c.givenUp)):
		a.c.givenUp = append(a.c.givenUp, a.change.Position)
		return Outcome{Done: true, Err: a.err}
	}
	return Outcome{Err: a.err, Unavailable: true, Answered: errors.Is(a.err, ErrInvalid)}
}
