package client

import (
	"errors"
	"net/http"

	"objstore/internal/oerr"
)

// IsInvalidArgument reports whether the client itself refused a call, for example because of a bad Config or a Buffer that
// is too small. A refusal by the server is an *Error.
func IsInvalidArgument(err error) bool { return oerr.Is(err, oerr.InvalidArgument) }

// IsOutcomeUnknown reports whether a write that failed with err may have taken effect, or may still do so. It is false only
// if err is nil or the write was certainly refused, by every node that received it.
func IsOutcomeUnknown(err error) bool {
	if oerr.Is(err, oerr.OutcomeUnknown) {
		return true
	}
	if errors.Is(err, errNoCredentials) {
		return false
	}
	if e, ok := errors.AsType[*Error](err); ok {
		// A status without an S3 code may come from a proxy, which does not know what the server did.
		refused := e.Status < http.StatusInternalServerError || e.Status == http.StatusNotImplemented
		return e.Code == "" || !refused
	}
	return err != nil && !IsInvalidArgument(err)
}
