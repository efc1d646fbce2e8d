package adapter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
)

// MaxUnclosed is how many devices of a port that failed and could not be closed may stay open beside the one in use.
const MaxUnclosed = 4

// Left is a device that was given up: closed when nothing uses it any more.
type Left interface {
	Unused() <-chan struct{} // closed when nothing uses the device, and nothing will
	Close() error            // may be called again after an error
}

var errInUse = errors.New("the device is in use still, and cannot be closed")

// Unclosed are the devices of one port that were given up and are not closed yet. Run closes them; once it has ended, Close may.
// Everything else is safe for concurrent use.
type Unclosed[D Left] struct {
	Pause time.Duration // between the tries of Run; 0 is FirstPause. Set it before Run.

	wake chan struct{} // has an entry when there may be something to close
	mu   struct {
		sync.Mutex
		left []D
	}
}

// NewUnclosed returns an empty list.
func NewUnclosed[D Left]() *Unclosed[D] { return &Unclosed[D]{wake: make(chan struct{}, 1)} }

// Add takes a device that was given up. It is closed after the next Wake, so that what uses it has time to end.
func (u *Unclosed[D]) Add(d D) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.left = append(u.mu.left, d)
}

// Wake has Run close what can be closed.
func (u *Unclosed[D]) Wake() {
	retry.Signal(u.wake)
}

// Abandon closes a device that was never in use, now or, after an error, later. Its Unused is closed.
func (u *Unclosed[D]) Abandon(d D) error {
	err := d.Close()
	if err != nil {
		u.Add(d)
		u.Wake()
	}
	return err
}

// List returns the devices.
func (u *Unclosed[D]) List() []D {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.mu.left)
}

// Len is how many there are.
func (u *Unclosed[D]) Len() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.mu.left)
}

// Full returns why no other device may be opened beside these, nil while one may.
func (u *Unclosed[D]) Full() error {
	if n := u.Len(); n > MaxUnclosed {
		return fmt.Errorf("the device failed %d times and could not be closed; restart the node", n)
	}
	return nil
}

// Close closes what can be closed, and returns why the others cannot.
func (u *Unclosed[D]) Close() error {
	var errs []error
	var still []D
	left := u.List()
	for _, d := range left {
		err := errInUse
		select {
		case <-d.Unused():
			err = d.Close()
		default:
		}
		if err != nil {
			errs, still = append(errs, err), append(still, d)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.left = append(still, u.mu.left[len(left):]...) // what was given up meanwhile
	return errors.Join(errs...)
}

// Run closes devices after each Wake, and tries again after Pause until none is left; the first error is told. It runs on a
// goroutine of its own until ctx ends: a destroy may hang for seconds each, and must not keep anybody from seeing what happens
// to the device in use.
func (u *Unclosed[D]) Run(ctx context.Context, tell func(error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.wake:
		}
		for tries := 0; ; tries++ {
			err := u.Close()
			if err == nil {
				break
			}
			if tries == 0 {
				tell(err)
			}
			if !retry.Pause(ctx, cmp.Or(u.Pause, FirstPause)) {
				return
			}
		}
	}
}
