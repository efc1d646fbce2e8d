package guest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

const (
	requestLimit = 150 * time.Second // of one request during a fault: the server's own deadlines are shorter
	settleLimit  = 5 * time.Minute   // for one thing to be as before after a fault
)

// load puts objects through all nodes, one after another from each worker, and reads each back through another node at
// once. It never tries anything again: every answer is judged.
type load struct {
	c     *cluster
	cl    *client
	noise noise
	name  string
	sizes []int64
	down  map[*node]bool // no client speaks to these
	next  atomic.Int64
	mu    struct {
		sync.Mutex
		acked, unknown []object
		refused        map[string]int // answers of 5xx, and connections that broke: allowed during a fault
		wrong          []error        // never allowed
	}
	again  atomic.Int64 // reads after the fault that were refused or cut short, and made again
	wg     sync.WaitGroup
	cancel context.CancelFunc
}

// startLoad starts the workers of one row.
func startLoad(c *cluster, cl *client, n noise, f *fault) *load {
	l := &load{c: c, cl: cl, noise: n, name: strings.ReplaceAll(f.name, " ", "-"), sizes: f.sizes, down: map[*node]bool{}}
	for _, i := range f.down {
		l.down[c.nodes[i]] = true
	}
	l.mu.refused = map[string]int{}
	ctx, cancel := context.WithCancel(context.Background())
	l.cancel = cancel
	for w := range f.workers {
		l.wg.Go(func() { l.work(ctx, w) })
	}
	return l
}

// stop waits until every request has ended.
func (l *load) stop() {
	l.cancel()
	l.wg.Wait()
}

// gateway is the k-th of the nodes that clients speak to.
func (l *load) gateway(k int64) *node {
	var up []*node
	for _, n := range l.c.nodes {
		if !l.down[n] {
			up = append(up, n)
		}
	}
	return up[k%int64(len(up))]
}

func (l *load) work(ctx context.Context, worker int) {
	for ctx.Err() == nil {
		i := l.next.Add(1)
		o := object{key: fmt.Sprintf("load-%s-%d", l.name, i), body: body{l.noise, uint64(1000*(worker+1)) + uint64(i), l.sizes[i%int64(len(l.sizes))]}}
		at := l.gateway(i)
		err := l.cl.put(requestLimit, at, o.key, o.body)
		l.note(o, "put at "+at.name, err)
		if err != nil {
			continue
		}
		at = l.gateway(i + 1)
		l.judge("get at "+at.name, l.cl.get(requestLimit, at, o.key, o.body))
	}
}

// note records the outcome of a put.
func (l *load) note(o object, what string, err error) {
	l.mu.Lock()
	if err == nil {
		l.mu.acked = append(l.mu.acked, o)
	} else {
		l.mu.unknown = append(l.mu.unknown, o)
	}
	l.mu.Unlock()
	l.judge(o.key+": "+what, err)
}

// judge tells what a fault may cause (a 5xx answer, a connection that breaks) from what nothing may: wrong bytes, an
// acknowledged object that is not there, a request that does not end.
func (l *load) judge(what string, err error) {
	if err == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var status *statusError
	switch {
	case errors.As(err, new(*wrongError)), errors.As(err, new(*lateError)):
		l.mu.wrong = append(l.mu.wrong, fmt.Errorf("%s: %w", what, err))
	case errors.As(err, &status) && status.status < 500:
		l.mu.wrong = append(l.mu.wrong, fmt.Errorf("%s: %w", what, err))
	case errors.As(err, &status):
		l.mu.refused[fmt.Sprintf("status %d", status.status)]++
	default:
		l.mu.refused["connection broke"]++
	}
}

func (l *load) acks() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.acked)
}

// report fails the test for what may never happen, and tells the rest.
func (l *load) report(t *testing.T) {
	t.Helper()
	for _, err := range l.mu.wrong {
		t.Error(err)
	}
	var refused []string
	for k, n := range l.mu.refused {
		refused = append(refused, fmt.Sprintf("%s: %d", k, n))
	}
	sort.Strings(refused)
	t.Logf("%d puts acknowledged, %d not, %s", len(l.mu.acked), len(l.mu.unknown), strings.Join(refused, ", "))
}

// verify reads everything again when the fault is over, through all nodes: what was acknowledged is right, and what was not
// is right or not there.
func (l *load) verify(t *testing.T) {
	t.Helper()
	err := all(l.c.nodes, func(n *node) error {
		var errs []error
		for i := slices.Index(l.c.nodes, n); i < len(l.mu.acked); i += len(l.c.nodes) {
			o := l.mu.acked[i]
			if err := l.settle(settleLimit, n, o); err != nil {
				errs = append(errs, fmt.Errorf("acknowledged %s, read at %s after the fault: %w", o.key, n.name, err))
			}
		}
		for i := slices.Index(l.c.nodes, n); i < len(l.mu.unknown); i += len(l.c.nodes) {
			o := l.mu.unknown[i]
			var status *statusError
			err := l.settle(settleLimit, n, o)
			if err != nil && !(errors.As(err, &status) && status.status == http.StatusNotFound) {
				errs = append(errs, fmt.Errorf("unacknowledged %s, read at %s after the fault: %w, expected it to be right or absent", o.key, n.name, err))
			}
		}
		return errors.Join(errs...)
	})
	if err != nil {
		t.Error(err)
	}
	if again := l.again.Load(); again > 0 {
		t.Logf("%d reads after the fault were refused or cut short, and made again", again)
	}
}

// settle reads an object until the answer is one: all of it, an error of 4xx, or wrong bytes. A read that a slow machine
// refused or cut short is no answer.
func (l *load) settle(limit time.Duration, n *node, o object) error {
	var final error
	err := testwait.Retry(limit, func() error {
		var status *statusError
		err := l.cl.get(requestLimit, n, o.key, o.body)
		if errors.As(err, new(*wrongError)) || errors.As(err, &status) && status.status < 500 {
			final = err
			return nil
		}
		if err != nil {
			l.again.Add(1)
		}
		return err
	})
	return errors.Join(final, err)
}
