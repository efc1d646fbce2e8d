package blobtest

import (
	"bytes"
	"context"
	"errors"
	"math"
	"time"
)

// ErrHungUp is the error of a client that gives up.
var ErrHungUp = errors.New("the client hung up")

// Verifier is a client that compares what it gets with what it expects.
type Verifier struct{ Want []byte }

func (v *Verifier) Write(p []byte) (int, error) {
	var ok bool
	if v.Want, ok = bytes.CutPrefix(v.Want, p); !ok {
		return 0, errors.New("wrong bytes")
	}
	return len(p), nil
}

const (
	BacklogBytes = 64 << 10    // what a PacedWriter takes at once after Wait
	Unlimited    = math.MaxInt // a rate
)

// PacedClient is a PacedWriter in simulated time. It has a backlog, which drains at the client's rate.
type PacedClient struct {
	Verifier
	rate    int           // bytes per second; with 0, the client takes nothing until Resume
	emptyAt time.Time     // when the backlog will have drained
	backlog int           // while rate is 0
	resumed chan struct{} // closed by Resume

	OnOffer func() // may be nil
	Stalls  int    // short offers
}

// NewPacedClient returns a client that takes rate bytes per second.
func NewPacedClient(want []byte, rate int) *PacedClient {
	return &PacedClient{Want: want, rate: rate, resumed: make(chan struct{})}
}

// Resume lifts the limit of a client that is stalled in Wait.
func (c *PacedClient) Resume() { close(c.resumed) }

func (c *PacedClient) Offer(p []byte, deadline time.Time) (int, error) {
	if c.OnOffer != nil {
		c.OnOffer()
	}
	n, ready := len(p), time.Now()
	if c.rate == 0 {
		n = min(n, BacklogBytes-c.backlog)
		c.backlog += n
	} else if c.rate != Unlimited {
		timeOf := func(n int) time.Duration { return time.Duration(n) * time.Second / time.Duration(c.rate) }
		if c.emptyAt.Before(ready) {
			c.emptyAt = ready
		}
		spare := max(time.Until(deadline), 0) - time.Until(c.emptyAt)
		n = max(0, min(n, BacklogBytes+int(math.Ceil(spare.Seconds()*float64(c.rate)))))
		c.emptyAt = c.emptyAt.Add(timeOf(n))
		ready = c.emptyAt.Add(-timeOf(BacklogBytes))
	}
	if n < len(p) {
		c.Stalls, ready = c.Stalls+1, deadline
	}
	time.Sleep(time.Until(ready))
	return c.Write(p[:n])
}

func (c *PacedClient) Wait(ctx context.Context) error {
	var drained <-chan time.Time
	if c.backlog == 0 {
		drained = time.After(time.Until(c.emptyAt))
	}
	select {
	case <-drained:
	case <-c.resumed:
		c.rate, c.backlog = Unlimited, 0
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}
