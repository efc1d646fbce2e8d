package s3

import (
	"cmp"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"objstore/internal/edge/bucketpin"
	"objstore/internal/edge/forwarded"
	"objstore/internal/edge/portprobe"
	"objstore/internal/edge/top"
	"objstore/internal/ident"
)

// Every request is charged to a user, a bucket and a client, for the lists of admin traffic. But
// anybody can name a user's access key or any bucket, and can send from many addresses.
//
// Invariant: until a request is verified or authorized, it is charged only to unverifiedCaller and
// in the list of anonymous clients, and is never listed or logged as slow.
const (
	unverifiedCaller = "(unauthenticated)" // no user can have this name

	// chargeBytes is how much a running transfer moves between two charges. Otherwise a download
	// of an hour would be invisible until it ends.
	chargeBytes = 4 << 20

	// logDelay is the top.Timing.Delay from which a request is logged as slow.
	logDelay = 5 * time.Second
)

// waitClock sums a request's waits of one kind. The engine may read a body in another goroutine.
type waitClock struct{ nanoseconds atomic.Int64 }

func (c *waitClock) add(d time.Duration)      { c.nanoseconds.Add(int64(d)) }
func (c *waitClock) addSince(began time.Time) { c.add(time.Since(began)) }
func (c *waitClock) total() time.Duration     { return time.Duration(c.nanoseconds.Load()) }

// usageState is what a request has used besides its HTTP bodies, and what has been charged.
type usageState struct {
	slotWait     waitClock
	rdma, copied int64 // bytes of a transfer or a copy that has succeeded

	chargedReceived, chargedSent int64 // bytes of the HTTP bodies
}

// accountable reports whether the caller is verified, or is anonymous and was let in by a policy.
func (q *request) accountable() bool {
	switch {
	case q.caller.Caller != anonymousCaller:
		return q.caller.Caller != ""
	case q.access.authorized && q.op.keysInBody(): // that does not say that any of its keys is allowed
		return q.batch != nil && q.batch.opened != nil
	}
	return q.access.authorized
}

// chargedNames returns whom the request is charged to. Made-up buckets are left out, and a request
// that has succeeded needs no lookup for that.
func (q *request) chargedNames(succeeded bool) (names top.Names) {
	names[top.Users] = cmp.Or(q.caller.Caller, unverifiedCaller)
	if q.caller.Caller == "" || q.caller.Caller == anonymousCaller {
		names[top.AnonymousClients] = strings.TrimSuffix(q.origin(), "/32")
	} else {
		names[top.Clients] = q.clientHost()
	}
	if q.accountable() && (succeeded || !q.bucketID().IsZero()) {
		names[top.Buckets] = q.bucket
	}
	return names
}

// clientHost is the client's address without its port, or localName.
func (q *request) clientHost() string {
	remote := forwarded.RemoteOf(q.r)
	if host, _, err := net.SplitHostPort(remote); err == nil {
		return host
	}
	return remote
}

// bucketID returns zero unless the request's bucket is known to exist.
func (q *request) bucketID() ident.ID {
	return q.h.deps.Authority.CachedBucketID(q.bucket)
}

// chargeReceived takes the number of bytes that the request has read so far.
func (w *responseWriter) chargeReceived(total int64) {
	if q := w.slot.q; q != nil && total-q.usage.chargedReceived >= chargeBytes {
		q.charge(top.Usage{Received: uint64(total - q.usage.chargedReceived)}, false)
		q.usage.chargedReceived = total
	}
}

// countSent adds n bytes to those that the response has sent.
func (w *responseWriter) countSent(n int) {
	w.bytes += int64(n)
	if q := w.slot.q; q != nil && w.bytes-q.usage.chargedSent >= chargeBytes {
		q.charge(top.Usage{Sent: uint64(w.bytes - q.usage.chargedSent)}, false)
		q.usage.chargedSent = w.bytes
	}
}

func (q *request) charge(u top.Usage, succeeded bool) {
	if q.h.deps.Top != nil {
		names := q.chargedNames(succeeded)
		q.h.deps.Top.Charge(&names, u)
	}
}

// timing describes a finished request, which has read this many bytes.
func (q *request) timing(took time.Duration, received int64) top.Timing {
	t := top.Timing{Took: max(took, 0), Bytes: uint64(received + q.w.bytes + q.usage.rdma + q.usage.copied)}
	t.Slot = min(q.usage.slotWait.total(), t.Took)
	t.Client = min(q.w.clientWait.total()+q.w.spent+q.w.paced.Waited(), t.Took-t.Slot)
	return t
}

// delayed reports whether the request counts as slow by this limit. A watch lasts as long as its
// client likes, and a probe waits for ports that may be on another fabric.
func (q *request) delayed(t top.Timing, limit time.Duration) bool {
	if t.Took < limit || !q.accountable() {
		return false
	}
	return q.opName() != "ListenBucketNotification" && q.opName() != portprobe.Op && t.Delay() >= limit
}

// recordUsage charges what is left of a finished request, and lists it if it was slow.
func (q *request) recordUsage(status int, received int64, t top.Timing) {
	if q.h.deps.Top == nil {
		return
	}
	u := top.Usage{Requests: 1, RDMA: uint64(q.usage.rdma), Copied: uint64(q.usage.copied),
		Received: uint64(received - q.usage.chargedReceived), Sent: uint64(q.w.bytes - q.usage.chargedSent)}
	if q.r.Method == http.MethodPut {
		u.Received += u.RDMA
	} else {
		u.Sent += u.RDMA
	}
	if q.batch != nil && q.batch.opened != nil { // each entry that is looked up costs about as much as a GET
		u.Requests = uint64(len(q.batch.opened.Results))
	}
	q.charge(u, q.access.authorized && q.err == nil)
	if q.delayed(t, top.MinDelay) {
		q.h.deps.Top.AddSlow(q.describeSlow(status, t))
	}
}

func (q *request) describeSlow(status int, t top.Timing) *top.Slow {
	s := &top.Slow{ID: q.id, Started: q.start, Op: q.opName(), Status: status, Timing: t,
		User: q.caller.Caller, Address: strings.Clone(q.clientHost()), BucketID: q.bucketID()}
	if s.BucketID.IsZero() {
		return s
	}
	s.Bucket = strings.Clone(q.bucket)
	// If the bucket was replaced meanwhile, the right to list the new one must not reveal the key.
	if checkKey(q.key) == nil && bucketpin.Check(q.ctx(), q.bucket, s.BucketID) == nil {
		s.Key = strings.Clone(q.key)
	}
	return s
}
