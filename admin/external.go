package admin

import (
	"objstore/internal/config"
	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

// Types in the API of Client that other modules could not name otherwise.
type (
	// Setting is one row of Client.Settings.
	Setting = config.Row
	// CheckQuestion is the request of Client.Check.
	CheckQuestion = fabric.Question
	// CheckAnswer is the response of Client.Check.
	CheckAnswer = fabric.Answer
)

// ErrorKind returns the kind of an error from a Client, as in Error.Kind: for example "no_such_bucket", "permission_denied",
// "unavailable" or "outcome_unknown". It returns "" for nil.
func ErrorKind(err error) string {
	if err == nil {
		return ""
	}
	return oerr.KindOf(err).String()
}
