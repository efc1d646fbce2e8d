package metadata

import (
	"errors"
	"fmt"

	"objstore/internal/oerr"
)

// unknownFormat marks an op, version or flag that this binary does not know. A newer binary may understand it, so a
// replica must neither refuse it nor treat it as damage.
type unknownFormat string

func (u unknownFormat) Error() string { return string(u) }

// unknownf is failf for an unknown op, version or flag.
func (d *dec) unknownf(format string, args ...any) {
	d.failf("%w", unknownFormat(fmt.Sprintf(format, args...)))
}

// checkHeader checks the version and op of an encoded command, as far as they are present.
func checkHeader(data []byte) error {
	if len(data) == 1 && data[0] != commandVersion {
		return unknownFormat(fmt.Sprintf("unknown command version %d", data[0]))
	}
	if len(data) < 2 {
		return nil
	}
	switch version, op := data[0]&^codeOnlyFlag, Op(data[1]); {
	case version == statedVersion && canStateTime(op):
	case version == writeIDVersion && takesWriteID(op):
	case version == originVersion && takesOrigin(op):
	case version == 0 || version > newestVersion(op):
		return unknownFormat(fmt.Sprintf("unknown command: op %d, version %d", data[1], data[0]))
	}
	return nil
}

// needsUpgrade returns a NotImplemented error if err was caused by an unknown format, and nil otherwise. The result does
// not wrap err, which may be marked Corrupt.
func needsUpgrade(err error) error {
	if cause, ok := errors.AsType[unknownFormat](err); ok {
		return oerr.Errorf("metadata", oerr.NotImplemented, "%w; upgrade objstore on this node", cause)
	}
	return nil
}

// CheckSupported returns a NotImplemented error if an encoded command has an op, version or flag that this binary does
// not know. Committing such a command would stop the group. A command that is merely invalid passes: apply refuses it.
func CheckSupported(data []byte) error {
	_, err := DecodeCommand(data)
	return needsUpgrade(err)
}
