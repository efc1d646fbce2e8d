package s3

import (
	"errors"
	"net/http"

	"objstore/s3/apierr"
)

// stsCode is an STS error code. It is the cause of an apierr.Error, whose own code gives the HTTP status.
type stsCode string

// idpUnreachable has status 400, yet the SDKs retry it.
const idpUnreachable stsCode = "IDPCommunicationError"

func (c stsCode) Error() string { return string(c) }

func stsErrorf(code stsCode, like apierr.Code, format string, args ...any) error {
	e := apierr.Errorf(like, format, args...)
	e.Err = code
	return e
}

func stsInvalid(format string, args ...any) error {
	return stsErrorf("ValidationError", apierr.InvalidArgument, format, args...)
}

// stsStatus returns STS's code and status for an error (https://docs.aws.amazon.com/STS/latest/APIReference/CommonErrors.html).
func stsStatus(e *apierr.Error) (code string, status int) {
	if own, ok := errors.AsType[stsCode](e); ok {
		return string(own), e.Code.Status()
	}
	switch e.Code {
	case apierr.InvalidAccessKeyID, apierr.InvalidToken:
		return "InvalidClientTokenId", http.StatusForbidden
	case apierr.ExpiredToken:
		return "ExpiredToken", http.StatusForbidden
	case apierr.AuthorizationHeaderMalformed:
		return "IncompleteSignature", http.StatusBadRequest
	case apierr.RequestTimeTooSkewed:
		return "RequestExpired", http.StatusBadRequest
	case apierr.InternalError:
		return "InternalFailure", http.StatusInternalServerError
	case apierr.ClientClosed:
		return "ServiceUnavailable", http.StatusServiceUnavailable
	default:
		return e.Code.String(), e.Code.Status()
	}
}

// failSTS is fail in the format of STS.
func (q *request) failSTS(err error) {
	q.err = q.attribute(err)
	e := apierr.From(err)
	q.hurryBody(e.Code)
	code, status := stsStatus(e)
	fault := "Sender"
	if status >= http.StatusInternalServerError {
		fault = "Receiver"
	}
	if status == http.StatusServiceUnavailable || code == string(idpUnreachable) {
		apierr.SetRetryAfter(q.w.Header(), q.r.Header)
	}
	x := newXML()
	defer x.release()
	x.raw("<ErrorResponse" + stsNS + "><Error>")
	x.elem("Type", fault)
	x.elem("Code", code)
	x.message(e.Text())
	x.raw("</Error>")
	x.elem("RequestId", q.id)
	x.raw("</ErrorResponse>")
	q.w.set("X-Amzn-Requestid", q.id)
	q.send(status, "text/xml", x.b)
}
