package node

import (
	"sync"
	"time"

	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/rdma"
)

// pathWarningEvery is the shortest time between two warnings about the same failure of a path.
const pathWarningEvery = 10 * time.Minute

type pathFailure struct {
	rail   string
	peer   ident.Node
	reason shard.Reason
}

// pathWarnings decides which failed connection attempts appear in the default log. It holds at most two entries per path.
type pathWarnings struct {
	mu struct {
		sync.Mutex
		last map[pathFailure]time.Time
	}
}

// due reports whether e deserves a warning: the peer refused the connection, or it failed several times in a row. Single
// failures are normal while nodes start.
func (w *pathWarnings) due(e rdma.Event, now time.Time) bool {
	if e.Kind != "path_failed" || e.Reason != shard.ReasonPeer && e.Reason != shard.ReasonCircuit {
		return false
	}
	key := pathFailure{e.Rail, e.Peer, e.Reason}
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.mu.last[key]) < pathWarningEvery {
		return false
	}
	if w.mu.last == nil {
		w.mu.last = map[pathFailure]time.Time{}
	}
	w.mu.last[key] = now
	return true
}
