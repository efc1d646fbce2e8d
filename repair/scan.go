package repair

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Cursor is the saved position of a scan. The zero Cursor starts a pass at once.
type Cursor struct {
	After []byte    `json:"after,omitempty"` // where the unfinished pass continues; empty between passes
	Began time.Time `json:"began"`           // start of the latest pass
	Ended time.Time `json:"ended"`           // end of the latest complete pass
	// State is what a pass needs besides its position.
	State json.RawMessage `json:"state,omitempty"`
}

// CursorStore keeps cursors by name. Its methods are safe for concurrent use and must not wait for a drive. A lost
// cursor only restarts a pass.
type CursorStore interface {
	Load(name string) Cursor
	Save(name string, c Cursor)
}

// scanStep processes the items that follow a position, at its own pace. It returns the next position, which is empty at
// the end of the pass. If ok is false, the step is repeated later.
type scanStep func(after []byte) (next []byte, ok bool)

// scan continues the named pass, or starts one if the last ended at least interval ago. It reports whether a pass ended.
func (w *Worker) scan(ctx context.Context, name string, interval time.Duration, step scanStep) bool {
	c := w.deps.Cursors.Load(name)
	if !c.due(interval) {
		return false
	}
	for ctx.Err() == nil {
		ended, ok := c.advance(ctx, step)
		if !ok {
			break
		}
		w.deps.Cursors.Save(name, c)
		if ended {
			return true
		}
	}
	return false
}

// due reports whether a pass is unfinished, or the last ended at least interval ago.
func (c *Cursor) due(interval time.Duration) bool {
	idle := time.Since(c.Ended) // an end in the future means that the clock was set back
	return len(c.After) > 0 || idle < 0 || idle >= interval
}

// advance takes the next step of a pass, or the first of a new one. If ok is false, the cursor is unchanged.
func (c *Cursor) advance(ctx context.Context, step scanStep) (ended, ok bool) {
	began := time.Now()
	next, ok := step(c.After)
	if !ok || ctx.Err() != nil {
		return false, false
	}
	if len(c.After) == 0 {
		c.Began = began
	}
	c.After = next
	if len(next) == 0 {
		c.Ended = time.Now()
	}
	return len(next) == 0, true
}

// scanner is the background work on one metadata group or drive. Its rounds never overlap.
type scanner interface{ round(ctx context.Context) }

// scanners runs one scanner for each key, so that a slow group or drive delays only itself. The zero value is ready.
type scanners[K comparable, S scanner] struct {
	wg sync.WaitGroup
	mu struct {
		sync.Mutex
		tasks map[K]*scanTask[S]
	}
}

type scanTask[S scanner] struct {
	scanner S
	start   func() // starts a round unless one is running
	cancel  context.CancelFunc
}

// update creates scanners for new keys, cancels those of other keys, and starts a round on every idle scanner.
func (s *scanners[K, S]) update(ctx context.Context, keys []K, create func(K) S) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.tasks == nil {
		s.mu.tasks = map[K]*scanTask[S]{}
	}
	for k, t := range s.mu.tasks {
		if !slices.Contains(keys, k) {
			t.cancel()
			delete(s.mu.tasks, k)
		}
	}
	for _, k := range keys {
		if s.mu.tasks[k] == nil {
			s.mu.tasks[k] = s.newTask(ctx, create(k))
		}
		s.mu.tasks[k].start()
	}
}

func (s *scanners[K, S]) newTask(ctx context.Context, scanner S) *scanTask[S] {
	ctx, cancel := context.WithCancel(ctx)
	var running atomic.Bool
	return &scanTask[S]{scanner: scanner, cancel: cancel, start: func() {
		if running.CompareAndSwap(false, true) {
			s.wg.Go(func() {
				defer running.Store(false)
				scanner.round(ctx)
			})
		}
	}}
}

// each calls f for every scanner, possibly during one of its rounds.
func (s *scanners[K, S]) each(f func(S)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.mu.tasks {
		f(t.scanner)
	}
}

// wait returns when all rounds have ended.
func (s *scanners[K, S]) wait() { s.wg.Wait() }
