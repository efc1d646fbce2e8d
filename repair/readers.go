package repair

import (
	"context"
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/readlease"
)

const (
	// silenceLimit is how long all deletes wait for a node that has stopped answering, so that its reads survive a
	// short outage.
	silenceLimit = 20 * time.Second
	// silenceMemory is the longest gap between two unanswered questions that still counts as one outage.
	silenceMemory = 5 * time.Minute
	// deadTimeout replaces peerTimeout for a node that gossip considers dead, so that it does not slow every batch.
	deadTimeout = 100 * time.Millisecond
)

// coverage says how much is known about the reads in the cluster. A higher value is less.
type coverage uint8

const (
	// coverageAll means that every node answered or is dead. A blob without a lease has no reader.
	coverageAll coverage = iota
	// coveragePartial means that some node may have unknown readers. Only the full grace period protects them.
	coveragePartial
	// coverageNone means that a node has just stopped answering. Nothing may be deleted.
	coverageNone
)

// silence is a run of questions that a node did not answer.
type silence struct{ first, last time.Time }

// leased asks every node which of these garbage blobs it is reading.
func (w *Worker) leased(ctx context.Context, blobs []readlease.Blob) ([]bool, coverage) {
	leased, cover := make([]bool, len(blobs)), coverageAll
	if w.deps.Peers == nil {
		return leased, coveragePartial
	}
	// A node that has just joined may be reading, and may be missing from the local view.
	sctx, cancel := context.WithTimeout(ctx, peerTimeout)
	v, err := w.deps.Source.Sync(sctx)
	cancel()
	if err != nil {
		v, cover = w.deps.Source.View(), coveragePartial
	}
	var mu sync.Mutex
	eachNode(v, func(node ident.Node) {
		used, c := w.askNode(ctx, node, blobs)
		mu.Lock()
		defer mu.Unlock()
		cover = max(cover, c)
		for i := range used {
			leased[i] = leased[i] || used[i]
		}
	})
	return leased, cover
}

// askNode asks one node for its leases. A node counts as dead, and so as having no readers, only if gossip says so and
// it has not answered for silenceLimit. A read there could not fetch shards either.
func (w *Worker) askNode(ctx context.Context, node ident.Node, blobs []readlease.Blob) ([]bool, coverage) {
	alive, timeout := w.deps.Alive(node), peerTimeout
	if !alive && w.silentFor(node) >= silenceLimit {
		timeout = deadTimeout
	}
	cctx, cancel := context.WithTimeout(ctx, timeout)
	used, err := readlease.Ask(cctx, w.deps.Peers, node, blobs)
	cancel()
	if ctx.Err() != nil {
		return nil, coverageNone
	}
	unsupported := oerr.Is(err, oerr.NotImplemented)
	w.noteAnswer(node, err == nil || unsupported)
	switch {
	case err == nil:
		return used, coverageAll
	case unsupported:
		return nil, coveragePartial
	case w.silentFor(node) < silenceLimit:
		return nil, coverageNone
	case alive:
		return nil, coveragePartial
	}
	return nil, coverageAll
}

func (w *Worker) noteAnswer(node ident.Node, answered bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if answered {
		delete(w.mu.silent, node)
		return
	}
	s, now := w.mu.silent[node], time.Now()
	if now.Sub(s.last) > silenceMemory {
		s.first = now
	}
	s.last = now
	w.mu.silent[node] = s
}

// silentFor returns the time between the first and the latest unanswered question of a node's current outage.
func (w *Worker) silentFor(node ident.Node) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.mu.silent[node]
	if time.Since(s.last) > silenceMemory {
		return 0
	}
	return s.last.Sub(s.first)
}
