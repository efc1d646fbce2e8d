package clientport

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"objstore/internal/verbs"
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
//
// An adapter can also start to fail its own requests while its link stays up. Clients then use HTTP, and nothing would
// report the port. So such an error makes an open gate repeat the test. Invariant: that test closes the gate only if it meets
// such an error too, and never because the port is busy with clients.
type Gate struct {
	pace    adapter.Pace
	retry   time.Time
	doubted atomic.Bool

	mu struct {
		sync.Mutex
		SelfTest
	}
}

// Run runs the test if one is due. A failure is never final, because an overloaded machine can miss a deadline on a good
// port: the next test is due after a pause that doubles from adapter.FirstPause to adapter.MaxPause. A test that ctx
// interrupts has no result.
func (g *Gate) Run(ctx context.Context, port Name, test func(context.Context) error) {
	open, doubted := g.Result().Passed, g.doubted.Swap(false)
	if (open && !doubted) || time.Now().Before(g.retry) {
		return
	}
	err := test(ctx)
	if ctx.Err() != nil || (open && !isAdapterFault(err)) {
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
	g.mu.Passed = false
	g.mu.Failures++
	now := time.Now()
	g.retry = now.Add(g.pace.Next(now))
}

// Observe takes the result of a request that the port has sent.
func (g *Gate) Observe(err error) {
	if isAdapterFault(err) {
		g.doubted.Store(true)
	}
}

// isAdapterFault reports whether a completion blames the local adapter. A peer's MTU can cause a local length error.
func isAdapterFault(err error) bool {
	status, _ := errors.AsType[verbs.Status](err)
	return status == verbs.StatusLocalOperation || status == verbs.StatusLocalProtection ||
		status == verbs.StatusFatal || status == verbs.StatusGeneral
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
