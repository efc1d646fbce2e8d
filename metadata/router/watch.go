package router

import (
	"context"
	"slices"
	"sync"
	"time"

	"objstore/internal/ident"
)

const (
	// watchInterval is how long a call waits before it looks for another leader, and the time between
	// two probes of one node.
	watchInterval = 100 * time.Millisecond
	probeTimeout  = time.Second
	// maxProbed bounds the members that a watch probes. It is above the number of a group's voters.
	maxProbed = 8
	// A leader that is replaced while it keeps a call waiting for silentAfter counts as silent for silentFor.
	silentAfter = 500 * time.Millisecond
	silentFor   = 2 * time.Second
)

// watch looks for the successor of a leader that does not answer.
//
// A node that is cut off sends no error, so a call to it would wait for its timeout although the
// group has elected another leader long before. While a call is overdue, a watch therefore asks the
// group's other members whether they lead. When one proves it with a ReadIndex, the waiting calls
// are cancelled and tried there.
//
// A member's word about a third node is only a reason to probe that node. A call is thus never
// taken from a leader that is merely slow. A cancelled attempt may still be executed, like one that
// timed out, so a command keeps its request ID.
//
// Asking the local replica would not do, because most gateways of a large cluster have none of a
// given group. Gossip needs 2 to 4 s, does not name the new leader, and can be wrong. A shorter
// timeout would repeat commands on a slow leader. A probe is an ordinary read, so every release
// answers it.
//
// A stall thus lasts the election and one watchInterval more. The exception is a bucket operation on
// a gateway that copies group 0 from the silent node: it waits until the gateway turns to another peer.
//
// All calls that wait for the same node and group share one watch, which ends with the last of them.
type watch struct {
	waiters   int // guarded by leaders.mu
	cancel    context.CancelFunc
	done      chan struct{} // closed when the watch has ended
	successor ident.Node    // valid after done; 0 if the watch was cancelled
}

type watchKey struct {
	group   ident.Group
	awaited ident.Node
}

// untilReplaced returns a context that ends after limit, or as soon as another node than awaited is
// known to lead g. stop releases it, and returns that node or 0.
func (l *leaders) untilReplaced(ctx context.Context, g ident.Group, awaited ident.Node, limit time.Duration) (_ context.Context, stop func() ident.Node) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	found := make(chan ident.Node, 1)
	overdue := time.AfterFunc(watchInterval, func() {
		found <- l.awaitSuccessor(ctx, watchKey{g, awaited})
		cancel()
	})
	return ctx, func() ident.Node {
		cancel()
		if overdue.Stop() {
			return 0
		}
		return <-found
	}
}

// awaitSuccessor joins or starts a watch. It returns 0 if ctx ends first.
func (l *leaders) awaitSuccessor(ctx context.Context, key watchKey) ident.Node {
	w, began := l.join(key), time.Now()
	defer l.leave(key, w)
	select {
	case <-w.done:
		if time.Since(began) >= silentAfter {
			l.noteSilent(key.awaited)
		}
		return w.successor
	case <-ctx.Done():
		return 0
	}
}

func (l *leaders) noteSilent(node ident.Node) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.silent == nil {
		l.mu.silent = map[ident.Node]time.Time{}
	}
	l.mu.silent[node] = time.Now()
}

// Silent reports whether a call has just waited for a node until another leader was elected. A request
// that goes on to read or write shards should not wait for that node a second time. It is only a hint.
func (r *Router) Silent(node ident.Node) bool {
	r.leaders.mu.RLock()
	defer r.leaders.mu.RUnlock()
	at, ok := r.leaders.mu.silent[node]
	return ok && time.Since(at) < silentFor
}

func (l *leaders) join(key watchKey) *watch {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.mu.watches[key]
	if w == nil {
		ctx, cancel := context.WithCancel(context.Background()) // ends in leave
		w = &watch{cancel: cancel, done: make(chan struct{})}
		if l.mu.watches == nil {
			l.mu.watches = map[watchKey]*watch{}
		}
		l.mu.watches[key] = w
		go func() {
			defer close(w.done)
			w.successor = l.findSuccessor(ctx, key)
		}()
	}
	w.waiters++
	return w
}

func (l *leaders) leave(key watchKey, w *watch) {
	l.mu.Lock()
	w.waiters--
	last := w.waiters == 0
	if (last || w.ended()) && l.mu.watches[key] == w { // later calls must not get an old result
		delete(l.mu.watches, key)
	}
	l.mu.Unlock()
	if last {
		w.cancel()
		<-w.done
	}
}

func (w *watch) ended() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// findSuccessor probes the other members until one leads, or ctx ends. Each node has at most one
// probe open, so a second silent node delays nothing.
func (l *leaders) findSuccessor(ctx context.Context, key watchKey) ident.Node {
	type reply struct {
		node, named ident.Node
		leads       bool
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replies, open := make(chan reply), map[ident.Node]bool{}
	var probed []ident.Node // in this interval
	probe := func(node ident.Node) {
		if node == 0 || node == key.awaited || open[node] || slices.Contains(probed, node) {
			return
		}
		open[node], probed = true, append(probed, node)
		probes.Go(func() {
			pctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			leads, named := l.probe(pctx, key.group, node)
			select {
			case replies <- reply{node, named, leads}:
			case <-ctx.Done():
			}
		})
	}
	interval := time.NewTimer(0)
	defer interval.Stop()
	for {
		select {
		case <-ctx.Done():
			return 0
		case <-interval.C:
			interval.Reset(watchInterval)
			probed = probed[:0]
			probe(l.likely(key.group))
			members := l.members(key.group)
			for _, node := range members[:min(len(members), maxProbed)] {
				probe(node)
			}
		case r := <-replies:
			if r.leads {
				l.learn(key.group, r.node)
				return r.node
			}
			delete(open, r.node)
			probe(r.named)
		}
	}
}
