package wire

import (
	"strings"

	"objstore/internal/oerr"
)

// unknownMethodText ends the error for a method without a handler. It is part of the protocol.
const unknownMethodText = "is not known here"

// UnknownMethod reports whether the called node has no handler for the method, as when it runs an older version.
// It is false for a NotImplemented error that a handler returned.
func UnknownMethod(err error) bool {
	return oerr.Is(err, oerr.NotImplemented) && strings.HasSuffix(err.Error(), unknownMethodText)
}
