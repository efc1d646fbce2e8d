package s3

import (
	"cmp"
	"context"
	"time"

	"objstore/metadata"
	"objstore/s3/apierr"
)

// Most requests need a few KiB, but a listing or an XML body can need a thousand times that, for as
// long as its client likes. So a request slot covers only slotBytes. A handler that may need more
// calls hold with an upper estimate before it allocates, and shrink once it knows better. Object
// data is not counted here: it is in the engine's buffers.
//
// Invariant: a request never waits for the budget while it holds part of it, or a buffer of the
// engine. Every holder can therefore finish.
const (
	slotBytes          = 256 << 10
	defaultMemoryBytes = 64 << 20

	memoryWait     = 10 * time.Second
	rdmaMemoryWait = 2 * time.Second // an RDMA transfer must start within 5 s

	// parsedPerByte bounds the memory that a byte of XML or JSON takes once it is parsed. The worst
	// case is a list of empty elements.
	parsedPerByte = 40
)

// callerName names whose share of a pool the request takes. All keys and sessions of a user are
// one caller, and so are all anonymous requests.
func (q *request) callerName() string {
	if who := q.grant.Identity; who != nil {
		return who.Name
	}
	return q.grant.AccessKey
}

// leaseSize is what a request that needs this many bytes takes of the budget. On a very small
// node, the largest requests take a caller's whole share, and so run one at a time.
func (q *request) leaseSize(bytes int64) int64 { return min(bytes-slotBytes, q.h.memory.Largest()) }

// tryHold lets the request use this many bytes in all, if that needs no waiting. After a failure
// it holds nothing.
func (q *request) tryHold(bytes int64) (ok bool) {
	size := q.leaseSize(bytes)
	if size <= q.memory.Size() {
		return true
	}
	q.memory.Release()
	q.memory, ok = q.h.memory.TryAcquire(q.callerName(), size)
	return ok
}

// hold lets the request use this many bytes in all, until it ends. It waits for them unless it
// holds some already, and fails with 503 SlowDown.
func (q *request) hold(bytes int64) (err error) {
	mayWait := q.memory.Size() == 0
	if q.tryHold(bytes) {
		return nil
	}
	if mayWait {
		wait := memoryWait
		if q.hasRDMAToken() {
			wait = rdmaMemoryWait
		}
		ctx, cancel := context.WithTimeout(q.ctx(), wait)
		defer cancel()
		if q.memory, err = q.h.memory.Acquire(ctx, q.callerName(), q.leaseSize(bytes)); err == nil {
			return nil
		}
	}
	if err := q.checkClient(); err != nil {
		return err
	}
	if q.hasRDMAToken() && !q.servesRDMA() && !q.rdma.declined {
		return q.tooManyRequests(false, "")
	}
	return apierr.Errorf(apierr.SlowDown,
		"Your share of this node's memory for large requests and answers is in use. Retry, or send fewer at once.")
}

// shrink returns what the request holds beyond this many bytes.
func (q *request) shrink(bytes int64) { q.memory.Shrink(bytes - slotBytes) }

// slotsPerStatusRead is how many request slots share the memory of one readStatus.
const slotsPerStatusRead = 16

// readStatus reads the settings of a bucket. They can take 2 MiB on their way, but only
// briefly, and small requests need them. So such reads take turns outside the budget, where no slow
// client can hold them up.
func (q *request) readStatus(ctx context.Context, settings BucketSettings, bucket string) (metadata.BucketStatus, error) {
	waiting, cancel := context.WithTimeout(ctx, memoryWait)
	defer cancel()
	turn, err := q.h.statusReads.Acquire(waiting, q.callerName(), 1)
	if err != nil {
		return metadata.BucketStatus{}, cmp.Or(q.checkClient(), error(apierr.New(apierr.SlowDown)))
	}
	defer turn.Release()
	return settings.BucketStatus(ctx, bucket)
}

// checkClient fails once the client has left. Loops over the items of a request call it.
func (q *request) checkClient() error {
	if q.ctx().Err() != nil {
		return apierr.New(apierr.ClientClosed)
	}
	return nil
}
