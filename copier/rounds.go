package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"objstore/internal/base/retry"
)

const (
	// How long a copy waits for a store that does not answer. Replication soon leaves the waiting to
	// its caller, which reports the outage, and whose next attempt adopts the upload.
	migrationPatience   = 5*time.Minute + 30*time.Second
	replicationPatience = 10 * time.Second

	reconnectPause = time.Second
)

var errInterrupted = errors.New("interrupted")

// persist repeats a round of work on an object after transient failures.
//
// Between rounds it waits until answers succeeds. That tells an interruption, which may last for
// minutes, from a request that fails by itself, which gets MaxAttempts rounds without progress.
// Those are enough to halve a window of 128 parts down to one.
func (t *Transfer) persist(ctx context.Context, answers func(context.Context) error,
	round func() (progressed bool, err error),
) error {
	var pause time.Duration
	longestPause := maxPause
	if t.Dst.replicating {
		longestPause = reconnectPause
	}
	for fruitless := 1; ; fruitless++ {
		progressed, err := round()
		if !Transient(err) {
			return err
		}
		if progressed {
			fruitless, pause = 0, 0
		}
		if exhausted(fruitless, err) {
			return t.giveUp(err)
		}
		pause = retry.Next(pause, firstPause, longestPause)
		if !retry.Pause(ctx, pause) {
			return context.Cause(ctx)
		}
		switch refusal := t.await(ctx, answers); {
		case Transient(refusal):
			return t.giveUp(fmt.Errorf("%w: %w", errInterrupted, err))
		case refusal != nil:
			return err // the version or the upload is gone, so the caller must plan again
		}
	}
}

// giveUp keeps migrate's outer retries from multiplying those of persist.
func (t *Transfer) giveUp(err error) error {
	if t.Dst.replicating {
		return err
	}
	return OutageError{err}
}

// await repeats a small request until it gets an answer, or the patience has run out.
func (t *Transfer) await(ctx context.Context, answers func(context.Context) error) error {
	patience := migrationPatience
	if t.Dst.replicating {
		patience = replicationPatience
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		if err := answers(ctx); !Transient(err) || !retry.Pause(ctx, reconnectPause) {
			return err
		}
	}
}

func (t *Transfer) sourceAnswers(ctx context.Context, o *Original) error {
	_, err := t.Src.Head(ctx, t.Src.At(t.Key, o.Version), 0)
	return err
}

// partWork is one operation on each part of an object.
type partWork struct {
	done     []bool
	overLink bool // it moves the part's bytes over the network, so its result adjusts the window
	do       func(ctx context.Context, i int) error
}

// readEachPart finishes work that needs only the source.
func (t *Transfer) readEachPart(ctx context.Context, o *Original, w partWork) error {
	return t.persist(ctx,
		func(ctx context.Context) error { return t.sourceAnswers(ctx, o) },
		func() (bool, error) { return t.Uploads.round(ctx, w) })
}

// round works in parallel on the parts that are not done, and starts no more after a failure. If that
// is transient, the parts in flight go on, because they may still arrive.
func (u *Uploads) round(ctx context.Context, w partWork) (progressed bool, failure error) {
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	starting, stop := context.WithCancel(running)
	defer stop()
	var mu sync.Mutex // guards the results
	record := func(i int, err error) linkSignal {
		mu.Lock()
		defer mu.Unlock()
		signal := noSignal
		switch {
		case err == nil:
			w.done[i], progressed = true, true
			signal = partArrived
		case running.Err() != nil:
		case Transient(err):
			failure, signal = cmp.Or(failure, err), partLost
			stop()
		default:
			failure = err
			cancel()
		}
		if !w.overLink {
			return noSignal
		}
		return signal
	}
	slots := partSlots{borrow: u.borrow, freed: make(chan struct{}, 1)}
	var parts sync.WaitGroup
	for i, done := range w.done {
		if done {
			continue
		}
		release, err := slots.take(starting)
		if err != nil {
			break
		}
		leave, err := u.window.enter(starting)
		if err != nil {
			release()
			break
		}
		parts.Go(func() {
			leave(record(i, w.do(running, i)))
			release()
			retry.Signal(slots.freed)
		})
	}
	parts.Wait()
	return progressed, cmp.Or(failure, ctx.Err())
}

// partSlots gives one part at a time the slot in which the copy itself runs, and borrows more for the
// others. It waits only for its own parts, so copies cannot block each other.
type partSlots struct {
	own    sync.Mutex
	borrow func() (release func(), ok bool) // nil if there is no limit
	freed  chan struct{}
}

func (s *partSlots) take(ctx context.Context) (release func(), err error) {
	if s.borrow == nil {
		return func() {}, nil
	}
	for !s.own.TryLock() {
		if release, ok := s.borrow(); ok {
			return release, nil
		}
		select {
		case <-s.freed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return s.own.Unlock, nil
}
