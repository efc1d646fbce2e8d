package repair

import (
	"context"
	"sync"
	"time"

	"objstore/blob/readlease"
	"objstore/internal/ident"
)

const (
	// silenceLimit is how long all deletes wait for a node that has stopped answering, so that its reads survive a
	// short outage.
	silenceLimit = 20 * time.Second
	// silenceMemory is the longest gap between two unanswered questions that still counts as one outage.
	silenceMemory = 5 * time.Minute
	// deadRecheck is how long a dead node is only pinged after it left a question unanswered, so that it does not slow
	// every batch. It is below shortGrace: a read that began after that question cannot have a blob that is due.
	deadRecheck = 4 * time.Second
	pingTimeout = 100 * time.Millisecond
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

func (s silence) long() bool { return s.last.Sub(s.first) >= silenceLimit }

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

// askNode asks one node for its leases. A node counts as dead, and so as having no readers, only if gossip does not
// see it alive and it has not answered for silenceLimit. A read there could not fetch shards either.
func (w *Worker) askNode(ctx context.Context, node ident.Node, blobs []readlease.Blob) ([]bool, coverage) {
	alive := w.seenAlive(node)
	if s := w.silence(node); !alive && s.long() && time.Since(s.last) < deadRecheck && !w.ping(ctx, node) && ctx.Err() == nil {
		return nil, coverageAll
	}
	cctx, cancel := context.WithTimeout(ctx, peerTimeout)
	used, err := readlease.Ask(cctx, w.deps.Peers, node, blobs)
	cancel()
	if ctx.Err() != nil {
		return nil, coverageNone
	}
	w.noteAnswer(node, err == nil)
	switch {
	case err == nil:
		return used, coverageAll
	case !w.silence(node).long():
		return nil, coverageNone
	case alive:
		return nil, coveragePartial
	}
	return nil, coverageAll
}

func (w *Worker) seenAlive(node ident.Node) bool {
	alive, known := w.deps.Liveness(node)
	return alive && known
}

// ping reports whether a node answers a question about no blobs, which waits for no lookup.
func (w *Worker) ping(ctx context.Context, node ident.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	_, err := readlease.Ask(ctx, w.deps.Peers, node, nil)
	return err == nil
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

// silence returns a node's current outage. It is zero if there is none.
func (w *Worker) silence(node ident.Node) silence {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.mu.silent[node]; time.Since(s.last) <= silenceMemory {
		return s
	}
	return silence{}
}
