package clientport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/shard/adapter"
)

// ErrSelfTest reports a port that could not move bytes to itself.
var ErrSelfTest = errors.New("the RDMA port failed its self-test")

var errUntested = errors.New("the RDMA port has not finished its self-test")

// SelfTest is the self-test record of a port. If Passed is false and Err is nil, no test has ended since the port came up.
type SelfTest struct {
	Passed   bool
	Err      error // of the last test; wraps ErrSelfTest
	Failures int64 // since the port was first opened
}

// Gate keeps a port out of service until it has passed a self-test. The zero Gate is closed. One goroutine at a time calls Run
// and Reset.
type Gate struct {
	pace  adapter.Pace
	retry time.Time

	mu struct {
		sync.Mutex
		SelfTest
	}
}

// Run runs the test if one is due. A failure is never final, because an overloaded machine can miss a deadline on a good
// port: the next test is due after a pause that doubles from adapter.FirstPause to adapter.MaxPause. A test that ctx
// interrupts has no result.
func (g *Gate) Run(ctx context.Context, port Name, test func(context.Context) error) {
	if g.Result().Passed || time.Now().Before(g.retry) {
		return
	}
	err := test(ctx)
	if ctx.Err() != nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil {
		g.mu.Passed, g.mu.Err = true, nil
		return
	}
	// The cause is kept as text, so that callers do not take the test's timeout or overload for that of their own request.
	g.mu.Err = fmt.Errorf("%w: %s: %s", ErrSelfTest, port, err.Error())
	g.mu.Failures++
	now := time.Now()
	g.retry = now.Add(g.pace.Next(now))
}

// Reset closes the gate and makes a test due at once. Call it when the port goes down or its device fails.
func (g *Gate) Reset() {
	g.pace, g.retry = adapter.Pace{First: g.pace.First}, time.Time{}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.Passed, g.mu.Err = false, nil
}

// Result returns the current record.
func (g *Gate) Result() SelfTest {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.SelfTest
}

// Err returns why the gate is closed, or nil if it is open.
func (g *Gate) Err() error {
	r := g.Result()
	if !r.Passed && r.Err == nil {
		return errUntested
	}
	return r.Err
}

// Changed compares two reasons for being out of service (nil: in service) and reports whether the operator should be told.
// Repeated failures are reported once.
func Changed(before, after error) bool {
	return (before == nil) != (after == nil) || errors.Is(before, ErrSelfTest) != errors.Is(after, ErrSelfTest)
}
