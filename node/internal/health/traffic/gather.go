package traffic

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/internal/base/parallel"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	gatherTimeout = time.Second // for all nodes together; a result is also shared for this long
	maxCalls      = 64          // to other nodes at once
)

// shared lets all callers within gatherTimeout share one round of calls to the nodes.
type shared[T any] struct {
	mu struct {
		sync.Mutex
		latest *gathering[T]
	}
}

// gathering is one round of calls to all nodes.
type gathering[T any] struct {
	deadline time.Time
	done     chan struct{} // closed when result is set
	result   T
}

// get returns the result of the current round. If there is none, it calls gather.
func (s *shared[T]) get(ctx context.Context, gather func(context.Context) T) (result T, err error) {
	s.mu.Lock()
	g := s.mu.latest
	leads := g == nil || !time.Now().Before(g.deadline)
	if leads {
		g = &gathering[T]{deadline: time.Now().Add(gatherTimeout), done: make(chan struct{})}
		s.mu.latest = g
	}
	s.mu.Unlock()
	if leads {
		ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), g.deadline) // others wait, even if this caller leaves
		defer cancel()
		g.result = gather(ctx)
		close(g.done)
	}
	select {
	case <-g.done:
		return g.result, nil
	case <-ctx.Done():
		return result, oerr.E("admin.traffic", oerr.KindOf(ctx.Err()), ctx.Err())
	}
}

// question is a call that every node answers with a report of type T.
type question[T any] struct {
	method wire.Method
	local  func() *T // returns this node's report
	decode func([]byte) (*T, error)
}

// reply is one node's report, or the reason why there is none.
type reply[T any] struct {
	node   admin.NodeTraffic // Node, Name and Error
	report *T                // nil if node.Error is set
	made   time.Time         // when the node made the report, estimated on this node's clock
}

// askAll returns a reply for each member, by ID.
func (q *question[T]) askAll(ctx context.Context, cfg *Config) []reply[T] {
	var replies []reply[T]
	nodes := cfg.View().Nodes
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !nodes[id].Removed {
			replies = append(replies, reply[T]{node: admin.NodeTraffic{Node: uint32(id), Name: nodes[id].Name}})
		}
	}
	var up, down []*reply[T] // nodes that seem down are asked last, so that they cannot occupy all calls
	for i := range replies {
		switch r := &replies[i]; {
		case ident.Node(r.node.Node) == cfg.Self:
			r.report, r.made = q.local(), time.Now()
		case cfg.Alive(ident.Node(r.node.Node)):
			up = append(up, r)
		default:
			down = append(down, r)
		}
	}
	asked := append(up, down...)
	parallel.For(len(asked), maxCalls, func(i int) { q.ask(ctx, cfg.Caller, asked[i]) })
	return replies
}

// ask completes the reply of another node.
func (q *question[T]) ask(ctx context.Context, caller wire.Caller, r *reply[T]) {
	sent := time.Now()
	encoded, err := caller.Call(ctx, ident.Node(r.node.Node), q.method, nil)
	r.made = sent.Add(time.Since(sent) / 2)
	if err == nil {
		r.report, err = q.decode(encoded)
	}
	switch {
	case err == nil:
	case ctx.Err() != nil || oerr.Is(err, oerr.DeadlineExceeded):
		r.node.Error = fmt.Sprintf("no answer within %v", gatherTimeout)
	default:
		r.node.Error = oerr.StripOps(oerr.Message(err))
	}
}
