package object

import (
	"iter"
	"sync"
)

// loaded is a window of a blob in memory, or on its way there. Several readers may share it.
type loaded struct {
	window
	done chan struct{} // closed when the fetch has ended

	// Set before done is closed, unless the fetch failed.
	pieces  [][]byte // the verified body bytes, in order
	main    *lease
	rebuild *lease // nil unless some pieces lie in it; such a window has one reader

	slowing sync.Mutex // held to count main against the share of slow clients

	cache *windowCache // nil for a window that is not shared
	slot  blobOffset
	cacheState
}

func newLoaded(win window) *loaded { return &loaded{window: win, done: make(chan struct{})} }

// complete takes over the memory of a successful fetch.
func (w *loaded) complete(f *fetch) {
	w.main, w.rebuild = f.main, f.rebuild
	w.pieces = make([][]byte, 0, int(w.n)/f.src.g.CellSize+f.regions)
	for p := range f.src.g.Plan(w.off, w.n) {
		w.pieces = append(w.pieces, f.bytes(p))
	}
	close(w.done)
}

// fail tells the window's readers to fetch it themselves. No reader inherits another's error.
func (w *loaded) fail() {
	w.forget()
	close(w.done)
}

func (w *loaded) forget() {
	if w.cache != nil {
		w.cache.forget(w)
	}
}

// ready reports whether the bytes have arrived.
func (w *loaded) ready() bool {
	select {
	case <-w.done:
		return w.main != nil
	default:
		return false
	}
}

// bytes yields the body bytes of part, which lies inside the window.
func (w *loaded) bytes(part window) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		at := w.off
		for _, p := range w.pieces {
			lo, hi := max(part.off-at, 0), min(part.off+part.n-at, int64(len(p)))
			if lo < hi && !yield(p[lo:hi]) {
				return
			}
			at += int64(len(p))
		}
	}
}

// slowDown is splitGate.slowDown for a shared lease. With onlySmall it skips a window outside the share
// of small ones. The window leaves the cache, where it would occupy the share of slow clients.
func (w *loaded) slowDown(gate *splitGate, onlySmall bool) bool {
	w.slowing.Lock()
	defer w.slowing.Unlock()
	if onlySmall && w.main.gate != gate.small {
		return false
	}
	w.forget()
	return gate.slowDown(w.main)
}

// release ends one reader's use. The reader that fetches the window calls it only after done is closed.
func (w *loaded) release() {
	if w.cache != nil {
		w.cache.release(w)
	} else {
		w.free()
	}
}

func (w *loaded) free() {
	if w.main != nil {
		w.main.release()
	}
	if w.rebuild != nil {
		w.rebuild.release()
	}
}
