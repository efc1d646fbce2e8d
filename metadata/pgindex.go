package metadata

import (
	"bytes"
	"encoding/binary"

	"objstore/internal/ident"
)

// pgIndex is the state of a span's index of blobs by placement group (PG).
//
// A dead drive holds shards of a few PGs, but b/ rows are ordered by blob ID and do not have the PG.
// Finding the drive's blobs through them takes two lookups for every blob of the cluster. An i/ row
// is ordered by PG and then by blob ID, and repeats the b/ row and the blob, so it needs no lookup.
//
// Spans start without the index, because format levels 1 and 2 have none. OpIndexBlobs walks the
// b/ rows in order. The invariant: a blob has an i/ row exactly if it has a b/ row and the index
// covers its ID, and that row equals what the b/ row leads to.
//
// A query merges its PGs by blob ID, because reading one PG after the other would send a whole step
// of a rebuild to one target drive. The result also has the order and cursors of a full scan, so a
// query can fall back to that for a span whose index is incomplete.
//
// Older commands keep their versions: they update the index only after the span's first OpIndexBlobs,
// and no older binary runs by then. Garbage is not indexed, because its rows need no lookup, and
// their number follows recent deletes. The index costs about 120 bytes for each blob, plus its key
// and 8 bytes for each shard, before compression.
type pgIndex struct {
	Complete bool
	Through  ident.ID // until Complete: the last blob ID that is covered, or zero for none
}

func (p *pgIndex) covers(blob ident.ID) bool {
	return p.Complete || (!p.Through.IsZero() && blob.Compare(p.Through) <= 0)
}

// pgIndexBlock starts an encoded pgIndex, which follows the settings in a span's row.
const pgIndexBlock = 2

func (p *pgIndex) append(b []byte) []byte {
	b = appendBool(append(b, pgIndexBlock), p.Complete)
	if p.Complete {
		return b
	}
	return append(b, p.Through[:]...)
}

func readPGIndex(d *dec) (p pgIndex) {
	d.version(pgIndexBlock)
	if p.Complete = d.bool(); !p.Complete {
		p.Through = d.id()
	}
	if p == (pgIndex{}) {
		d.failf("read an empty index state, expected none")
	}
	return p
}

func (k *keys) indexed(pg ident.PG, blob ident.ID) []byte {
	k.buf = append(binary.BigEndian.AppendUint32(k.start(tagPGIndex), uint32(pg)), blob[:]...)
	return k.buf
}

func decodeIndexRow(b []byte, bucket ident.ID) (BlobRef, error) {
	d := rowDec(b)
	ref := readRef(d)
	return ref.blobRef(readBlob(d), bucket), d.end()
}

// setIndexRow must follow every write of a b/ row and every change to a referenced blob.
func (t *txn) setIndexRow(x *Blob, ref *refRow) error {
	if !t.sp.Index.covers(x.ID) {
		return nil
	}
	t.buf = appendBlob(ref.append(t.buf[:0]), x)
	return t.rw.Set(t.k.indexed(x.PG, x.ID), t.buf)
}

func (t *txn) deleteIndexRow(x *Blob) error {
	if !t.sp.Index.covers(x.ID) {
		return nil
	}
	return t.rw.Delete(t.k.indexed(x.PG, x.ID))
}

// indexBlobs extends the index by up to Command.Count blobs.
func (t *txn) indexBlobs() error {
	index := &t.sp.Index
	if index.Complete {
		return nil
	}
	lower, upper := t.k.bounds(tagBlob)
	if !index.Through.IsZero() {
		lower = append(bytes.Clone(t.k.byID(tagBlob, index.Through)), 0)
	}
	var places []*place
	more := false
	err := scan(t.r, lower, upper, func(key, value []byte) (bool, error) {
		if more = len(places) == t.c.Count; more {
			return false, nil
		}
		at, err := t.follow(key, value)
		places = append(places, at)
		return true, err
	})
	if err != nil {
		return err
	}
	for _, at := range places {
		index.Through = at.part.Blob.ID
		if err := t.setIndexRow(at.part.Blob, &at.ref); err != nil {
			return err
		}
	}
	if !more {
		*index = pgIndex{Complete: true}
	}
	t.dirty = true
	return nil
}
