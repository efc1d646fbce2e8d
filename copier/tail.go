package copier

import (
	"slices"
	"sync"
	"time"
)

const (
	maxTails     = 4096
	tailLifetime = time.Minute
)

// tail is where a request stopped because the key's next versions were not due.
//
// A backlog delivers the versions of a key in several requests, and each would list the destination and
// read its stamps again. Instead, the next request goes on as if the two were one.
//
// Invariant: a tail is used at most once. The write on top of it is conditional and confirmed like any
// other, so a stale one leads to an ordinary plan.
type tail struct {
	sourceID string
	copied   Version
	at       time.Time
}

// tails is safe for concurrent use.
type tails struct {
	mu    sync.Mutex
	byKey map[string]tail
}

func (t *tails) put(key string, last tail) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byKey == nil || len(t.byKey) >= maxTails {
		t.byKey = map[string]tail{}
	}
	t.byKey[key] = last
}

func (t *tails) take(key string) tail {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.byKey[key]
	delete(t.byKey, key)
	return last
}

// saveTail follows an attempt that has succeeded. Other vendors ignore the condition of a deletion.
func (k *keySync) saveTail(h *histories) {
	due := k.due(h.src)
	if due > 0 && due < len(h.src) && h.src[due-1].ID == k.copying && k.copied.ETag != "" && !k.dst.otherVendor &&
		!slices.ContainsFunc(h.dst, (*entry).Null) {
		k.replicator.tails.put(k.Key, tail{k.copying, k.copied, time.Now()})
	}
}

// afterTail returns the entries that can go on top of a tail without a plan, if any.
func (k *keySync) afterTail(h *histories, last tail) []*entry {
	onlyAdds := !k.Full && k.Removed == nil && len(k.Changed)+len(k.Relayed) == 0
	due := k.due(h.src)
	i := slices.IndexFunc(h.src[:due], func(s *entry) bool { return s.ID == last.sourceID })
	if i < 0 || !onlyAdds || h.mutual || time.Since(last.at) > tailLifetime {
		return nil
	}
	if slices.ContainsFunc(h.src[i+1:], func(s *entry) bool {
		return !s.local || s.Size > maxBlindBytes || s.expiryMarker() || (s.Marker && !k.Markers)
	}) {
		return nil
	}
	return h.src[i+1 : due]
}
