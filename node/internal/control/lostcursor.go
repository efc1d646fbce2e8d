package control

import (
	"encoding/base64"
	"strconv"
	"strings"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// step is one kind of rows of one group.
type step struct {
	kind  rowKind
	group ident.Group
}

// rowKind is also the prefix of a step in a cursor.
type rowKind string

const (
	lostRows    rowKind = ""  // repair rows that are marked lost
	damagedRows rowKind = "r" // see search.damagedBlobs
	exposedRows rowKind = "b" // see search.exposedBlobs
)

// cursor is the rest of a listing: the steps still to be read, and the row in the first of them to continue after.
type cursor struct {
	steps []step
	row   string
}

// startOf returns the cursor before the first row of some steps.
func startOf(steps []step) cursor {
	if len(steps) > 0 && steps[0].kind == lostRows {
		return cursor{steps, metadata.LostRepairsCursor}
	}
	return cursor{steps: steps}
}

// advance returns the cursor after a page whose query named next, which is empty after the last row.
func (c cursor) advance(next string) cursor {
	if next == "" {
		return startOf(c.steps[1:])
	}
	return cursor{c.steps, next}
}

// String returns the steps and the row in base64, separated by dots. It is empty at the end of the listing.
func (c cursor) String() string {
	if len(c.steps) == 0 {
		return ""
	}
	var text []byte
	for _, s := range c.steps {
		text = append(strconv.AppendUint(append(text, s.kind...), uint64(s.group), 10), '.')
	}
	return string(base64.RawURLEncoding.AppendEncode(text, []byte(c.row)))
}

func parseCursor(text string) (cursor, error) {
	invalid := oerr.Errorf(opLost, oerr.InvalidArgument, "after: invalid value %.100q; use the value that the previous page gave", text)
	fields := strings.Split(text, ".")
	row, err := base64.RawURLEncoding.DecodeString(fields[len(fields)-1])
	c := cursor{row: string(row)}
	if err != nil || len(fields) < 2 || len(row) > metadata.MaxQueryText {
		return cursor{}, invalid
	}
	for _, field := range fields[:len(fields)-1] {
		kind := lostRows
		if strings.HasPrefix(field, string(damagedRows)) || strings.HasPrefix(field, string(exposedRows)) {
			kind = rowKind(field[:1])
		}
		g, err := strconv.ParseUint(field[len(kind):], 10, 32)
		if err != nil || g == 0 {
			return cursor{}, invalid
		}
		c.steps = append(c.steps, step{kind, ident.Group(g)})
	}
	if !strings.HasPrefix(c.row, startOf(c.steps).row) {
		return cursor{}, invalid
	}
	return c, nil
}
