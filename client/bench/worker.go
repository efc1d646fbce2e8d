package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"objstore/client"
	"objstore/internal/base/retry"
)

// putGrace is how long a PUT in flight may continue after the run is cancelled.
const putGrace = 3 * time.Second

// quota is the operations that a slice has left; nil is any number.
type quota struct{ left atomic.Int64 }

// newQuota is the share of one round, 0 being all of them by time.
func newQuota(count int64, rounds, round int) *quota {
	if count == 0 {
		return nil
	}
	q, n, r := &quota{}, int64(rounds), int64(round)
	q.left.Store(count*(r+1)/n - count*r/n)
	return q
}

// worker issues one operation after another from a buffer of its own.
type worker struct {
	b    *bencher
	id   int
	c    *client.Client
	buf  *client.Buffer
	back *client.Buffer // puts that are verified
	n    int            // operations so far
	turn int            // in this slice, from its round's number on
}

// loop runs until the deadline, at least once, or until the end of the quota. An operation in flight at the deadline is
// finished and counted.
func (w *worker) loop(ctx context.Context, c *cell, deadline time.Time, q *quota) {
	cl := w.c
	if c.via == HTTP {
		cl = cl.OverHTTP()
	}
	one, opCtx := w.get, ctx
	if c.op == Put {
		// The server may apply an abandoned PUT after the cleanup has deleted its key.
		late, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(putGrace, cancel) })()
		one, opCtx = w.put, late
	}
	for first := true; ctx.Err() == nil; first = false {
		if q != nil && q.left.Add(-1) < 0 || q == nil && !first && !time.Now().Before(deadline) {
			return
		}
		res, took, err := one(opCtx, cl, c)
		if ctx.Err() != nil {
			return // what broke is our doing
		}
		c.add(res, took, err)
		w.n++
		w.turn++
		if err != nil {
			retry.Pause(ctx, errorPause)
		}
	}
}

func (w *worker) putKey(size int64, n int) string {
	return fmt.Sprintf("%sput-%d-%d-%d", w.b.cfg.Prefix, size, w.id, n%keysOfWorker)
}

// bodyID is different for each body that the run stores under one key.
func (w *worker) bodyID() uint64 { return uint64(w.id)<<32 | uint64(uint32(w.n)) }

func (w *worker) put(ctx context.Context, cl *client.Client, c *cell) (client.Result, time.Duration, error) {
	size, key, id := c.size, w.putKey(c.size, w.n), w.bodyID()
	if c.next != nil {
		id = uint64(c.next.Add(1) - 1)
		key = w.b.getKey(size, int(id))
	}
	stamp(w.buf.Bytes()[:size], id)
	began := time.Now()
	res, err := cl.Put(ctx, w.b.cfg.Bucket, key, w.buf, int(size))
	took := time.Since(began)
	if err == nil && w.back != nil {
		scrub(w.back.Bytes()[:size])
		var got client.Result
		if got, err = w.c.OverHTTP().Get(ctx, w.b.cfg.Bucket, key, w.back, 0, 0); err == nil {
			err = w.b.pattern.check(w.back.Bytes()[:got.Bytes], w.bodyID(), size)
		}
	}
	if err != nil {
		err = fmt.Errorf("PUT %s: %w", key, err)
	}
	return res, took, err
}

func (w *worker) get(ctx context.Context, cl *client.Client, c *cell) (client.Result, time.Duration, error) {
	size := c.size
	i := (w.id + w.turn) % w.b.cfg.objects(size)
	if c.next != nil {
		i = int(c.next.Add(1) - 1)
	}
	key := w.b.getKey(size, i)
	if w.b.cfg.Verify {
		scrub(w.buf.Bytes()[:size])
	}
	began := time.Now()
	res, err := cl.Get(ctx, w.b.cfg.Bucket, key, w.buf, 0, 0)
	took := time.Since(began)
	switch {
	case err == nil && res.Bytes != size:
		err = fmt.Errorf("read %d bytes, expected %d", res.Bytes, size)
	case err == nil && w.b.cfg.Verify:
		err = w.b.pattern.check(w.buf.Bytes()[:size], uint64(i), size)
	}
	if err != nil {
		err = fmt.Errorf("GET %s: %w", key, err)
	}
	return res, took, err
}

// add counts an operation.
func (c *cell) add(res client.Result, took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := &c.mu
	if err != nil {
		m.errors++
		if m.first == nil {
			m.first = err
		}
		return
	}
	m.ops++
	m.bytes += res.Bytes
	m.placed += res.Placed
	if res.RDMA {
		m.rdma += res.Bytes
	}
	if why := res.Declined; why != "" {
		if _, known := m.declined[why]; !known && len(m.declined) >= maxReasons {
			why = "other"
		}
		m.declined[why]++
	}
	m.hist.Add(took)
}
