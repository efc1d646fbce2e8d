package s3

import (
	"crypto/sha256"
	"net/http"

	"objstore/internal/base/fair"
	"objstore/internal/edge/clientwait"
	"objstore/s3/apierr"
	"objstore/s3/auth"
	"objstore/s3/rdma"
)

// overRDMA is what a request that asks for RDMA has been told.
type overRDMA struct {
	verdict  rdma.Verdict
	declined bool       // the answer says so in x-amz-rdma-reply
	reason   string     // of the decline
	asOK     bool       // and is HTTP 200 although it is an error: the form from which some clients go on over HTTP
	failure  string     // the reason of an accepted transfer's 500
	queued   fair.Lease // of Handler.rdmaQueue
	guard    *clientwait.Guard
}

// askRDMA lets the gate judge a request that has been authorized. A request that asks for RDMA either moves its
// body that way, or is refused; it is never taken for one with an ordinary, empty body. Only a GET that is declined with
// OBJ_S3_RDMA_DECLINE=ok goes on over HTTP.
func (q *request) askRDMA() error {
	r := rdma.Request{Op: q.opName(), Header: q.r.Header, EmptyBody: q.r.ContentLength == 0 && !q.grant.Mode.Streaming(),
		Remote: q.r.RemoteAddr, AccessKey: q.rdmaHolder(), Began: q.start, InfoSigned: q.grant.Signed(rdma.HeaderInfo), SigV2: q.grant.SigV2,
		Networks: q.rdmaNetworks(), RequiresTLS: q.access.requiresTLS}
	r.DescriptorSigned = q.grant.Signed(rdma.HeaderDescriptor) && q.grant.Signed(rdma.HeaderDescriptorSize) &&
		q.grant.Signed(rdma.HeaderDescriptorAddress)
	switch r.Op {
	case "GetObject":
		r.Direction = rdma.Get
	case opBatchGet:
		r.Direction, r.Scattered, r.Ignore = rdma.Get, true, q.batch.Head
	case "PutObject", "UploadPart":
		r.Direction = rdma.Put
	case "HeadObject", "HeadBucket":
		r.Ignore = true // moves no body either way
	}
	if values := r.Header[rdma.HeaderDirectPlacement]; values != nil && q.grant.Signed(rdma.HeaderDirectPlacement) {
		r.Promise = rdma.ParsePromise(values)
	}
	if r.Ignore {
		q.reportWrites()
	}
	ctx, err := q.guardRDMA()
	if err != nil {
		q.h.rdma.Done(r.Op, rdma.Malformed, rdma.ReasonTimeout)
		return err
	}
	v := q.h.rdma.Check(ctx, &r)
	q.rdma.verdict = v
	switch v.Outcome {
	case rdma.Malformed:
		return apierr.Errorf(apierr.InvalidArgument, "%s", v.Err).With("ArgumentName", r.TokenHeader())
	case rdma.Denied:
		return rdmaDenied(v)
	case rdma.Declined:
		return q.declineRDMA(v.Reason, v.Err, r.Direction)
	case rdma.Served:
		return q.queueRDMA()
	}
	return nil
}

// hasRDMAToken reports whether the request names client memory in one of the protocols that are served.
func (q *request) hasRDMAToken() bool {
	return rdma.HasToken(q.r.Header)
}

// rdmaNetworks returns the networks to which the caller's memory is limited, or nil.
func (q *request) rdmaNetworks() *rdma.Networks {
	if who := q.grant.Identity; who != nil && len(who.RDMANetworks) > 0 {
		return &rdma.Networks{Prefixes: who.RDMANetworks}
	}
	return nil
}

// closeRDMA ends a transfer, if there is one: nothing is posted any more when it returns.
func (q *request) closeRDMA() error {
	if q.rdma.verdict.Mover == nil {
		return nil
	}
	err := q.rdma.verdict.Mover.Close()
	q.rdma.queued.Release()
	return err
}

// countRDMA tells the gate how an accepted request ended.
func (q *request) countRDMA() {
	v := &q.rdma.verdict
	switch {
	case v.Outcome != rdma.Served:
	case q.rdma.declined:
		q.h.rdma.Done(q.opName(), rdma.Declined, q.rdma.reason)
	case q.err == nil:
		q.h.rdma.Done(q.opName(), rdma.Served, rdma.ReasonNone)
	case q.rdma.failure != "" && apierr.From(q.err).Code != apierr.ClientClosed:
		q.h.rdma.Done(q.opName(), rdma.Failed, rdma.ReasonNone)
	default:
		q.h.rdma.Done(q.opName(), rdma.S3Error, rdma.ReasonNone)
	}
}

