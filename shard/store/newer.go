package store

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"objstore/internal/oerr"
)

// Data that has a valid checksum but an unknown version, kind or flag was written by a newer objstore. It is not damage:
// it must not be skipped, deleted, repaired or fenced.

// newer returns the error for such data.
func newer(format string, args ...any) error {
	return oerr.Errorf("store.decode", oerr.NotImplemented, "%s: a newer objstore wrote this drive; run that version or a later one", fmt.Sprintf(format, args...))
}

func isNewer(err error) bool { return oerr.Is(err, oerr.NotImplemented) }

// checkPrefixKnown checks the version, kind and flags of a block whose checksum is valid.
func checkPrefixKnown(what string, b []byte) error {
	version := le.Uint16(b[8:])
	kind := b[10]
	flags := b[11]
	if kind == kindRecord || kind == kindFile {
		flags &^= flagRepair
	}
	switch {
	case version > formatVersion:
		return newer("%s has format version %d, this binary reads %d", what, version, formatVersion)
	case kind > kindFooter:
		return newer("%s has the unknown block kind %d", what, kind)
	case flags != 0:
		return newer("%s has the unknown flags %#x", what, flags)
	}
	return nil
}

// checkRowKnown checks the version, kind and flags of a shard's index row. Pebble has verified its checksum.
func checkRowKnown(b []byte) error {
	switch {
	case len(b) > 0 && b[0] > rowVersion:
		return newer("index row has version %d, this binary reads %d", b[0], rowVersion)
	case len(b) >= rowFixed && b[0] == rowVersion && (b[1] > rowFile || b[2]&^rowTorn != 0):
		return newer("index row has kind %d and flags %#x", b[1], b[2])
	}
	return nil
}

// checkRowLength checks an index row of fixed length. A longer one has fields that were added later.
func checkRowLength(what string, b []byte, want int) error {
	switch {
	case len(b) > want:
		return newer("%s has %d bytes, this binary reads %d", what, len(b), want)
	case len(b) < want:
		return corrupt("%s: read %d bytes, expected %d", what, len(b), want)
	}
	return nil
}

// newerHeader returns an error if a shard file begins with a header of a newer format.
func newerHeader(f File) error {
	b := make([]byte, headerSize)
	if n, err := f.Pread(b, 0); err == nil {
		if _, err := decodeHeader(b[:n]); isNewer(err) {
			return err
		}
	}
	return nil
}

// removeUnfinished removes a shard file that has no index row, unless it has a newer format.
func (d *drive) removeUnfinished(path string) error {
	f, err := d.fs.Open(path, syscall.O_RDONLY)
	if err == nil {
		err = newerHeader(f)
		_ = f.Close() // only read
	}
	if err != nil && !isUnreadable(err) {
		return fmt.Errorf("%s: %w", path, err)
	}
	return d.fs.Remove(path)
}

// checkPebbleFormat refuses an index whose Pebble format is newer than the pinned one.
func (x *index) checkPebbleFormat() error {
	marker, err := atomicfs.ReadMarker(x.fs, x.dir, "format-version")
	if err != nil {
		return fmt.Errorf("index: %w", err)
	}
	if v, err := strconv.ParseUint(marker, 10, 64); err == nil && v > uint64(pebble.FormatValueSeparation) {
		return newer("index %s has Pebble format %d, this binary reads %d", x.dir, v, uint64(pebble.FormatValueSeparation))
	}
	return nil
}

// checkKeysKnown refuses an index that has kinds of rows which this binary would not maintain.
func (x *index) checkKeysKnown() error {
	known := []string{keyWatermark, keyClean, keyCounts, keyOwner}
	for _, gap := range [][2][]byte{{nil, {'b'}}, {{'c'}, {'p'}}, {{'q'}, {'s'}}, {{'t'}, nil}} {
		err := x.scan(gap[0], gap[1], func(k, _ []byte) (bool, error) {
			if !slices.Contains(known, string(k)) {
				return false, newer("index has the unknown key %q", k)
			}
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// isIndexDamage reports whether err is about the content of the index's files, so that rebuilding it helps. Pebble does not
// mark all such errors as corruption (a truncated table, an unparsable OPTIONS file), so this excludes the others: a newer
// format, and every failed system call except for a missing file.
func isIndexDamage(err error) bool {
	return !isNewer(err) && !errors.Is(err, errRevoked) && !hasErrnoBesides(err, syscall.ENOENT)
}

// hasErrnoBesides searches the whole tree of err, which errors.As does not do after its first match.
func hasErrnoBesides(err error, besides syscall.Errno) bool {
	switch e := err.(type) { //nolint:errorlint // this is the unwrapping
	case syscall.Errno:
		return e != besides
	case interface{ Unwrap() error }:
		return hasErrnoBesides(e.Unwrap(), besides)
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), func(err error) bool { return hasErrnoBesides(err, besides) })
	}
	return false
}
