package filecopy

import (
	"context"
	"errors"
	"net/http"

	"objstore/client"
)

// allocate falls back to memory for HTTP, which the memlock limit does not restrict.
func (r *run) allocate(n int) (*buffer, error) {
	b, err := r.store.data.Alloc(n)
	if err == nil {
		return &buffer{b, r.store.data}, nil
	}
	r.report.noteHTTP(unregistered + ": " + describeAll(err))
	b, err = r.store.plain.Alloc(n)
	return &buffer{b, r.store.data.OverHTTP()}, err
}

// withBuffer lends f at least n bytes.
func (r *run) withBuffer(ctx context.Context, n int64, f func(*buffer) error) error {
	b, err := r.buffers.get(ctx, n)
	if err != nil {
		return err
	}
	err = f(b)
	if errors.Is(err, client.ErrNotRevoked) { // a node may still write to b, so it is never used again
		r.stop(err)
		return err
	}
	if errors.Is(err, errStillWriting) { // likewise, a blocked write may still read b
		return err
	}
	r.buffers.put(b)
	return err
}

// request moves data with the client that it is given.
type request func(*client.Client) (client.Result, error)

func (r *run) transfer(ctx context.Context, c *client.Client, send request) error {
	return retrying(ctx, func() error { return r.transferOnce(c, send) })
}

// transferOnce sends and counts a request. The client turns to HTTP only if RDMA is declined. A copy
// must also work if RDMA fails, or is forbidden to this user or address.
func (r *run) transferOnce(c *client.Client, send request) error {
	if r.rdmaForbidden.Load() {
		c = c.OverHTTP()
	}
	res, err := send(c)
	e, answered := errors.AsType[*client.Error](err)
	if answered && (e.Status == http.StatusForbidden || e.Reason != "") && len(c.Rails()) > 0 && !errors.Is(err, client.ErrNotRevoked) {
		if res, err = send(c.OverHTTP()); err == nil {
			r.report.noteHTTP(e.Error())
			r.rdmaForbidden.CompareAndSwap(false, e.Status == http.StatusForbidden)
		}
	}
	if err == nil {
		r.report.moved(res)
	}
	return err
}
