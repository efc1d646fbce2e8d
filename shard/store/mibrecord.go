package store

import (
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// A shard of exactly shard.SegmentLimit may be a file or a record.
//
// That is the shard of an 8 MiB part at 8+4. A record saves it an inode, a sync and the read of a
// footer. But release 0.6 cannot repair such a record, so it needs format.MiBRecords. And a record
// that arrives in pieces either holds their buffers or is copied through a spool, whereas a file
// takes each piece with O_DIRECT. So every such writer begins as a fileWriter, which touches no
// file while it has just one piece. If that piece is the whole shard, Commit makes it a record.
//
// Invariant: a replacement has the form of the shard that it replaces, whatever the level. A change
// of form would take two durable steps, and a read between them could miss a good shard. A file
// and a record of one shard therefore meet only if one of them had no row, and recovery then keeps
// the record.

// SetFormat tells a drive the cluster's format level. Until then it writes the oldest formats.
func (s *Store) SetFormat(drive ident.Drive, level uint32) error {
	d := s.byID(drive)
	if d == nil {
		return oerr.Errorf("store.format", oerr.InvalidArgument, "drive %d is not on this node", drive)
	}
	d.level.Store(level)
	return nil
}

// fitsRecordLocked reports whether a complete shard is to become a record.
func (w *fileWriter) fitsRecordLocked() bool {
	return w.spec.Length == shard.SegmentLimit && w.d.level.Load() >= format.MiBRecords &&
		w.old == nil && w.keepsLastLocked() && len(w.queue[0].data) == shard.SegmentLimit
}

// becomeRecordLocked passes the claim and the cells of a writer that has written nothing to a
// recordWriter. Afterwards w only forwards cancel.
func (w *fileWriter) becomeRecordLocked() *recordWriter {
	r := &recordWriter{writer: writer{d: w.d, spec: w.spec, key: w.key, old: w.old,
		done: w.done, at: w.at, stop: w.stop, have: w.have}}
	r.row.ncrc = uint8(copy(r.row.crcs[:], w.crcs))
	for _, p := range w.queue {
		r.pieces = append(r.pieces, p.data)
		r.bufs = append(r.bufs, p.buf)
	}
	w.queue = nil
	w.state = writerTaken
	w.record = r
	return r
}
