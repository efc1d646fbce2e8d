package s3

import (
	"context"
	"errors"
	"net/http"
	"os"

	"objstore/internal/edge/clientwait"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
)

// Clients hang up all the time: a reader seeks, or a user presses Ctrl-C. The handler then fails in
// whatever it was doing, with a broken pipe, a short body, or a 503 for a wait that was cut short.
// None of these says anything about the node, so logs, metrics and the audit log get 499 instead.
// Likewise, a request that the node ends because its client has stalled is recorded as 408, although
// a download has long sent its 200, and S3 answers such an upload with 400.
//
// Invariant: a fault that the node has found, such as a lost shard, is never put down to the client.

// attribute returns the error that is recorded for a failed request. The client's answer does not
// depend on it, because one that has closed only its sending side still reads.
func (q *request) attribute(err error) error {
	switch {
	case errors.Is(q.w.err, os.ErrDeadlineExceeded):
		return &apierr.Error{Code: apierr.RequestTimeout, Err: err}
	case q.w.err != nil || (errors.Is(err, errClientClosed) && !errors.Is(err, clientwait.ErrPaused)):
		return &apierr.Error{Code: apierr.ClientClosed, Err: err}
	case q.r.Context().Err() != nil && !q.w.readExpired.Load() && followsHangUp(err):
		return &apierr.Error{Code: apierr.ClientClosed, Err: err}
	}
	return err
}

// recordedStatus returns the status and the error code that metrics and logs get.
func (q *request) recordedStatus() (status int, code string) {
	status = q.w.status
	if status == 0 {
		status = http.StatusInternalServerError // a panic before any answer: net/http closes the connection
	}
	err := q.err
	if err == nil && q.w.err != nil { // the handlers of listings and other documents ignore a failed write
		err = q.attribute(q.w.err)
	}
	if err == nil {
		return status, ""
	}
	e := apierr.From(err)
	switch e.Code {
	case apierr.ClientClosed:
		status = apierr.StatusClientClosed
	case apierr.RequestTimeout:
		status = http.StatusRequestTimeout
	}
	return status, e.Code.String()
}

// failedByClient reports whether the request is recorded as a 500 or 503 that its client can have
// caused. A decline is neither: it says that the node lacks RDMA or capacity.
func (q *request) failedByClient(status int) bool {
	return status >= http.StatusInternalServerError && !q.rdma.declined && oerr.IsByClient(q.err)
}

// followsHangUp reports whether the end of the request's context can explain an error.
func followsHangUp(err error) bool {
	if errors.Is(err, clientwait.ErrPaused) { // the node has kept an RDMA client waiting until it gave up
		return false
	}
	if errors.Is(err, context.DeadlineExceeded) { // a hang-up cancels a wait; it never makes one time out
		return false
	}
	code := apierr.From(err).Code
	return code == apierr.IncompleteBody || code.Status() == http.StatusServiceUnavailable || errors.Is(err, context.Canceled)
}
