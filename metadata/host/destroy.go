package host

import (
	"context"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// destruction is a replica on its way out. It goes on whatever becomes of who asked for it: a replica that was stopped and
// is not marked as destroyed would be back at the next start.
type destruction struct {
	r    *replica
	done chan struct{}
	err  error // settled before done is closed
}

// DestroyReplica removes a replica and its data for ever; its id never comes back on this drive. Remove it from the
// group first: what a voter has acknowledged is gone with it. An unknown group is success. When ctx ends it is finished in
// the background, unless the host is closed before; asking again waits for that.
func (h *Host) DestroyReplica(ctx context.Context, g ident.Group, replica uint64) error {
	const op = "host.destroy_replica"
	return h.adminOnDrive(ctx, op, func() error { return h.awaitDestroy(ctx, op, g, replica) })
}

func (h *Host) awaitDestroy(ctx context.Context, op string, g ident.Group, replica uint64) error {
	d, err := h.destroy(op, g, replica)
	if err != nil || d == nil {
		return err
	}
	select {
	case <-d.done:
		return oerr.Wrap(op, d.err)
	case <-ctx.Done():
		return oerr.Errorf(op, oerr.KindOf(ctx.Err()), "group %d: replica %#x is being destroyed: %w", g, replica, ctx.Err())
	}
}

// destroy begins a destruction, or finds the one that is under way. nil when there is nothing to destroy.
func (h *Host) destroy(op string, g ident.Group, replica uint64) (*destruction, error) {
	h.admin.Lock()
	defer h.admin.Unlock()
	r := h.replica(g)
	switch {
	case r == nil:
		return nil, nil
	case r.id != replica:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "group %d: the drive holds replica %#x, asked for %#x", g, r.id, replica)
	case h.destroying[g] != nil:
		return h.destroying[g], nil
	case h.ctx.Err() != nil:
		return nil, h.refusal(op, oerr.Unavailable)
	}
	d := &destruction{r: r, done: make(chan struct{})}
	h.destroying[g] = d
	h.wg.Go(func() { h.finishDestroy(g, d) })
	return d, nil
}

// finishDestroy stops the replica, waits until nothing works on it, and wipes it.
func (h *Host) finishDestroy(g ident.Group, d *destruction) {
	defer close(d.done)
	const op = "host.destroy_replica"
	idle := make(chan struct{})
	err := h.call(h.ctx, func(w *waiter) {
		h.core.stop(d.r, StopRemoved, "destroyed")
		h.core.remove(d.r)
		d.r.held = nil // an install may still read its staged tables; applyDone finishes it
		h.barriers = append(h.barriers, barrier{d.r, idle})
		w.done(Applied{}, nil)
	})
	if err == nil {
		select {
		case <-idle:
		case <-h.ctx.Done():
		}
	}
	if err == nil && h.ctx.Err() == nil { // before admin: who wants to create or destroy something does not wait for readers
		d.r.shared.view.Lock()
		defer d.r.shared.view.Unlock()
	}
	h.admin.Lock()
	defer h.admin.Unlock()
	delete(h.destroying, g)
	if h.ctx.Err() != nil {
		d.err = h.refusal(op, oerr.Unavailable)
		return
	}
	if err != nil {
		d.err = err
		return
	}
	if d.err = h.stores.destroy(g, d.r.id); d.err == nil {
		h.publish(g, nil) // not before: what could not be wiped can be asked for again
	}
}