// sentRDMA ends the transfer and sets the headers of an answer whose n bytes went over RDMA.
func (q *request) sentRDMA(status int, n int64) error {
	if err := q.closeRDMA(); err != nil {
		return &apierr.Error{Code: apierr.InternalError, Err: err}
	}
	q.usage.rdma = n
	setRDMAHeader(q.w.Header(), rdma.HeaderReply, itoa(int64(status)))
	setRDMAHeader(q.w.Header(), rdma.HeaderBytes, itoa(n))
	setRDMAHeader(q.w.Header(), rdma.HeaderClosingRead, rdma.ClosingReadSupported)
	if m := q.rdma.verdict.Mover; m != nil && m.BytesPlaced() > 0 {
		setRDMAHeader(q.w.Header(), rdma.HeaderBytesPlaced, itoa(m.BytesPlaced()))
	}
	q.reportWrites()
	return nil
}

// reportWrites tells the sender of a read whether a write may still reach its memory. Call it after
// closeRDMA.
func (q *request) reportWrites() {
	if q.r.Method == http.MethodPut || !q.hasRDMAToken() {
		return
	}
	writes, m := rdma.WritesOpen, q.rdma.verdict.Mover
	if m == nil || m.WritesEnded() {
		writes = rdma.WritesEnded
	}
	setRDMAHeader(q.w.Header(), rdma.HeaderWrites, writes)
}

// attachRDMA makes the client's memory the body. The signature covers the token, and either nothing of the body or the
// empty one that HTTP carries.
func (q *request) attachRDMA(p *payload) error {
	if q.grant.Mode != auth.Unsigned && (q.grant.Mode != auth.Literal || q.grant.SHA256 != sha256.Sum256(nil)) {
		return apierr.Errorf(apierr.InvalidRequest, "x-amz-content-sha256 with x-amz-rdma-token must be UNSIGNED-PAYLOAD or the hash of an empty body.")
	}
	if p.trailer != "" {
		return apierr.Errorf(apierr.InvalidRequest, "x-amz-trailer cannot be used with x-amz-rdma-token.")
	}
	m := q.rdma.verdict.Mover
	p.r, p.dma, p.admitWait = m, m.DMA(), admitWait(q.rdma.guard)
	return nil
}

// servesRDMA reports whether the body goes over RDMA.
func (q *request) servesRDMA() bool {
	return q.rdma.verdict.Outcome == rdma.Served && !q.rdma.declined
}

// writeRDMA writes the bytes of a GET to the client's memory and answers with an empty body. What does not fit there is
// declined before anything moves.
func (q *request) writeRDMA(write func(m rdma.Mover) error, n int64, status int) error {
	if n > 0 {
		q.rdma.verdict.Mover.SetLength(n)
		if err := write(q.rdma.verdict.Mover); err != nil {
			return err
		}
	}
	if err := q.sentRDMA(status, n); err != nil {
		return err
	}
	q.w.set("Content-Length", "0")
	q.w.WriteHeader(status)
	return nil
}

// fitsRDMA declines a GET of more bytes than the client's window has, or of an object that has
// turned out to require TLS.
func (q *request) fitsRDMA(n int64) error {
	if !q.servesRDMA() || (n <= q.rdma.verdict.Size && !q.access.requiresTLS) {
		return nil
	}
	_ = q.closeRDMA() // nothing was posted; a body over HTTP may take long, and others wait for what this one holds
	if q.access.requiresTLS {
		return q.declineRDMA(rdma.ReasonTLSRequired, rdma.TLSRequired(), rdma.Get)
	}
	return q.declineRDMA(rdma.ReasonWindow, nil, rdma.Get)
}

// declineLate declines a GET whose mover could not begin to write. It returns nil when the request goes on over HTTP.
func (q *request) declineLate(no *rdma.Refusal) error {
	if err := q.closeRDMA(); err != nil && !no.Overload {
		return &apierr.Error{Code: apierr.InternalError, Err: err}
	}
	return q.declineRDMA(no.Reason, no, rdma.Get)
}
