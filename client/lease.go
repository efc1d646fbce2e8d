package client

import (
	"context"
	"errors"
	"fmt"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// ErrNotRevoked means that the adapter failed to revoke a memory key, so a node may still access the
// buffer. The request was not repeated. Do not reuse or unmap the memory until Buffer.Close succeeds.
var ErrNotRevoked = errors.New("the memory key could not be revoked")

// lease is one request's exclusive use of a memory key.
//
// A request without an answer must revoke its key. That would break any other transfer with the
// same key, and its node would penalize the client for a bad token. So a key serves one request at
// a time. The first request takes the buffer's registration, and concurrent ones register their own
// slice for as long as they run.
type lease struct {
	region    *region
	mr        *verbs.MR // nil: the registration is lost, so use HTTP
	start, n  int       // the request's bytes within the region
	temporary bool
}

// lease returns a key for the first n bytes of a registered buffer. Call release.
func (b *Buffer) lease(ctx context.Context, n int) (*lease, error) {
	r := b.region
	l := &lease{region: r, start: b.start, n: n}
	select {
	case r.leased <- struct{}{}:
	default:
		if mr, err := r.register(b.start, n, r.wantsRelaxed()); err == nil {
			l.mr, l.temporary = mr, true
			return l, nil
		}
		select { // at the memlock limit, requests take turns
		case r.leased <- struct{}{}:
		case <-ctx.Done():
			return nil, unsentError{oerr.Wrap("client.request", context.Cause(ctx))}
		}
	}
	l.mr = r.mr.Load()
	return l, nil
}

// offset is where the request's bytes begin in l.mr.
func (l *lease) offset() int {
	if l.temporary {
		return 0
	}
	return l.start
}

// renew revokes all tokens of the key, and registers the memory again.
func (l *lease) renew() error { return l.replace(l.mr.Relaxed()) }

// replace is renew with a choice of ordering.
func (l *lease) replace(relaxed bool) (err error) {
	r, old := l.region, l.mr
	start, n := l.start, l.n
	if !l.temporary {
		start, n = 0, r.size
		defer func() { r.mr.Store(l.mr) }()
	}
	l.mr = nil
	r.c.adapter.retireAddresses()
	if err := r.deregister(old); err != nil {
		return fmt.Errorf("%w: %w", ErrNotRevoked, err)
	}
	l.mr, err = r.register(start, n, relaxed)
	return err
}

func (l *lease) release() {
	if !l.temporary {
		<-l.region.leased
	} else if l.mr != nil {
		_ = l.region.deregister(l.mr) // no node uses the key, and Buffer.Close tries again
	}
}
