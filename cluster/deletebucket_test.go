package cluster

import (
	"context"
	"testing"

	"objstore/internal/oerr"
)

// lateAttempts applies another attempt to delete a bucket just before the caller takes its own back.
type lateAttempts struct {
	*gateway
	left int
}

func (s *lateAttempts) Exec(ctx context.Context, cmd *Command) (CommandResult, error) {
	if cmd.Attempt != 0 && s.left > 0 {
		s.left--
		late := bucketCommand(OpBucketState, s.view.Buckets[cmd.Bucket], BucketDeleting)
		if _, err := Exec(ctx, s.gateway, late); err != nil {
			return CommandResult{}, err
		}
	}
	return s.gateway.Exec(ctx, cmd)
}

func TestASupersededDeletionStartsOverAndKeepsTheBucket(t *testing.T) {
	w, g := quiet(t)
	source := &lateAttempts{gateway: g}
	deps := BucketDeps{Source: source, Spans: g}
	var bucket *Bucket
	var err error
	w.run([]func(){func() { bucket, err = CreateBucket(t.Context(), deps, "abc", "root") }})
	if err != nil {
		t.Fatal(err)
	}
	w.spans[bucket.ID].objects = 1

	for _, c := range []struct {
		late  int
		kind  oerr.Kind
		state BucketState
	}{
		{deleteTries - 1, oerr.BucketNotEmpty, BucketActive},
		{deleteTries, oerr.Unavailable, BucketDeleting},
		{0, oerr.BucketNotEmpty, BucketActive},
	} {
		source.left = c.late
		w.run([]func(){func() { err = DeleteBucket(t.Context(), deps, "abc") }})
		if state := w.view.Buckets["abc"].State; !oerr.Is(err, c.kind) || state != c.state {
			t.Errorf("after %d late attempts: %v and %s, expected %s and %s", c.late, err, state, c.kind, c.state)
		}
		if oerr.IsByClient(err) != (c.kind == oerr.Unavailable) {
			t.Errorf("after %d late attempts, the wrong side is blamed for %v", c.late, err)
		}
	}
}
