package node

import (
	"context"
	"sync"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/wire"
)

// gate keeps a node from working on a cluster below format.Serving.
//
// Data of any release must open, but code that served at every level would need a branch for each of them. So a node
// that starts on older data runs only what finalizing needs, such as Raft and gossip. S3, the probes and the admin API
// ask cluster.RequireServing, and the background tasks wait here.
//
// The invariant is that the engine, repair and every task behind the gate see only views of format.Serving or above.
// Until then the node repairs, moves and deletes nothing, so the release that wrote the data can start on it again.
type gate struct {
	open    chan struct{} // closed when the view first shows format.Serving
	opening sync.Once
}

func newGate() *gate { return &gate{open: make(chan struct{})} }

// follow opens the gate once v has the level.
func (g *gate) follow(v *cluster.View) {
	if v.Format >= format.Serving {
		g.opening.Do(func() { close(g.open) })
	}
}

// wait reports whether the gate has opened before ctx ended.
func (g *gate) wait(ctx context.Context) bool {
	select {
	case <-g.open:
		return true
	case <-ctx.Done():
		return false
	}
}

// behind returns the tasks, each of which now starts when the gate opens.
func (g *gate) behind(tasks ...func(context.Context)) []func(context.Context) {
	gated := make([]func(context.Context), len(tasks))
	for i, task := range tasks {
		gated[i] = func(ctx context.Context) {
			if g.wait(ctx) {
				task(ctx)
			}
		}
	}
	return gated
}

// handleWhileServing registers an internode handler that refuses its calls below format.Serving.
func (s *storage) handleWhileServing(method wire.Method, role wire.Role, handler wire.Handler) {
	s.transport.Handle(method, role, func(ctx context.Context, peer wire.Peer, request []byte) ([]byte, error) {
		if err := cluster.RequireServing(ctx, s.group0); err != nil {
			return nil, err
		}
		return handler(ctx, peer, request)
	})
}
