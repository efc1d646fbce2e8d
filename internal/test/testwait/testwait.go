// Package testwait has the one polling loop of the tests. Poll is that loop, and the other
// functions are its usual forms.
//
// The condition runs on the caller's goroutine, so it may end the test. Within a synctest bubble,
// limits and pauses are in the bubble's time.
package testwait

import (
	"context"
	"testing"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/test/patience"
)

// The usual pauses between two tries.
const (
	Fast = time.Millisecond       // for a condition within this process
	Slow = 100 * time.Millisecond // for one that asks another process
)

// Poll calls done until it returns true, limit has passed or ctx has ended, and reports whether it
// returned true. It calls done at least once.
//
// A slow try is followed by a longer pause, up to ten times the given one: many tries run a
// command, and would take the processors from the nodes that they wait for.
func Poll(ctx context.Context, limit, pause time.Duration, done func() bool) bool {
	deadline := time.Now().Add(limit)
	for {
		began := time.Now()
		if done() {
			return true
		}
		left := time.Until(deadline)
		wait := min(max(4*time.Since(began), pause), 10*pause, left)
		if left <= 0 || !retry.Pause(ctx, wait) {
			return false
		}
	}
}

// Until waits for a condition within this process, and ends the test if it does not hold within
// patience.Limit. It also works in a cleanup, when the test's context has ended.
func Until(tb testing.TB, what string, done func() bool) {
	tb.Helper()
	if !Within(patience.Limit, done) {
		tb.Fatalf("not within %s: %s", patience.Limit, what)
	}
}

// Within is Until for a caller that has its own limit or failure message.
func Within(limit time.Duration, done func() bool) bool {
	return Poll(context.Background(), limit, Fast, done)
}

// Retry calls try, which asks another process, until it succeeds or limit has passed. It returns
// the last result.
func Retry(limit time.Duration, try func() error) (err error) {
	Poll(context.Background(), limit, Slow, func() bool {
		err = try()
		return err == nil
	})
	return err
}

// Await is Retry for a step that must succeed within patience.Limit. It ends the test with the last
// result otherwise.
func Await(tb testing.TB, what string, try func() error) {
	tb.Helper()
	AwaitWithin(tb, patience.Limit, what, try)
}

// AwaitWithin is Await for a caller that has its own limit.
func AwaitWithin(tb testing.TB, limit time.Duration, what string, try func() error) {
	tb.Helper()
	if err := Retry(limit, try); err != nil {
		tb.Fatalf("waiting %s for %s: %v", limit, what, err)
	}
}

// Context returns a context for one step of a test. It ends after limit, or during the cleanup.
func Context(tb testing.TB, limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	tb.Cleanup(cancel)
	return ctx
}
