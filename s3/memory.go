package s3

import (
	"cmp"
	"context"
	"time"

	"objstore/internal/base/fair"
	"objstore/metadata"
	"objstore/s3/apierr"
)

// Most requests need a few KiB, but a listing or an XML body can need a thousand times that, for as
// long as its client likes. So a connection covers only connectionBytes. A handler that may need more
// calls hold with an upper estimate before it allocates, and shrink once it knows better. While it
// works, its slot covers slotBytes, so it may also call tryHold afterwards for that much. Requests
// of up to slotBytes have a budget of their own, so that they never wait for large ones. Object
// data is not counted here: it is in the engine's buffers.
//
// Invariant: a request never waits for a budget while it holds part of one, or a buffer of the
// engine. Every holder can therefore finish.
const (
	connectionBytes    = 32 << 10
	slotBytes          = 256 << 10
	defaultMemoryBytes = 64 << 20

	// parsedPerByte bounds the memory that a byte of XML or JSON takes once it is parsed. The worst
	// case is a list of empty elements.
	parsedPerByte = 40
)

// callerName is the name of the request's user, or "" if it is anonymous.
func (q *request) callerName() string {
	if who := q.grant.Identity; who != nil {
		return who.Name
	}
	return q.grant.AccessKey
}

// budgetFor returns the budget of a request that needs this many bytes, and what it takes of that.
// On a very small node, the largest requests take a caller's whole share, and so run one at a time.
func (q *request) budgetFor(bytes int64) (*fair.Pool, int64) {
	budget := q.h.memory
	if bytes <= slotBytes {
		budget = q.h.smallMemory
	}
	return budget, min(bytes-connectionBytes, budget.Largest())
}

// tryHold lets the request use this many bytes in all, if that needs no waiting. After a failure
// it holds nothing.
func (q *request) tryHold(bytes int64) (ok bool) {
	budget, size := q.budgetFor(bytes)
	if size <= q.memory.Size() {
		return true
	}
	q.memory.Release()
	if q.memory, ok = budget.TryAcquire(q.share, size); !ok && budget != q.h.memory {
		q.memory, ok = q.h.memory.TryAcquire(q.share, size) // it grows with the machine's memory
	}
	return ok
}

// hold lets the request use this many bytes in all, until it ends. It waits for them unless it
// uses more than slotBytes already, and fails with 503 SlowDown. Their holders may be waiting for
// their clients, so a request that uses next to nothing waits without its slot.
func (q *request) hold(bytes int64) error {
	return q.awaitMemory(bytes, q.memory.Size() == 0 && q.bytesRead() <= shortBody)
}

func (q *request) awaitMemory(bytes int64, pause bool) (err error) {
	mayWait := q.memory.Size() <= slotBytes-connectionBytes
	if q.tryHold(bytes) {
		return nil
	}
	if mayWait {
		ctx, cancel := q.queueContext(queueWait)
		defer cancel()
		if pause {
			q.w.slot.pause()
		}
		budget, size := q.budgetFor(bytes)
		began := time.Now()
		q.memory, err = budget.Acquire(ctx, q.share, size)
		q.usage.slotWait.addSince(began)
		if err == nil {
			q.w.slot.resume()
			return nil
		}
	}
	if err := q.checkClient(); err != nil {
		return err
	}
	if q.hasRDMAToken() && !q.servesRDMA() && !q.rdma.declined {
		return q.tooManyRequests()
	}
	return apierr.Errorf(apierr.SlowDown,
		"Your share of this node's memory for large requests and answers is in use. Retry, or send fewer at once.")
}

// shrink returns what the request holds beyond this many bytes.
func (q *request) shrink(bytes int64) { q.memory.Shrink(bytes - connectionBytes) }

// slotsPerStatusRead is how many request slots share the memory of one readStatus.
const slotsPerStatusRead = 16

// readStatus reads the settings of a bucket. They can take 2 MiB on their way, but only
// briefly, and small requests need them. So such reads take turns outside the budget, where no slow
// client can hold them up.
func (q *request) readStatus(ctx context.Context, bucket string) (metadata.BucketStatus, error) {
	waiting, cancel := context.WithTimeout(ctx, queueWait)
	defer cancel()
	turn, err := q.h.statusReads.Acquire(waiting, q.share, 1)
	if err != nil {
		return metadata.BucketStatus{}, cmp.Or(q.checkClient(), error(apierr.New(apierr.SlowDown)))
	}
	defer turn.Release()
	return q.h.deps.Engine.BucketStatus(ctx, bucket)
}

// checkClient fails once the client has left. Loops over the items of a request call it.
func (q *request) checkClient() error {
	if q.ctx().Err() != nil {
		return apierr.New(apierr.ClientClosed)
	}
	return nil
}
