package rdma

import (
	"context"
	"fmt"
	"sync"

	"objstore/internal/verbs"
)

// watched is a library that keeps count of what is posted on its devices and not yet taken from their completion queues,
// at the calls themselves: whatever the Fabric's own accounting says.
type watched struct {
	opener
	mu     sync.Mutex
	bytes  int64 // posted READs
	most   int64 // at one time
	work   int   // most work requests of one queue at one time
	posts  int   // work requests in all
	errors []string
}

func watch(lib opener) *watched { return &watched{opener: lib} }

func (w *watched) Open(name string) (device, error) {
	d, err := w.opener.Open(name)
	if err != nil {
		return nil, err
	}
	return &watchedDevice{d, w}, nil
}

// seen is a snapshot.
type seen struct {
	most        int64
	work, posts int
	errors      []string
}

func (w *watched) take() seen {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := seen{w.most, w.work, w.posts, w.errors}
	w.most, w.work, w.posts, w.errors = w.bytes, 0, 0, nil
	return s
}

func (w *watched) peek() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.most
}

type watchedDevice struct {
	device
	w *watched
}

func (d *watchedDevice) CreateQueue(depth int) (queue, error) {
	q, err := d.device.CreateQueue(depth)
	if err != nil {
		return nil, err
	}
	return &watchedQueue{q, d.w, depth, map[uint64]uint32{}, map[uint64]uint64{}}, nil
}

func (d *watchedDevice) AllocDomain() (domain, error) {
	p, err := d.device.AllocDomain()
	if err != nil {
		return nil, err
	}
	return &watchedDomain{p, d.w}, nil
}

type watchedDomain struct {
	domain
	w *watched
}

func (p *watchedDomain) CreatePair(cq queue, sendWR int) (pair, error) {
	q := cq.(*watchedQueue)
	x, err := p.domain.CreatePair(q.queue, sendWR)
	if err != nil {
		return nil, err
	}
	return &watchedPair{x, q}, nil
}

// watchedQueue knows the work requests that will complete into it, by id; w's lock guards the table.
type watchedQueue struct {
	queue
	w     *watched
	depth int
	out   map[uint64]uint32 // id → bytes
	after map[uint64]uint64 // id → the unsignaled request before it, which ends with it at the latest
}

type watchedPair struct {
	pair
	q *watchedQueue
}

func (p *watchedPair) Post(wrs ...verbs.SendWR) (int, error) {
	q, w := p.q, p.q.w
	w.mu.Lock()
	for i, x := range wrs {
		if i > 0 && wrs[i-1].Unsignaled {
			q.after[x.ID] = wrs[i-1].ID
		}
		if _, twice := q.out[x.ID]; twice {
			w.errors = append(w.errors, fmt.Sprintf("work request %x was posted while it was outstanding", x.ID))
		}
		q.out[x.ID] = x.Local[0].Length
		w.bytes += int64(x.Local[0].Length)
		w.posts++
	}
	w.most, w.work = max(w.most, w.bytes), max(w.work, len(q.out))
	if len(q.out) > q.depth {
		w.errors = append(w.errors, fmt.Sprintf("%d work requests may complete into a queue of %d", len(q.out), q.depth))
	}
	w.mu.Unlock()
	n, err := p.pair.Post(wrs...)
	for _, x := range wrs[n:] {
		w.mu.Lock()
		delete(q.after, x.ID)
		w.mu.Unlock()
		q.ended(x.ID)
	}
	return n, err
}

func (q *watchedQueue) ended(id uint64) {
	w := q.w
	w.mu.Lock()
	defer w.mu.Unlock()
	n, there := q.out[id]
	if !there {
		w.errors = append(w.errors, fmt.Sprintf("work request %x completed and was not outstanding", id))
	}
	for there {
		delete(q.out, id)
		w.bytes -= int64(n)
		before, follows := q.after[id]
		delete(q.after, id)
		if !follows {
			return
		}
		id = before
		n, there = q.out[id]
	}
}

func (q *watchedQueue) took(buf []verbs.Completion, n int) {
	for i := range n {
		q.ended(buf[i].ID)
	}
}

func (q *watchedQueue) Poll(buf []verbs.Completion) (int, error) {
	n, err := q.queue.Poll(buf)
	q.took(buf, n)
	return n, err
}

func (q *watchedQueue) Wait(ctx context.Context, buf []verbs.Completion) (int, error) {
	n, err := q.queue.Wait(ctx, buf)
	q.took(buf, n)
	return n, err
}

// Close forgets what was destroyed with the queue pairs before.
func (q *watchedQueue) Close() error {
	w := q.w
	w.mu.Lock()
	for id, n := range q.out {
		w.bytes -= int64(n)
		delete(q.out, id)
	}
	w.mu.Unlock()
	return q.queue.Close()
}
