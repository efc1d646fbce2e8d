package metadata

import (
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// The layout of a successor's ID.
const (
	lineageBytes   = 10
	successorPGEnd = lineageBytes + 2
)

// SuccessorID returns the ID for a blob in pg that is to replace old: the first 10 bytes of old,
// the placement group in 2 bytes, and the last 4 bytes of random.
//
// Re-encoding deletes the shards that older backups of the metadata refer to. After a restore, the
// shards that replaced them must be found without any record. With these IDs, all generations of
// a blob are neighbours in a drive's listing, and each names its placement group.
func SuccessorID(old ident.ID, pg ident.PG, random ident.ID) ident.ID {
	binary.BigEndian.PutUint16(old[lineageBytes:], uint16(pg))
	copy(old[successorPGEnd:], random[successorPGEnd:])
	return old
}

// SuccessorPG returns the placement group in an ID that SuccessorID made.
func SuccessorPG(id ident.ID) ident.PG { return ident.PG(binary.BigEndian.Uint16(id[lineageBytes:])) }

// Lineage returns what the IDs of all generations of a blob share. None of them sorts before it.
func Lineage(id ident.ID) ident.ID {
	clear(id[lineageBytes:])
	return id
}

func (c *Command) validateReplacement() error {
	x := orZero(c.NewBlob)
	if err := x.validate(); err != nil {
		return err
	}
	if Lineage(x.ID) != Lineage(c.OldBlob) || SuccessorPG(x.ID) != x.PG {
		return invalid("replace blob: %s is not a successor of %s in placement group %d", x.ID, c.OldBlob, x.PG)
	}
	return validKey(c.Key)
}

// replaceBlob points a part at another encoding of its bytes, and turns the old blob into garbage.
// Only Part.Blob changes, so object lock and quotas do not apply. The reference is looked up here,
// because an upload may have been completed since the proposer read it.
func (t *txn) replaceBlob() error {
	at, err := t.locate(t.c.OldBlob, t.c.Key)
	if err != nil {
		return err
	}
	if at == nil {
		return refuse(oerr.NoSuchKey, "blob %s is no longer referenced", t.c.OldBlob)
	}
	old, next := at.part.Blob, t.c.NewBlob
	if err := t.checkBlob(next); err != nil {
		return err
	}
	if next.Size != old.Size {
		return refuse(oerr.InvalidArgument, "blob %s has %d bytes, expected %d", next.ID, next.Size, old.Size)
	}
	if err := t.dropBlob(old, t.c.Key); err != nil {
		return err
	}
	if err := t.addBlob(next, at.ref); err != nil {
		return err
	}
	at.part.Blob = next
	return t.rewrite(at)
}
