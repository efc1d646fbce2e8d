package router

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const (
	// attemptTimeout bounds one try at one node, if no other leader is found meanwhile.
	attemptTimeout = 3 * time.Second
	// backoff between two rounds over a group's replicas, doubled up to backoffMax.
	backoffMin = 20 * time.Millisecond
	backoffMax = 500 * time.Millisecond
)

// leaders remembers which node leads each group, and takes calls there. The Router has one for the
// metadata groups, and Group0 has one for group 0.
type leaders struct {
	replicas Replicas
	// members lists the nodes that may lead a group, in the order in which they are tried.
	members func(ident.Group) []ident.Node
	// probe asks a node whether it leads. leads is true only after a ReadIndex. Otherwise named is
	// the leader that the node knows, or 0.
	probe    func(ctx context.Context, g ident.Group, node ident.Node) (leads bool, named ident.Node)
	onFollow func() // may be nil

	mu struct {
		sync.RWMutex
		groups  map[ident.Group]hint
		watches map[watchKey]*watch
		silent  map[ident.Node]time.Time // when a call last left the node after a long wait
	}
}

type hint struct {
	leader ident.Node
	local  ident.Node // the leader that this node's replica last named
	index  uint64     // highest applied index that this node has heard of
}

func (l *leaders) hint(g ident.Group) hint {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.groups[g]
}

func (l *leaders) update(g ident.Group, change func(*hint)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.groups == nil {
		l.mu.groups = map[ident.Group]hint{}
	}
	h := l.mu.groups[g]
	change(&h)
	l.mu.groups[g] = h
}

// learn remembers that a node leads g, or is said to.
func (l *leaders) learn(g ident.Group, leader ident.Node) {
	if l.hint(g).leader != leader {
		l.update(g, func(h *hint) { h.leader = leader })
	}
}

// heard remembers that g has applied index.
func (l *leaders) heard(g ident.Group, index uint64) {
	if l.hint(g).index < index {
		l.update(g, func(h *hint) { h.index = max(h.index, index) })
	}
}

// likely returns the node that most likely leads g, or 0. The local replica counts only when it
// names another leader than before, because one that has lost contact names the same one for ever.
func (l *leaders) likely(g ident.Group) ident.Node {
	h, local := l.hint(g), leaderAmong(l.replicas(g), g)
	if local == 0 || local == h.local {
		return h.leader
	}
	l.update(g, func(h *hint) { h.leader, h.local = local, local })
	return local
}

// attempt is one try of one call at one node. asked says whether it may have been executed.
type attempt func(ctx context.Context, node ident.Node) (done bool, leader ident.Node, asked bool, err error)

// outcome is what became of a call's attempts so far.
type outcome struct {
	done  bool  // the leader has answered, or the error is final
	asked bool  // some attempt may have been executed
	err   error // the final error if done, and otherwise the last one
}

// route tries f at the leader of g until it is done, ctx ends or window has passed.
func (l *leaders) route(ctx context.Context, g ident.Group, window time.Duration, f attempt) (o outcome) {
	began := time.Now()
	next := l.likely(g)
	if next != 0 { // the common case: the leader is known, and answers
		l.try(ctx, g, next, f, &o)
		if o.done {
			return o
		}
	}
	ctx, cancel := context.WithDeadline(ctx, began.Add(window))
	defer cancel()
	for backoff := backoffMin; ctx.Err() == nil; backoff = retry.Next(backoff, backoffMin, backoffMax) {
		l.round(ctx, g, f, &o)
		if o.done {
			return o
		}
		pause, stop := l.untilReplaced(ctx, g, l.likely(g), backoff)
		<-pause.Done()
		stop()
	}
	if o.err == nil {
		o.err = errors.New("no leader was found")
	}
	return o
}

// round goes once over the members of g. A node that another names as the leader is tried next.
func (l *leaders) round(ctx context.Context, g ident.Group, f attempt, o *outcome) {
	members := l.members(g)
	if len(members) == 0 {
		o.err = oerr.Errorf("router.route", oerr.Unavailable, "it has no replicas: the cluster is not formed yet")
	}
	tried := map[ident.Node]bool{}
	next := l.likely(g)
	for range 2 * (len(members) + 1) {
		if next == 0 {
			i := slices.IndexFunc(members, func(m ident.Node) bool { return !tried[m] })
			if i < 0 {
				return
			}
			next = members[i]
		}
		tried[next] = true
		next = l.try(ctx, g, next, f, o)
		if o.done || ctx.Err() != nil {
			return
		}
	}
}

// try makes one attempt at node and adds it to o. It returns another node that is said to lead, or 0.
func (l *leaders) try(ctx context.Context, g ident.Group, node ident.Node, f attempt, o *outcome) ident.Node {
	actx, stop := l.untilReplaced(ctx, g, node, attemptTimeout)
	done, named, asked, err := f(actx, node)
	if successor := stop(); successor != 0 && (!done || oerr.Is(err, oerr.Canceled)) {
		if l.onFollow != nil {
			l.onFollow()
		}
		done, named = false, successor
		err = oerr.Errorf("router.route", oerr.Unavailable, "node %d did not answer, and node %d leads now", node, successor)
	}
	o.done, o.asked = done, o.asked || asked
	if done || err != nil {
		o.err = err
	}
	switch {
	case done && !oerr.Is(err, oerr.Canceled):
		l.learn(g, node)
	case !done && named != 0 && named != node:
		l.learn(g, named)
		return named
	}
	return 0
}
