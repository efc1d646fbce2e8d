package client

import (
	"context"
	"sync/atomic"
	"time"

	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

// ordering decides whether memory is registered with relaxed PCIe ordering.
//
// Relaxed ordering is much faster on some hosts, but it lets the adapter's writes pass each other, so
// something must prove that all of them are in memory. Over RC that is the receive completion. Over
// DC it is the server's closing READ, which other stores may lack.
//
// Invariant: a DC read into relaxed memory succeeds only if its request required the closing READ
// and its response confirmed it. Safety therefore never depends on what the client remembers of a
// node, whose address may lead elsewhere by now. The state here only avoids repeated requests: the
// client is strict from a response without the confirmation until one with it, at least
// rememberFor later.
type ordering struct {
	off     bool
	lacking atomic.Pointer[time.Time] // when a node last lacked the closing READ; nil: relaxed
}

func (o *ordering) relaxed() bool { return !o.off && o.lacking.Load() == nil }

// observe records whether a node has the closing READ.
func (o *ordering) observe(closingRead bool) {
	if !closingRead {
		o.lacking.Store(new(time.Now()))
	} else if since := o.lacking.Load(); since != nil && time.Since(*since) >= rememberFor {
		o.lacking.CompareAndSwap(since, nil)
	}
}

// withDCToken is withToken for the lease's memory. If the node cannot write to relaxed memory
// safely, it repeats a read with a strict registration.
func (c *Client) withDCToken(ctx context.Context, q call, l *lease) (out outcome, known bool, err error) {
	for q.relaxed = q.reads && l.region.wantsRelaxed(); ; q.relaxed = false {
		if q.reads && l.mr != nil && l.mr.Relaxed() != q.relaxed {
			if err := l.revoke(); err != nil {
				return outcome{}, true, err
			}
		}
		out, known, err = c.withToken(ctx, q, l, l.rail.token)
		if !out.result.RDMA && (!q.relaxed || !out.declinedHeaders()) {
			return out, known, err
		}
		c.ordering.observe(out.closingRead)
		if out.closingRead || !q.relaxed {
			return out, known, err
		}
		out.discardBody()
	}
}

// requireClosingRead adds the header that a read into relaxed memory needs.
func (q call) requireClosingRead() call {
	if !q.relaxed {
		return q
	}
	return q.with(closingReadHeader, rdma.ClosingReadRequired)
}

func (r *region) wantsRelaxed() bool {
	return !r.strict.Load() && r.c.ordering.relaxed()
}

// export returns the registration for tokens that leave this package. The requests with such a token
// may not require the closing READ, so the region becomes strict for good. They may run at any time,
// so the key is no longer leased. The first call waits for a request that is using it.
func (r *region) export(rail *adapter) (mr *verbs.MR, err error) {
	key := r.keys[rail]
	if mr = key.exported.Load(); mr != nil {
		return mr, nil
	}
	key.leased <- struct{}{}
	l := &lease{region: r, rail: rail, key: key, mr: key.mr.Load()}
	defer l.release()
	if mr = key.exported.Load(); mr != nil {
		return mr, nil
	}
	if l.mr != nil && l.mr.Relaxed() {
		if err := l.revoke(); err != nil {
			return nil, err
		}
	}
	if mr = key.mr.Swap(nil); mr == nil {
		mr, err = r.registerAll(rail, false)
	}
	r.strict.Store(true)
	key.exported.Store(mr)
	return mr, err
}
