package rdmasetup

import "sync"

const maxOnce = 1024 // peers times reasons; beyond that nothing new is told

// oncePer remembers a bounded number of things that were said.
type oncePer struct {
	max int
	mu  struct {
		sync.Mutex
		seen map[string]struct{}
	}
}

func newOncePer(max int) *oncePer {
	o := &oncePer{max: max}
	o.mu.seen = map[string]struct{}{}
	return o
}

// first reports whether key is new.
func (o *oncePer) first(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, ok := o.mu.seen[key]; ok || len(o.mu.seen) >= o.max {
		return false
	}
	o.mu.seen[key] = struct{}{}
	return true
}
