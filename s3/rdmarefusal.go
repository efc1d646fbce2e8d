package s3

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"objstore/s3/apierr"
	"objstore/s3/rdma"
)

// setRDMAHeader writes a response header in lower case. elbencho's DDN plugin compares header names by case.
func setRDMAHeader(h http.Header, name, value string) { h[strings.ToLower(name)] = []string{value} }

// refusalIn returns the refusal that err wraps, or an empty one.
func refusalIn(err error) *rdma.Refusal {
	if refusal, ok := errors.AsType[*rdma.Refusal](err); ok {
		return refusal
	}
	return &rdma.Refusal{}
}

// rdmaDenied is the 403 for memory that the requester may not name.
func rdmaDenied(v rdma.Verdict) *apierr.Error {
	e := &apierr.Error{Code: apierr.AccessDenied, Err: v.Err}
	if advice := refusalIn(v.Err).Advice; advice != "" {
		e.Detail = "RDMA access denied: " + advice
	}
	return e.With("Reason", v.Reason)
}

// rdmaDeclined is 503 SlowDown for overload and 501 NotImplemented for any other cause. summary says what was not done.
func rdmaDeclined(summary, reason string, cause error) *apierr.Error {
	refusal := refusalIn(cause)
	e := apierr.Errorf(apierr.NotImplemented, "%s (%s); send the request without RDMA headers.", summary, reason)
	if refusal.Overload {
		e = apierr.Errorf(apierr.SlowDown, "%s (%s): the node is overloaded; retry later.", summary, reason)
	}
	if refusal.Advice != "" {
		e.Detail += " Cause: " + refusal.Advice
	}
	e.Err = cause
	return e.With("Reason", reason)
}

// declineRDMA marks the request as declined. It returns nil when a GET continues over HTTP. Overload and foreign protocols
// never get the "ok" form: their clients would report data that never moved. Nor does a policy's demand for TLS, which
// an operator who chose that form did not expect.
func (q *request) declineRDMA(reason string, cause error, d rdma.Direction) error {
	q.rdma.declined, q.rdma.reason = true, reason
	if q.h.rdma.DeclineOK() && reason != rdma.ReasonTLSRequired && !refusalIn(cause).Overload && !rdma.ForeignRequest(q.r.Header) {
		if d == rdma.Get {
			q.replyRDMA(q.w.Header(), http.StatusOK)
			return nil
		}
		q.rdma.asOK = d == rdma.Put
	}
	return rdmaDeclined("The body was not moved over RDMA", reason, cause).With("Header", strings.ToLower(rdma.HeaderToken))
}

// declineOverload turns the overload error of an accepted transfer into a decline. It returns other errors unchanged.
func (q *request) declineOverload(err error) error {
	if !q.servesRDMA() {
		return err
	}
	if refusal := refusalIn(err); refusal.Overload {
		return q.declineRDMA(refusal.Reason, err, 0)
	}
	if apierr.From(err).Code == apierr.SlowDown {
		return q.declineRDMA(rdma.ReasonBuffers, &rdma.Refusal{Reason: rdma.ReasonBuffers, Overload: true, Err: err}, 0)
	}
	return err
}

// asksForRDMA reports whether the request is an RDMA client's. It may be called before the headers
// of a presigned URL have been taken from its query.
func (q *request) asksForRDMA() bool {
	path, query := wirePath(q.r)
	return isRDMASetup(path) || rdma.Requested(q.r.Header) ||
		strings.Contains(strings.ToLower(query), "x-amz-rdma-token=")
}

// tooManyRequests is the error for a request beyond its caller's share of the node.
func (q *request) tooManyRequests() error {
	if !q.asksForRDMA() {
		return apierr.New(apierr.SlowDown)
	}
	q.h.rdma.Done(q.opName(), rdma.Declined, rdma.ReasonRequests)
	return q.declineRDMA(rdma.ReasonRequests, &rdma.Refusal{Reason: rdma.ReasonRequests, Overload: true}, 0)
}

// failRDMA marks an accepted transfer that ends with 500 as failed, and adds the cause to its
// error. It returns other errors unchanged. closeErr is what closing the transfer returned.
func (q *request) failRDMA(e *apierr.Error, closeErr error) *apierr.Error {
	if !q.servesRDMA() || e.Code != apierr.InternalError {
		return e
	}
	q.rdma.failure = "internal" // unless the transport is to blame
	failed := &apierr.Error{Code: e.Code, Detail: e.Detail, Err: e}
	if f, ok := errors.AsType[*rdma.Failure](errors.Join(e, closeErr)); ok {
		q.rdma.failure = f.Reason
		failed.Detail = "The RDMA transfer failed (" + f.Reason + "): " + cmp.Or(f.Advice, "the node's log has the details")
	}
	return failed.With("Reason", q.rdma.failure)
}

// declineUnknownRDMA declines and counts an upload whose RDMA protocol the gate did not recognize.
func (q *request) declineUnknownRDMA() error {
	q.h.rdma.Done(q.opName(), rdma.Declined, rdma.ReasonForeignHeaders)
	return q.declineRDMA(rdma.ReasonForeignHeaders, nil, 0)
}

// replyRDMA sets the headers of a failure or a decline and returns the HTTP status to send. The reply
// header is 501 for overload too, because clients that do not retry fall back to HTTP on that value.
func (q *request) replyRDMA(h http.Header, status int) int {
	q.reportWrites()
	if q.rdma.failure != "" {
		setRDMAHeader(h, rdma.HeaderReply, "500")
		setRDMAHeader(h, rdma.HeaderReason, q.rdma.failure)
	}
	if !q.rdma.declined {
		return status
	}
	setRDMAHeader(h, rdma.HeaderReply, "501")
	setRDMAHeader(h, rdma.HeaderReason, q.rdma.reason)
	if q.r.Header[rdma.HeaderProtocol] != nil {
		setRDMAHeader(h, rdma.HeaderStatus, rdma.StatusUnsupport)
	}
	if q.rdma.asOK {
		return http.StatusOK
	}
	return status
}
