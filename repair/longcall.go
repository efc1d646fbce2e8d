package repair

import (
	"bytes"
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// renewTime is how long before its deadline a long call asks for renewal, and how long it then
// waits for it.
const renewTime = 10 * time.Second

// longCalls lets the work for a request outlast the deadline of one internode call.
//
// A shard may take longer than any call, if its only source is slow or the pacer holds it back.
// Starting it again would never finish it. So shortly before the deadline the call returns
// InProgress, while its handler continues. The caller renews the call by sending the same request.
//
// The handler's context has no deadline, so each of its steps must have one. Invariant: a handler
// is cancelled when its call is, or when it has had no call for renewTime.
type longCalls struct {
	handler wire.Handler
	stopped context.Context // ends the handlers that have no call
	parked  sync.Map        // SHA-256 of the request → *longCall; whoever removes an entry owns it
}

// longCall is one run of the handler.
type longCall struct {
	cancel  context.CancelFunc
	renewed chan struct{} // capacity 1
	done    chan struct{} // closed when reply and err are set
	reply   []byte
	err     error
}

// renewable wraps a handler whose callers use callRenewing.
func renewable(stopped context.Context, h wire.Handler) wire.Handler {
	return (&longCalls{handler: h, stopped: stopped}).serve
}

func (l *longCalls) serve(ctx context.Context, peer wire.Peer, req []byte) ([]byte, error) {
	key := sha256.Sum256(req)
	var c *longCall
	if parked, ok := l.parked.LoadAndDelete(key); ok {
		c = parked.(*longCall)
		retry.Signal(c.renewed)
	} else {
		c = l.start(ctx, peer, bytes.Clone(req))
	}
	var renew <-chan time.Time
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 2*renewTime {
		renew = time.After(time.Until(deadline) - renewTime)
	}
	select {
	case <-renew:
		if _, duplicate := l.parked.LoadOrStore(key, c); !duplicate {
			go l.awaitRenewal(key, c)
			return nil, oerr.Errorf("repair.call", oerr.InProgress, "the request is still running")
		}
	case <-ctx.Done():
	case <-c.done:
	}
	c.cancel()
	<-c.done
	return c.reply, c.err
}

func (l *longCalls) start(ctx context.Context, peer wire.Peer, req []byte) *longCall {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	c := &longCall{cancel: cancel, renewed: make(chan struct{}, 1), done: make(chan struct{})}
	go func() {
		defer close(c.done)
		c.reply, c.err = l.handler(ctx, peer, req)
	}()
	return c
}

// awaitRenewal cancels a parked call unless it is renewed in time.
func (l *longCalls) awaitRenewal(key [sha256.Size]byte, c *longCall) {
	select {
	case <-c.renewed:
		return
	case <-time.After(renewTime):
	case <-l.stopped.Done():
	}
	if l.parked.CompareAndDelete(key, c) {
		c.cancel()
	} else {
		<-c.renewed // it was renewed in the same moment
	}
}

// callRenewing calls a renewable handler until it has finished. timeout applies to each call.
func (w *Worker) callRenewing(ctx context.Context, node ident.Node, method wire.Method, req []byte,
	timeout time.Duration) ([]byte, error) {
	for {
		began := time.Now()
		call, cancel := context.WithTimeout(ctx, timeout)
		reply, err := w.deps.Peers.Call(call, node, method, req)
		cancel()
		// An early InProgress is the handler's own error.
		if !oerr.Is(err, oerr.InProgress) || time.Since(began) < renewTime {
			return reply, err
		}
	}
}
