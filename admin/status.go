package admin

import (
	"net/http"

	"objstore/internal/oerr"
)

// HTTPStatus returns the status with which the admin API reports an error.
func HTTPStatus(err error) int { return statusOf(oerr.KindOf(err)) }

// statusOf is the one table from kinds to HTTP status on this port.
func statusOf(k oerr.Kind) int {
	switch k {
	case oerr.InvalidArgument, oerr.EncryptionMismatch:
		return http.StatusBadRequest
	case oerr.PermissionDenied, oerr.WrongCustomerKey:
		return http.StatusForbidden
	case oerr.NoSuchBucket, oerr.NoSuchKey, oerr.NoSuchVersion, oerr.NoSuchUpload, oerr.NoSuchEntity:
		return http.StatusNotFound
	case oerr.Conflict:
		return http.StatusConflict
	case oerr.PreconditionFailed, oerr.KMSRefused:
		return http.StatusPreconditionFailed
	case oerr.NotImplemented:
		return http.StatusNotImplemented
	case oerr.Unavailable, oerr.Busy, oerr.DeadlineExceeded, oerr.OutcomeUnknown, oerr.NotLeader, oerr.StaleEpoch, oerr.Closed, oerr.Canceled,
		oerr.KMSUnavailable, oerr.EncryptionChanged:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
