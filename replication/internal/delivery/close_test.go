package delivery

import (
	"context"
	"testing"
)

type checkpointCounter struct {
	Consumer
	calls int
}

func (c *checkpointCounter) Checkpoint(*Queue) func(context.Context) error {
	c.calls++
	return nil
}

// A failed commit takes its retry rows with it, so a later one must not move the cursor past them.
func TestARunCommitsAtItsEndOnlyIfItsLastCommitSucceeded(t *testing.T) {
	for name, c := range map[string]struct {
		unread []error
		want   int
	}{
		"a success":                       {[]error{nil}, 1},
		"a failure":                       {[]error{ErrRestart}, 0},
		"a failure that the loop has met": {nil, 0},
	} {
		consumer := &checkpointCounter{}
		r := &run{term: t.Context(), feed: &feed{}, queue: &Queue{}, consumer: consumer,
			committing: true, committed: make(chan error, 1)}
		for _, err := range c.unread {
			r.committed <- err
		}
		r.close()
		if consumer.calls != c.want {
			t.Errorf("%d checkpoints after %s, expected %d", consumer.calls, name, c.want)
		}
	}
}
